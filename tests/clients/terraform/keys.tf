# A KMS key with an alias and a grant.

variable "changed" { type = bool }

resource "aws_kms_key" "this" {
  description             = var.changed ? "changed" : "first"
  enable_key_rotation     = var.changed
  deletion_window_in_days = 7
  tags                    = { Team = var.changed ? "blue" : "red" }
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Sid       = var.changed ? "Changed policy" : "First policy"
      Effect    = "Allow"
      Principal = { AWS = "arn:aws:iam::000000000000:root" }
      Action    = "kms:*"
      Resource  = "*"
    }]
  })
}

resource "aws_kms_alias" "this" {
  name          = "alias/${var.table}"
  target_key_id = aws_kms_key.this.key_id
}

resource "aws_kms_grant" "this" {
  key_id            = aws_kms_key.this.key_id
  grantee_principal = "arn:aws:iam::000000000000:root"
  operations        = ["Encrypt", "Decrypt"]
  constraints {
    encryption_context_subset = { team = "red" }
  }
}
