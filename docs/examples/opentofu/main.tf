# A module for one VM. It needs no provider: it types the commands of Godwit.

variable "name" { type = string }
variable "site" { type = string }
variable "spec" {
  description = "The other keys of a VM's document for godwit apply"
  type        = any
}

locals {
  document = jsonencode(merge(var.spec, { vm = var.name, site = var.site }))
}

# The VM's existence, apart from its spec, so that a change of the spec deletes nothing.
resource "terraform_data" "vm" {
  input            = "${var.site}/${var.name}"
  triggers_replace = [var.site, var.name]

  provisioner "local-exec" {
    when = destroy
    # Exit status 8: it is gone already.
    command     = "godwit vm delete \"$VM\" --yes || test $? = 8"
    environment = { VM = self.input }
  }

  # Another name or site would replace this resource, and so delete the VM. The next resource refuses it instead.
  lifecycle {
    ignore_changes = [input, triggers_replace]
  }
}

resource "terraform_data" "spec" {
  triggers_replace = [terraform_data.vm.id, local.document]

  provisioner "local-exec" {
    command     = "printf %s \"$DOCUMENT\" | godwit apply -f - --yes --overwrite"
    environment = { DOCUMENT = local.document }
  }

  lifecycle {
    precondition {
      condition     = terraform_data.vm.input == "${var.site}/${var.name}"
      error_message = "This module manages ${terraform_data.vm.input}. To keep the VM under another name or at another site: godwit vm rename or godwit vm move, then tofu state rm with this module, then tofu apply."
    }
  }
}
