locals {
  secrets = "arn:aws:secretsmanager:eu-west-1:000000000000:secret"
  tags    = { stage = var.updated ? "live" : "test" }
}

resource "aws_msk_configuration" "empty" {
  name              = "empty"
  server_properties = ""
}

resource "aws_msk_configuration" "tuned" {
  name              = "tuned"
  description       = var.updated ? "second" : "first"
  kafka_versions    = ["3.8.x", "3.9.x"]
  server_properties = <<-END
    auto.create.topics.enable = true
    num.partitions = ${var.updated ? 3 : 2}
    zookeeper.session.timeout.ms = 18000
  END
}

resource "aws_msk_cluster" "minimal" {
  cluster_name           = "minimal"
  kafka_version          = var.updated ? "3.9.x" : "3.8.x"
  number_of_broker_nodes = var.updated ? 2 : 1
  storage_mode           = var.updated ? "TIERED" : "LOCAL"
  tags                   = local.tags

  broker_node_group_info {
    instance_type   = "kafka.t3.small"
    client_subnets  = ["subnet-a"]
    security_groups = ["sg-1"]
  }
}

resource "aws_msk_cluster" "secured" {
  cluster_name           = "secured"
  kafka_version          = "3.9.x"
  number_of_broker_nodes = 2
  enhanced_monitoring    = var.updated ? "PER_BROKER" : "DEFAULT"

  broker_node_group_info {
    instance_type   = "kafka.t3.small"
    client_subnets  = ["subnet-a", "subnet-b"]
    security_groups = ["sg-1"]

    storage_info {
      ebs_storage_info {
        volume_size = var.updated ? 20 : 10
      }
    }

    connectivity_info {
      vpc_connectivity {
        client_authentication {
          sasl {
            iam = true
          }
        }
      }
    }
  }

  configuration_info {
    arn      = aws_msk_configuration.tuned.arn
    revision = aws_msk_configuration.tuned.latest_revision
  }

  client_authentication {
    sasl {
      iam   = true
      scram = true
    }

    tls {
      certificate_authority_arns = ["arn:aws:acm-pca:eu-west-1:000000000000:certificate-authority/ours"]
    }
  }

  encryption_info {
    encryption_at_rest_kms_key_arn = "arn:aws:kms:eu-west-1:000000000000:key/volumes"
  }

  open_monitoring {
    prometheus {
      jmx_exporter {
        enabled_in_broker = true
      }
    }
  }

  logging_info {
    broker_logs {
      cloudwatch_logs {
        enabled   = true
        log_group = "brokers"
      }
    }
  }
}

resource "aws_msk_cluster" "scram" {
  cluster_name           = "scram"
  kafka_version          = "3.9.x"
  number_of_broker_nodes = 1

  broker_node_group_info {
    instance_type   = var.updated ? "kafka.m5.large" : "kafka.t3.small"
    client_subnets  = ["subnet-a"]
    security_groups = ["sg-1"]
  }

  client_authentication {
    sasl {
      iam   = var.updated
      scram = true
    }
  }
}

resource "aws_msk_serverless_cluster" "serverless" {
  cluster_name = "serverless"
  tags         = local.tags

  vpc_config {
    subnet_ids         = ["subnet-a", "subnet-b"]
    security_group_ids = ["sg-1"]
  }

  client_authentication {
    sasl {
      iam {
        enabled = true
      }
    }
  }
}

resource "aws_msk_scram_secret_association" "users" {
  cluster_arn     = aws_msk_cluster.secured.arn
  secret_arn_list = [for user in ["ann", var.updated ? "eve" : "bob"] : "${local.secrets}:AmazonMSK_${user}-a1B2c3"]
}

resource "aws_msk_single_scram_secret_association" "ann" {
  cluster_arn = aws_msk_cluster.scram.arn
  secret_arn  = "${local.secrets}:AmazonMSK_ann-a1B2c3"
}

resource "aws_msk_cluster_policy" "shared" {
  cluster_arn = aws_msk_cluster.secured.arn
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Principal = { AWS = "arn:aws:iam::123456789012:root" }
      Action    = var.updated ? ["kafka:Describe*", "kafka:Get*"] : ["kafka:CreateVpcConnection"]
      Resource  = aws_msk_cluster.secured.arn
    }]
  })
}

resource "aws_msk_topic" "orders" {
  cluster_arn        = aws_msk_cluster.secured.arn
  name               = "orders"
  partition_count    = var.updated ? 4 : 2
  replication_factor = 2
  configs            = jsonencode(var.updated ? { "retention.ms" = "60000" } : { "cleanup.policy" = "compact" })
}

resource "aws_msk_vpc_connection" "analytics" {
  target_cluster_arn = aws_msk_cluster.secured.arn
  authentication     = "SASL_IAM"
  vpc_id             = "vpc-1"
  client_subnets     = ["subnet-c", "subnet-d"]
  security_groups    = ["sg-2"]
  tags               = local.tags
}

data "aws_msk_cluster" "secured" {
  cluster_name = aws_msk_cluster.secured.cluster_name
}

data "aws_msk_bootstrap_brokers" "secured" {
  cluster_arn = aws_msk_cluster.secured.arn
}

data "aws_msk_broker_nodes" "secured" {
  cluster_arn = aws_msk_cluster.secured.arn
}

data "aws_msk_configuration" "tuned" {
  name = aws_msk_configuration.tuned.name
}

data "aws_msk_kafka_version" "newest" {
  preferred_versions = ["4.3.x", "3.9.x"]
}

data "aws_msk_topic" "orders" {
  cluster_arn = aws_msk_cluster.secured.arn
  name        = aws_msk_topic.orders.name
}

data "aws_msk_vpc_connection" "analytics" {
  arn = aws_msk_vpc_connection.analytics.arn
}
