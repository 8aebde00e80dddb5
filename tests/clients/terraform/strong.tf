variable "replicas" { type = set(string) }
variable "witnesses" { type = set(string) }

resource "aws_dynamodb_table" "games" {
  name             = var.table
  billing_mode     = "PAY_PER_REQUEST"
  hash_key         = "UserId"
  stream_enabled   = true
  stream_view_type = "NEW_AND_OLD_IMAGES"
  tags             = { Name = "games" }

  attribute {
    name = "UserId"
    type = "S"
  }
  dynamic "replica" {
    for_each = var.replicas
    content {
      region_name      = replica.value
      consistency_mode = "STRONG"
      propagate_tags   = true
    }
  }
  dynamic "global_table_witness" {
    for_each = var.witnesses
    content { region_name = global_table_witness.value }
  }
}
