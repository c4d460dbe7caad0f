"""The Helm chart in a real Kubernetes cluster. Run it with `-s` to see the measurements."""
