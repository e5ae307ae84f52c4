apiVersion: v2
name: millrace
description: A broker that speaks the Apache Kafka protocol, as a cluster with TLS and log-ins
type: application
version: 0.4.0-dev
appVersion: 0.4.0-dev
kubeVersion: ">=1.25.0-0"
