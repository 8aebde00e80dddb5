apiVersion: v2
name: quorate
description: An open, self-hosted DynamoDB, in three zones
type: application
version: 1.0.0-rc.3
appVersion: "1.0.0rc3"
kubeVersion: ">=1.27.0-0"
keywords: [dynamodb, database]
