# docs/docker.md says how to build the image.
image:
  repository: millrace
  # The chart's appVersion when left out.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

clusterDomain: cluster.local

# With true, a pod stays pending unless the pods of its role are spread evenly over zones and machines.
requireSpreading: false

# Settings of every node, with Kafka's names: {"num.partitions": 12}
# The chart sets node.id and advertised.listeners itself. Quote numbers above 2^53, which Helm rounds.
config:
  default.replication.factor: 3
  min.insync.replicas: 2

# Further variables of every node: {AWS_REGION: eu-west-1}
env: {}
# A Secret whose keys are further variables.
environmentSecret: ""
# Further Secrets. Every node has their keys in /etc/millrace/secrets/NAME.
secrets: []
# An existing service account for the nodes, such as one with a role for the bucket.
serviceAccount: ""

controllers:
  # One, three or five. An upgrade that changes it is refused.
  replicas: 3
  config: {}
  storage:
    size: 2Gi
    # The cluster's default when left out.
    className: ""
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 512Mi}
  nodeSelector: {}
  tolerations: []

brokers:
  # Before a smaller number: `millrace broker drain` for those with the highest ids; afterwards `millrace broker remove`.
  replicas: 3
  # A broker's rack is its zone. Before Kubernetes 1.35 that needs a ClusterRole to get nodes; with false, there is no rack.
  readNodeZone: true
  # A release from before 0.3.0 gets that ClusterRole only after an upgrade with true.
  addRacks: false
  config: {}
  storage:
    # An upgrade to a larger size prints the commands that grow the volumes.
    size: 20Gi
    className: ""
  resources:
    requests: {cpu: "1", memory: 1Gi}
    # The broker takes memory.limit and some 100 MB more; the rest caches files.
    limits: {memory: 2Gi}
  nodeSelector: {}
  tolerations: []

tls:
  # Secret with tls-combined.pem (key, then certificate) and ca.crt, as cert-manager writes it with the output format
  # CombinedPEM. The certificate has the common name <release> and is for <release>.<namespace>.svc, and for
  # *.<release>-controllers and *.<release>-brokers in <namespace>.svc.<clusterDomain>. Made here, for ten years, when left out.
  secret: ""
  # Replaces the generated CA without downtime: upgrade with trust, and then with use. See docs/kubernetes.md.
  newCa: ""

admin:
  # Secret with admin.scram and admin.properties, as /etc/kafka/docker/certificates of the image writes them. The user
  # `admin` with a random password when left out. To change that password, use your own Secret: a rollback restores the
  # generated one.
  secret: ""
