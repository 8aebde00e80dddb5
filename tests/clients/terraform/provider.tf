# What it takes to point the AWS provider at a cluster: the address, and no questions to other services of AWS.

terraform {
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = ">= 5.0"
    }
  }
}

variable "endpoint" { type = string }
variable "table" { type = string }
variable "beside" { default = null } # where SQS and Kinesis are

provider "aws" {
  region                      = "us-east-1"
  access_key                  = "any"
  secret_key                  = "any"
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_requesting_account_id  = true
  endpoints {
    dynamodb       = var.endpoint
    appautoscaling = var.endpoint
    cloudwatch     = var.endpoint
    dax            = var.endpoint
    kms            = var.endpoint
    iam            = var.endpoint
    lambda         = var.endpoint
    sqs            = var.beside
    kinesis        = var.beside
  }
}
