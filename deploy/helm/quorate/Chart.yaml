apiVersion: v2
name: quorate
description: An open, self-hosted DynamoDB, in three zones
type: application
version: 0.17.6
appVersion: "0.17.6"
kubeVersion: ">=1.27.0-0"
keywords: [dynamodb, database]
