apiVersion: v2
name: millrace-manager
description: Serves the APIs of Amazon MSK, MSK Connect and Managed Flink, and runs their workloads in its namespace
type: application
version: 0.4.0-dev
appVersion: 0.4.0-dev
kubeVersion: ">=1.25.0-0"
