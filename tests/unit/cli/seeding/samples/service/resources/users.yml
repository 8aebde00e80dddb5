Resources:
  Users:
    Type: AWS::DynamoDB::Table
    Properties:
      TableName: ${env:SHOP_USERS_TABLE, self:custom.table}
      BillingMode: ${self:custom.billing.${self:provider.stage}}
      AttributeDefinitions: [{AttributeName: id, AttributeType: S}]
      KeySchema: [{AttributeName: id, KeyType: HASH}]
