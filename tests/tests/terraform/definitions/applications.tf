locals {
  role = "arn:aws:iam::000000000000:role/flink"
}

resource "aws_kinesisanalyticsv2_application" "sql" {
  name                   = "sql"
  runtime_environment    = "FLINK-1_20"
  service_execution_role = local.role
  start_application      = true
  tags                   = { stage = var.updated ? "live" : "test" }

  application_configuration {
    application_code_configuration {
      code_content_type = "PLAINTEXT"

      code_content {
        text_content = "CREATE TABLE large_orders AS SELECT * FROM orders WHERE price > ${var.updated ? 6 : 5}"
      }
    }

    environment_properties {
      property_group {
        property_group_id = "kafka"
        property_map      = { "bootstrap.servers" = "localhost:9092" }
      }
    }

    flink_application_configuration {
      checkpoint_configuration {
        configuration_type            = "CUSTOM"
        checkpointing_enabled         = true
        checkpoint_interval           = 1000
        min_pause_between_checkpoints = 100
      }
    }
  }
}

resource "aws_kinesisanalyticsv2_application_snapshot" "first" {
  application_name = aws_kinesisanalyticsv2_application.sql.name
  snapshot_name    = "first"
}

resource "aws_kinesisanalyticsv2_application" "jar" {
  name                   = "jar"
  description            = "A job in Java"
  runtime_environment    = var.updated ? "FLINK-1_20" : "FLINK-1_19"
  service_execution_role = local.role

  cloudwatch_logging_options {
    log_stream_arn = "arn:aws:logs:eu-west-1:000000000000:log-group:flink:log-stream:${var.updated ? "b" : "a"}"
  }

  application_configuration {
    application_code_configuration {
      code_content_type = "ZIPFILE"

      code_content {
        s3_content_location {
          bucket_arn = "arn:aws:s3:::plugins"
          file_key   = "job.jar"
        }
      }
    }

    application_snapshot_configuration {
      snapshots_enabled = var.updated
    }

    environment_properties {
      property_group {
        property_group_id = "Database"
        property_map      = { password = var.updated ? "second" : "first" }
      }
    }

    flink_application_configuration {
      checkpoint_configuration {
        configuration_type = "DEFAULT"
      }

      monitoring_configuration {
        configuration_type = "CUSTOM"
        log_level          = var.updated ? "WARN" : "DEBUG"
        metrics_level      = "TASK"
      }

      parallelism_configuration {
        configuration_type   = "CUSTOM"
        auto_scaling_enabled = true
        parallelism          = var.updated ? 4 : 2
        parallelism_per_kpu  = 2
      }
    }

    vpc_configuration {
      security_group_ids = ["sg-1"]
      subnet_ids         = var.updated ? ["subnet-a", "subnet-b"] : ["subnet-a"]
    }
  }
}

resource "aws_kinesisanalyticsv2_application" "minimal" {
  name                   = "minimal"
  runtime_environment    = "FLINK-1_20"
  service_execution_role = local.role
}
