"""Stand-ins for AWS and Google Cloud, which the real Terraform providers and the boot scripts talk to."""
