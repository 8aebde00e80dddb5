Transform: AWS::Serverless-2016-10-31
Globals:
  Function:
    Timeout: 5
  SimpleTable:
    SSESpecification:
      SSEEnabled: true
Resources:
  Sessions:
    Type: AWS::Serverless::SimpleTable
    Metadata:
      SamResourceId: Sessions
    Properties:
      PrimaryKey:
        Name: id
        Type: String
      Tags:
        team: shop
      PointInTimeRecoverySpecification:
        PointInTimeRecoveryEnabled: true
  Api:
    Type: AWS::Serverless::Function
    Properties:
      Handler: app.handle
  Carts:
    Type: AWS::DynamoDB::GlobalTable
    Properties:
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions: [{AttributeName: pk, AttributeType: S}]
      KeySchema: [{AttributeName: pk, KeyType: HASH}]
      Replicas:
        - Region: !Ref AWS::Region
          PointInTimeRecoverySpecification:
            PointInTimeRecoveryEnabled: true
          DeletionProtectionEnabled: true
