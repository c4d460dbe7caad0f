"""The Terraform modules and examples, without a cloud."""
