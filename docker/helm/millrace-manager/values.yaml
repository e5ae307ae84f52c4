# docs/kubernetes-manager.md is the manual.

# Of new and upgraded clusters. A tag defaults to the chart's appVersion.
brokerImage: {repository: millrace, tag: ""}
# Of the manager, Kafka Connect and Flink.
managerImage: {repository: millrace-manager, tag: ""}
imagePullPolicy: IfNotPresent
imagePullSecrets: []

clusterDomain: cluster.local

# Values of the nodes' label topology.kubernetes.io/zone. Each subnet of a cluster gets one.
zones: []
# The zone of a subnet: {subnet-0a1b: eu-west-1a}. A subnet that is not listed gets the zone of its name, or an unused one.
subnets: {}
# With false, a cluster's subnets may share a zone, and its nodes may share a machine. That is for development.
requireSpreading: true

# Of the brokers' volumes; by default the cluster's. It must allow volume expansion, or volumes cannot grow.
storageClass: ""
# For brokers, workers and Flink.
nodeSelector: {}
tolerations: []
# A pod, a volume or a load balancer that is not there after this long fails its operation.
startTimeoutSeconds: 900

# The Service of each broker of a cluster with public access.
loadBalancer:
  annotations: {}
  sourceRanges: []

# s3://bucket/prefix, for the connectors' plugins and the applications' checkpoints.
stateUrl: ""
# A Secret that the manager, brokers, workers and Flink have at /etc/millrace/files.
filesSecret: ""
# An existing service account for the clusters' nodes, such as one with a role for the bucket.
brokerServiceAccount: ""

manager:
  # Further variables: {AWS_REGION: eu-west-1}
  env: {}
  # Further Secrets. The manager has their keys in /etc/millrace/secrets/NAME.
  secrets: []
  # Of the manager's own service account, such as eks.amazonaws.com/role-arn.
  serviceAccountAnnotations: {}
  # A Secret with variables: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL_S3.
  environmentSecret: ""
  # A Secret with the operator's files: broker.properties, application-environment.properties, master-keys,
  # AmazonMSK_NAME.json, and ID.pem for a CA.
  settingsSecret: ""
  # A Secret with access-keys.json. By default one with a random key is generated.
  keysSecret: ""
  # A Secret with tls-combined.pem: the key, then the certificate. By default one for ten years is generated.
  tlsSecret: ""
  storage:
    size: 10Gi
    className: ""
  # Add 512Mi for each application, whose Flink client runs here.
  resources:
    requests: {cpu: 100m, memory: 512Mi}
    limits: {memory: 2Gi}
  nodeSelector: {}
  tolerations: []
