# Refuses a plan that changes a value with which machines or secrets would all be replaced in one apply.

terraform {
  required_version = ">= 1.9"
}

variable "values" {
  description = "The values that cannot change, by name."
  type        = any
}

resource "terraform_data" "first" {
  input = jsonencode(var.values)

  lifecycle {
    ignore_changes = [input]
    postcondition {
      condition     = self.input == jsonencode(var.values)
      error_message = "These values cannot change for existing machines: ${self.input}. Go back to them, or remove the machines first."
    }
  }
}
