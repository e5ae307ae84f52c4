locals {
  tags = var.updated ? { team = "b" } : { team = "a", old = "yes" }
}

resource "aws_kinesis_stream" "clicks" {
  name        = "clicks"
  shard_count = 1
}

resource "aws_lambda_event_source_mapping" "stream" {
  event_source_arn               = aws_kinesis_stream.clicks.arn
  function_name                  = "arn:aws:lambda:eu-west-1:000000000000:function:count"
  starting_position              = "LATEST"
  enabled                        = !var.updated
  batch_size                     = var.updated ? 10 : 500
  parallelization_factor         = var.updated ? 1 : 4
  tumbling_window_in_seconds     = var.updated ? 60 : 0
  maximum_retry_attempts         = var.updated ? -1 : 3
  maximum_record_age_in_seconds  = 3600
  bisect_batch_on_function_error = !var.updated
  function_response_types        = var.updated ? [] : ["ReportBatchItemFailures"]
  tags                           = local.tags

  dynamic "filter_criteria" {
    for_each = var.updated ? [] : [1]

    content {
      filter {
        pattern = jsonencode({ data = { type = ["buy"] } })
      }
    }
  }

  dynamic "destination_config" {
    for_each = var.updated ? [] : [1]

    content {
      on_failure {
        destination_arn = "arn:aws:s3:::failures"
      }
    }
  }
}

resource "aws_lambda_event_source_mapping" "topic" {
  event_source_arn                   = "arn:aws:kafka:eu-west-1:000000000000:cluster/orders/1"
  topics                             = ["orders"]
  function_name                      = "arn:aws:lambda:eu-west-1:000000000000:function:bill"
  starting_position                  = "TRIM_HORIZON"
  maximum_batching_window_in_seconds = var.updated ? 5 : null

  amazon_managed_kafka_event_source_config {
    consumer_group_id = "billing"
  }
}

resource "aws_dynamodb_table" "leases" {
  name           = "application"
  hash_key       = "leaseKey"
  billing_mode   = var.updated ? "PAY_PER_REQUEST" : "PROVISIONED"
  read_capacity  = var.updated ? null : 10
  write_capacity = var.updated ? null : 10
  tags           = local.tags

  attribute {
    name = "leaseKey"
    type = "S"
  }

  point_in_time_recovery {
    enabled = var.updated
  }
}
