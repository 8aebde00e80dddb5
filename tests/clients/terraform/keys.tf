# A KMS key with an alias and a grant, and a table that changes to it.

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

resource "aws_dynamodb_table" "this" {
  name         = var.table
  billing_mode = "PAY_PER_REQUEST"
  hash_key     = "pk"
  attribute {
    name = "pk"
    type = "S"
  }
  server_side_encryption {
    enabled     = true
    kms_key_arn = var.changed ? aws_kms_key.this.arn : null
  }
}
