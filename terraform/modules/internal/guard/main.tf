# Makes `terraform destroy` fail before it deletes the machines on which this module depends. The clouds protect only the cores,
# and the edges in the same state would be gone by the time they refuse.

terraform {
  required_version = ">= 1.9"
}

variable "is_protected" {
  description = "Whether `destroy` fails."
  type        = bool
}

resource "terraform_data" "this" {
  input = var.is_protected

  provisioner "local-exec" {
    when    = destroy
    command = self.input ? "echo Apply deletion_protection = false before you destroy this cluster. && exit 1" : "exit 0"
  }
}
