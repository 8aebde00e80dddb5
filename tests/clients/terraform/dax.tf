variable "nodes" { type = number }

resource "aws_dax_subnet_group" "cache" {
  name       = "cache"
  subnet_ids = ["subnet-1", "subnet-${var.nodes}0"]
}

resource "aws_dax_parameter_group" "cache" {
  name = "cache"
  parameters {
    name  = "query-ttl-millis"
    value = "100000"
  }
  parameters {
    name  = "record-ttl-millis"
    value = var.nodes * 1000
  }
}

resource "aws_dax_cluster" "cache" {
  cluster_name         = "cache"
  iam_role_arn         = "arn:aws:iam::000000000000:role/dax"
  node_type            = "dax.r5.large"
  replication_factor   = var.nodes
  subnet_group_name    = aws_dax_subnet_group.cache.name
  parameter_group_name = aws_dax_parameter_group.cache.name
  security_group_ids   = ["sg-1"]
  tags                 = { "size${var.nodes}" = "yes" }
  server_side_encryption {
    enabled = true
  }
}

output "url" { value = "dax://${aws_dax_cluster.cache.configuration_endpoint}" }
