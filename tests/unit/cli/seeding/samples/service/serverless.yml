service: shop
provider:
  name: aws
  stage: ${opt:stage, 'dev'}
  environment:
    TOKEN: ${ssm:/shop/token}
custom:
  table: ${self:service}-${sls:stage}-users
  billing:
    dev: PAY_PER_REQUEST
    test: PAY_PER_REQUEST
resources:
  - ${file(resources/users.yml)}
  - Resources:
      Queue:
        Type: AWS::SQS::Queue
        Properties:
          QueueName: ${cf:other.Queue}
