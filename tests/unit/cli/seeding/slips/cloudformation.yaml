Parameters:
  Env:
    Type: String
    Default: dev
Mappings:
  Stages:
    prod:
      Days: 30
Conditions:
  IsProd:
    Fn::Equals:
      - Ref: Env
      - prod
Resources:
  Orders:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    Properties:
      TableName: !Sub orders-${Env}
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions:
        - AttributeName: pk
          AttributeType: S
        - AttributeName: day
          AttributeType: S
      StreamSpecification:
        StreamViewType: NEW_IMAGE
      KeySchema:
      - AttributeName: pk
        KeyType: HASH
      DeletionProtectionEnabled: !If [IsProd, true, false]
      GlobalSecondaryIndexes:
        - IndexName: by_day
          KeySchema:
            - AttributeName: day
              KeyType: HASH
          Projection:
            ProjectionType: INCLUDE
            NonKeyAttributes:
              - total
              - customer
      TimeToLiveSpecification:
        AttributeName: expires
        Enabled: true
      Tags:
      - Key: team
        Value: shop
      PointInTimeRecoverySpecification:
        Fn::If:
          - IsProd
          - PointInTimeRecoveryEnabled: true
            RecoveryPeriodInDays: !FindInMap [Stages, !Ref Env, Days, DefaultValue: 1]
          - !Ref AWS::NoValue
Outputs:
  Name:
    Value: !Ref Orders
