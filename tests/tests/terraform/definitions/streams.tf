data "aws_caller_identity" "current" {}

locals {
  key  = "arn:aws:kms:eu-west-1:${data.aws_caller_identity.current.account_id}:key/streams"
  tags = var.updated ? { team = "b", stage = "live" } : { team = "a", old = "yes" }
}

resource "aws_kinesis_stream" "provisioned" {
  name                   = "provisioned"
  shard_count            = var.updated ? 2 : 1
  retention_period       = var.updated ? 24 : 48
  max_record_size_in_kib = var.updated ? 2048 : 1024
  shard_level_metrics    = var.updated ? ["IncomingRecords"] : ["IncomingBytes", "OutgoingBytes"]
  encryption_type        = var.updated ? "NONE" : "KMS"
  kms_key_id             = var.updated ? null : "alias/aws/kinesis"
  tags                   = local.tags
}

resource "aws_kinesis_stream" "on_demand" {
  name                      = "on-demand"
  enforce_consumer_deletion = true
  encryption_type           = var.updated ? "KMS" : "NONE"
  kms_key_id                = var.updated ? local.key : null

  stream_mode_details {
    stream_mode = "ON_DEMAND"
  }
}

resource "aws_kinesis_stream_consumer" "reader" {
  name       = "reader"
  stream_arn = aws_kinesis_stream.on_demand.arn
  tags       = local.tags
}

resource "aws_kinesis_resource_policy" "shared" {
  resource_arn = aws_kinesis_stream.provisioned.arn
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Principal = { AWS = "123456789012" }
      Action    = var.updated ? ["kinesis:GetRecords", "kinesis:ListShards"] : ["kinesis:PutRecord"]
      Resource  = aws_kinesis_stream.provisioned.arn
    }]
  })
}

resource "aws_kinesis_video_stream" "camera" {
  name                    = "camera"
  data_retention_in_hours = 1
  device_name             = var.updated ? "door" : "gate"
  media_type              = "video/h264"
  tags                    = local.tags
}

resource "aws_kinesis_video_stream" "with_key" {
  name       = "with-key"
  kms_key_id = local.key
}

data "aws_kinesis_stream" "provisioned" {
  name = aws_kinesis_stream.provisioned.name
}

data "aws_kinesis_stream_consumer" "reader" {
  name       = aws_kinesis_stream_consumer.reader.name
  stream_arn = aws_kinesis_stream.on_demand.arn
}
