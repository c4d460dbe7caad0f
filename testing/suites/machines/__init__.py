"""Installs a release on machines with systemd: by hand, with Ansible or Compose, and as the Terraform examples do.

The tests use the files of the release in the folder that TRIBUTARY_DIST names, or else those of `make dist`. Each
test runs in a network namespace of its own. No firewall or load balancer of a cloud takes part.
"""
