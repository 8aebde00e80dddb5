service: shop
provider:
  name: aws
  stage: ${opt:stage, 'dev'}
params:
  default:
    days: 1
  prod:
    days: 30
custom:
  recovery:
    prod: true
  stream:
    StreamViewType: NEW_IMAGE
resources:
  Resources:
    Users:
      Type: AWS::DynamoDB::Table
      Properties:
        TableName: users
        BillingMode: PAY_PER_REQUEST
        AttributeDefinitions:
          - AttributeName: pk
            AttributeType: S
        KeySchema:
          - AttributeName: pk
            KeyType: HASH
        StreamSpecification: ${self:custom.stream, null}
        PointInTimeRecoverySpecification:
          RecoveryPeriodInDays: ${param:days}
          PointInTimeRecoveryEnabled: ${self:custom.recovery.${self:provider.stage}, false}
  extensions:
    Users:
      Properties:
        DeletionProtectionEnabled: ${env:PROTECT, false}
functions:
  api:
    handler: app.handle
