variable "home" {
  type = string
}

locals {
  tags = { stage = var.updated ? "live" : "test" }
  settings = {
    source = {
      "connector.class"   = "org.apache.kafka.connect.file.FileStreamSourceConnector"
      "file"              = "${var.home}/lines.txt"
      "topic"             = "lines"
      "tasks.max"         = "1"
      "database.password" = var.updated ? "second" : "first"
    }
    sink = {
      "connector.class" = "org.apache.kafka.connect.file.FileStreamSinkConnector"
      "file"            = "${var.home}/copy.txt"
      "topics"          = "lines"
      "tasks.max"       = "1"
    }
  }
}

resource "aws_mskconnect_custom_plugin" "files" {
  name         = "files"
  content_type = "ZIP"
  tags         = local.tags

  location {
    s3 {
      bucket_arn = "arn:aws:s3:::plugins"
      file_key   = "plugin.zip"
    }
  }
}

resource "aws_mskconnect_worker_configuration" "strings" {
  name                    = "strings"
  tags                    = local.tags
  properties_file_content = <<-END
    value.converter=org.apache.kafka.connect.storage.StringConverter
    key.converter=org.apache.kafka.connect.storage.StringConverter
    config.providers.secretManager.param.aws.region=us-east-1
  END
}

resource "aws_mskconnect_connector" "files" {
  for_each = local.settings

  name                       = each.key
  kafkaconnect_version       = "2.7.1"
  connector_configuration    = each.value
  service_execution_role_arn = "arn:aws:iam::000000000000:role/connect"
  tags                       = local.tags

  capacity {
    dynamic "provisioned_capacity" {
      for_each = each.key == "source" ? [1] : []
      content {
        worker_count = 1
      }
    }

    dynamic "autoscaling" {
      for_each = each.key == "sink" ? [1] : []
      content {
        min_worker_count = 1
        max_worker_count = var.updated ? 3 : 2

        scale_in_policy {
          cpu_utilization_percentage = 20
        }

        scale_out_policy {
          cpu_utilization_percentage = 80
        }
      }
    }
  }

  kafka_cluster {
    apache_kafka_cluster {
      bootstrap_servers = "localhost:9092"

      vpc {
        security_groups = ["sg-1"]
        subnets         = ["subnet-a", "subnet-b"]
      }
    }
  }

  kafka_cluster_client_authentication {
    authentication_type = "NONE"
  }

  kafka_cluster_encryption_in_transit {
    encryption_type = "PLAINTEXT"
  }

  plugin {
    custom_plugin {
      arn      = aws_mskconnect_custom_plugin.files.arn
      revision = aws_mskconnect_custom_plugin.files.latest_revision
    }
  }

  worker_configuration {
    arn      = aws_mskconnect_worker_configuration.strings.arn
    revision = aws_mskconnect_worker_configuration.strings.latest_revision
  }

  log_delivery {
    worker_log_delivery {
      cloudwatch_logs {
        enabled   = true
        log_group = "workers"
      }
    }
  }
}

data "aws_mskconnect_connector" "source" {
  name = aws_mskconnect_connector.files["source"].name
}

data "aws_mskconnect_custom_plugin" "files" {
  name = aws_mskconnect_custom_plugin.files.name
}

data "aws_mskconnect_worker_configuration" "strings" {
  name = aws_mskconnect_worker_configuration.strings.name
}
