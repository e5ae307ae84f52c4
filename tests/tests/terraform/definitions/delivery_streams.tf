locals {
  role   = "arn:aws:iam::000000000000:role/firehose"
  bucket = "arn:aws:s3:::archive"
  key    = "arn:aws:kms:eu-west-1:000000000000:key/firehose"
}

resource "aws_kinesis_stream" "source" {
  name        = "source"
  shard_count = 1
}

resource "aws_kinesis_firehose_delivery_stream" "minimal" {
  name        = "minimal"
  destination = "extended_s3"
  tags        = { stage = var.updated ? "live" : "test" }

  server_side_encryption {
    enabled  = true
    key_type = var.updated ? "CUSTOMER_MANAGED_CMK" : "AWS_OWNED_CMK"
    key_arn  = var.updated ? local.key : null
  }

  extended_s3_configuration {
    role_arn   = local.role
    bucket_arn = local.bucket
  }
}

resource "aws_kinesis_firehose_delivery_stream" "partitioned" {
  name        = "partitioned"
  destination = "extended_s3"

  kinesis_source_configuration {
    kinesis_stream_arn = aws_kinesis_stream.source.arn
    role_arn           = local.role
  }

  extended_s3_configuration {
    role_arn            = local.role
    bucket_arn          = local.bucket
    buffering_size      = 64
    buffering_interval  = var.updated ? 60 : 300
    compression_format  = var.updated ? "GZIP" : "UNCOMPRESSED"
    custom_time_zone    = "Europe/Paris"
    file_extension      = ".json"
    prefix              = "shop=!{partitionKeyFromQuery:shop}/!{timestamp:yyyy}/"
    error_output_prefix = "errors/!{firehose:error-output-type}/"
    s3_backup_mode      = "Enabled"

    s3_backup_configuration {
      role_arn   = local.role
      bucket_arn = local.bucket
      prefix     = "backup/"
    }

    dynamic_partitioning_configuration {
      enabled = true
    }

    cloudwatch_logging_options {
      enabled         = true
      log_group_name  = "firehose"
      log_stream_name = "partitioned"
    }

    processing_configuration {
      enabled = true

      processors {
        type = "Lambda"
        parameters {
          parameter_name  = "LambdaArn"
          parameter_value = "arn:aws:lambda:eu-west-1:000000000000:function:clean:$LATEST"
        }
      }

      processors {
        type = "MetadataExtraction"
        parameters {
          parameter_name  = "JsonParsingEngine"
          parameter_value = "JQ-1.6"
        }
        parameters {
          parameter_name  = "MetadataExtractionQuery"
          parameter_value = var.updated ? "{shop: .store}" : "{shop: .shop}"
        }
      }

      processors {
        type = "AppendDelimiterToRecord"
      }
    }
  }
}

resource "aws_kinesis_firehose_delivery_stream" "parquet" {
  name        = "parquet"
  destination = "extended_s3"

  msk_source_configuration {
    msk_cluster_arn = "arn:aws:kafka:eu-west-1:000000000000:cluster/orders/1"
    topic_name      = aws_kinesis_stream.source.name

    authentication_configuration {
      connectivity = "PRIVATE"
      role_arn     = local.role
    }
  }

  extended_s3_configuration {
    role_arn       = local.role
    bucket_arn     = local.bucket
    buffering_size = 128

    data_format_conversion_configuration {
      input_format_configuration {
        deserializer {
          open_x_json_ser_de {}
        }
      }

      output_format_configuration {
        serializer {
          parquet_ser_de {
            compression = var.updated ? "GZIP" : "SNAPPY"
          }
        }
      }

      schema_configuration {
        database_name = "shop"
        table_name    = "orders"
        role_arn      = local.role
      }
    }
  }
}

resource "aws_kinesis_firehose_delivery_stream" "http" {
  name        = "http"
  destination = "http_endpoint"

  http_endpoint_configuration {
    url            = "https://127.0.0.1:4000/events"
    name           = "events"
    role_arn       = local.role
    retry_duration = var.updated ? 60 : 300

    request_configuration {
      content_encoding = "GZIP"
      common_attributes {
        name  = "stage"
        value = "live"
      }
    }

    s3_configuration {
      role_arn   = local.role
      bucket_arn = local.bucket
    }
  }
}

resource "aws_kinesis_firehose_delivery_stream" "splunk" {
  name        = "splunk"
  destination = "splunk"

  splunk_configuration {
    hec_endpoint      = "https://127.0.0.1:4000"
    hec_token         = var.updated ? "second" : "first"
    hec_endpoint_type = "Event"

    s3_configuration {
      role_arn           = local.role
      bucket_arn         = local.bucket
      compression_format = "GZIP"
    }
  }
}

resource "aws_kinesis_firehose_delivery_stream" "opensearch" {
  name        = "opensearch"
  destination = "opensearch"

  opensearch_configuration {
    domain_arn            = "arn:aws:es:eu-west-1:000000000000:domain/logs"
    role_arn              = local.role
    index_name            = "logs"
    index_rotation_period = var.updated ? "OneMonth" : "OneDay"

    s3_configuration {
      role_arn   = local.role
      bucket_arn = local.bucket
    }
  }
}

resource "aws_kinesis_firehose_delivery_stream" "elasticsearch" {
  name        = "elasticsearch"
  destination = "elasticsearch"

  elasticsearch_configuration {
    cluster_endpoint = "https://127.0.0.1:4000"
    role_arn         = local.role
    index_name       = var.updated ? "events" : "logs"

    s3_configuration {
      role_arn   = local.role
      bucket_arn = local.bucket
    }
  }
}

data "aws_kinesis_firehose_delivery_stream" "minimal" {
  name = aws_kinesis_firehose_delivery_stream.minimal.name
}
