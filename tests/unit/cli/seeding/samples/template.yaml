AWSTemplateFormatVersion: 2010-09-09
Transform: AWS::Serverless-2016-10-31
Description: Bestellungen für Köln
Parameters:
  Env: {Type: String, Default: dev, AllowedValues: [dev, prod]}
  Secret: {Type: String}
Mappings:
  Sizes:
    dev: {Reads: "3"}
    prod: {Reads: 300}
Conditions:
  IsProd: !Equals [!Ref Env, prod]
Resources:
  Orders:
    Type: AWS::DynamoDB::Table
    Properties:
      TableName: !Sub store-${Env}-orders
      AttributeDefinitions:
        - {AttributeName: id, AttributeType: N}
        - {AttributeName: NO, AttributeType: S}
      KeySchema:
        - AttributeName: id
          KeyType: HASH
      ProvisionedThroughput: &units
        ReadCapacityUnits: !FindInMap [Sizes, !Ref Env, Reads]
        WriteCapacityUnits: 2
      GlobalSecondaryIndexes:
        - IndexName: !Join ["-", [by, country]]
          KeySchema: [{AttributeName: NO, KeyType: HASH}]
          Projection: {ProjectionType: INCLUDE, NonKeyAttributes: [on, Y, 010, 2024-01-02, größe]}
          ProvisionedThroughput:
            <<: *units
            WriteCapacityUnits: 1
        - !If
          - IsProd
          - IndexName: audit
            KeySchema: [{AttributeName: NO, KeyType: HASH}]
            Projection: {ProjectionType: ALL}
            ProvisionedThroughput: *units
          - !Ref AWS::NoValue
      StreamSpecification:
        StreamViewType: NEW_IMAGE
      TimeToLiveSpecification: {AttributeName: expires, Enabled: "true"}
      SSESpecification: {SSEEnabled: true, KMSMasterKeyId: !GetAtt Key.Arn}
  Archive:
    Type: AWS::DynamoDB::Table
    Condition: IsProd
    Properties:
      AttributeDefinitions: [{AttributeName: id, AttributeType: B}]
      KeySchema: [{AttributeName: id, KeyType: HASH}]
      BillingMode: PAY_PER_REQUEST
      ProvisionedThroughput: {ReadCapacityUnits: 0, WriteCapacityUnits: 0}
  Sessions:
    Type: AWS::Serverless::SimpleTable
  Key:
    Type: AWS::KMS::Key
    Properties:
      Description: !Ref Secret
