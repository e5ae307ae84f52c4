resource "aws_msk_cluster" "sites" {
  for_each = toset(["east", "west"])

  cluster_name           = each.key
  kafka_version          = "3.9.x"
  number_of_broker_nodes = 1

  broker_node_group_info {
    instance_type   = "kafka.t3.small"
    client_subnets  = ["subnet-a"]
    security_groups = ["sg-1"]
  }

  client_authentication {
    sasl {
      iam = true
    }
  }
}

resource "aws_msk_topic" "orders" {
  cluster_arn        = aws_msk_cluster.sites["east"].arn
  name               = "orders"
  partition_count    = 1
  replication_factor = 1
}

resource "aws_msk_replicator" "copy" {
  replicator_name            = "copy"
  description                = "east to west"
  service_execution_role_arn = "arn:aws:iam::000000000000:role/replicator"
  tags                       = { stage = var.updated ? "live" : "test" }

  dynamic "kafka_cluster" {
    for_each = aws_msk_cluster.sites
    content {
      amazon_msk_cluster {
        msk_cluster_arn = kafka_cluster.value.arn
      }

      vpc_config {
        subnet_ids          = ["subnet-a"]
        security_groups_ids = ["sg-1"]
      }
    }
  }

  replication_info_list {
    source_kafka_cluster_arn = aws_msk_cluster.sites["east"].arn
    target_kafka_cluster_arn = aws_msk_cluster.sites["west"].arn
    target_compression_type  = "NONE"

    topic_replication {
      topics_to_replicate = var.updated ? [".*"] : [aws_msk_topic.orders.name]

      topic_name_configuration {
        type = "IDENTICAL"
      }

      starting_position {
        type = "EARLIEST"
      }
    }

    consumer_group_replication {
      consumer_groups_to_replicate = [".*"]
    }
  }
}
