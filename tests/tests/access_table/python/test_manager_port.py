"""MSK, MSK Connect and Analytics. No row starts a JVM, so some end with an error that follows authorization."""

import base64
import zipfile
from pathlib import Path
from urllib.parse import quote

from test_support import HOME, ON, Manager, provisioned, wait_for
from test_table import ACCOUNT, DENIED, FOREIGN, FOREIGN_ACCOUNT, OK, REGION, Table, documented

BAD_REQUEST, NOT_FOUND = "BadRequestException", "NotFoundException"
ROLE = f"arn:aws:iam::{ACCOUNT}:role/service"


def start_manager():
    keys = HOME / "keys.json"
    keys.touch(0o600)
    keys.write_text((Path(__file__).parents[1] / "keys.json").read_text())
    return Manager("--keys", keys)


def test_msk():
    with start_manager() as manager:
        table = Table(manager.url, ["kafka"], documented("manager.md", "kafka"))
        cluster = provisioned(brokers=1)
        arn = table.row("CreateClusterV2", ClusterName="production", Provisioned=cluster)["ClusterArn"]
        table.row("CreateCluster", "ConflictException", ClusterName="production", **cluster)
        wait_for("the creation", lambda: manager.cluster(arn)["State"] == "ACTIVE")

        cluster_rows(table, arn)
        attachment_rows(table, arn)
        replicator_rows(table, arn)
        configuration = configuration_rows(table)
        update_rows(table, arn, configuration)
        for resource in (arn, configuration):
            table.row("TagResource", ResourceArn=resource, Tags={"team": "a"})
            table.row("ListTagsForResource", ResourceArn=resource)
            table.row("UntagResource", ResourceArn=resource, TagKeys=["team"])

        operation = table.row("RebootBroker", ClusterArn=arn, BrokerIds=["1"])["ClusterOperationArn"]
        table.row("DescribeClusterOperation", ClusterOperationArn=operation)
        table.row("DescribeClusterOperationV2", ClusterOperationArn=operation)
        manager.finish(operation)

        table.row("DeleteConfiguration", Arn=configuration)
        table.row("DeleteCluster", ClusterArn=arn)
        wait_for("the deletion", lambda: not manager.kafka.list_clusters()["ClusterInfoList"])
        table.finish()


def cluster_rows(table, arn):
    table.row("ListClusters")
    table.row("ListClustersV2")
    table.row("ListKafkaVersions")
    table.row("DescribeCluster", ClusterArn=arn)
    table.row("DescribeClusterV2", ClusterArn=arn)
    table.row("GetBootstrapBrokers", ClusterArn=arn)
    table.row("ListNodes", ClusterArn=arn)
    table.row("ListClusterOperations", ClusterArn=arn)
    table.row("ListClusterOperationsV2", ClusterArn=arn)

    path = f"/millrace/clusters/{quote(arn, safe='')}"
    table.http_row("ListClusterStatus", "GET", "/millrace/clusters")
    table.http_row("GetBrokerLog", "GET", f"{path}/log?broker=1")
    table.http_row("GetHelmValues", "GET", f"{path}/helm-values")

    # The foreign user's policy allows these ARNs, so they must not name this cluster.
    for alias in (arn.replace(ACCOUNT, FOREIGN_ACCOUNT), arn.replace("/production/", "/staging/")):
        code, output = table.call(FOREIGN, "DescribeCluster", {"ClusterArn": alias})
        assert code in (DENIED, NOT_FOUND), f"{alias}: {output}"


def attachment_rows(table, arn):
    topic = {"ClusterArn": arn, "TopicName": "orders"}
    table.row("CreateTopic", **topic, PartitionCount=1, ReplicationFactor=1)
    wait_for("the topic", lambda: table.call(table.control, "DescribeTopic", topic)[0] == OK)
    table.row("UpdateTopic", **topic, PartitionCount=2)
    table.row("DescribeTopic", **topic)
    table.row("ListTopics", ClusterArn=arn)
    table.row("DeleteTopic", **topic)

    table.row("PutClusterPolicy", ClusterArn=arn, Policy='{"Statement": {"Effect": "Allow"}}')
    table.row("GetClusterPolicy", ClusterArn=arn)
    table.row("DeleteClusterPolicy", ClusterArn=arn)

    # The cluster has no SCRAM listener, and no VPC connectivity.
    table.row("BatchAssociateScramSecret", BAD_REQUEST, ClusterArn=arn, SecretArnList=["arn"])
    table.row("BatchDisassociateScramSecret", ClusterArn=arn, SecretArnList=["arn"])
    table.row("ListScramSecrets", ClusterArn=arn)

    network = {"VpcId": "vpc", "ClientSubnets": ["a"], "SecurityGroups": ["sg"]}
    absent = f"arn:aws:kafka:{REGION}:{ACCOUNT}:vpc-connection/absent/1"
    table.row("CreateVpcConnection", BAD_REQUEST, TargetClusterArn=arn, Authentication="SASL_IAM", **network)
    table.row("ListVpcConnections")
    table.row("DescribeVpcConnection", NOT_FOUND, Arn=absent)
    table.row("DeleteVpcConnection", NOT_FOUND, Arn=absent)


def replicator_rows(table, arn):
    absent = {"ReplicatorArn": f"arn:aws:kafka:{REGION}:{ACCOUNT}:replicator/absent/1"}
    ends = {"SourceKafkaClusterArn": arn, "TargetKafkaClusterArn": arn}
    table.row("CreateReplicator", BAD_REQUEST, ReplicatorName="incomplete")
    table.row("ListReplicators")
    table.row("DescribeReplicator", NOT_FOUND, **absent)
    table.row("UpdateReplicationInfo", NOT_FOUND, **absent, **ends, CurrentVersion="1")
    table.row("DeleteReplicator", NOT_FOUND, **absent)


def configuration_rows(table):
    arn = table.row("CreateConfiguration", Name="settings", ServerProperties=b"num.partitions=2")["Arn"]
    table.row("UpdateConfiguration", Arn=arn, ServerProperties=b"num.partitions=3")
    table.row("ListConfigurations")
    table.row("DescribeConfiguration", Arn=arn)
    table.row("ListConfigurationRevisions", Arn=arn)
    table.row("DescribeConfigurationRevision", Arn=arn, Revision=1)
    return arn


def update_rows(table, arn, configuration):
    def update(operation, **parameters):
        """The stale version avoids a restart for each row."""
        error = table.row(operation, BAD_REQUEST, ClusterArn=arn, CurrentVersion="stale", **parameters)
        assert "version" in error["Message"], error

    update("UpdateBrokerCount", TargetNumberOfBrokerNodes=2)
    update("UpdateBrokerType", TargetInstanceType="kafka.m5.large")
    update("UpdateBrokerStorage", TargetBrokerEBSVolumeInfo=[{"KafkaBrokerNodeId": "All", "VolumeSizeGB": 20}])
    update("UpdateStorage", VolumeSizeGB=20)
    update("UpdateClusterConfiguration", ConfigurationInfo={"Arn": configuration, "Revision": 1})
    update("UpdateMonitoring", EnhancedMonitoring="PER_BROKER")
    update("UpdateSecurity", ClientAuthentication={"Unauthenticated": ON})
    update("UpdateClusterKafkaVersion", TargetKafkaVersion="4.3.x")
    update("UpdateConnectivity", ConnectivityInfo={"PublicAccess": {"Type": "DISABLED"}})
    update("UpdateRebalancing", Rebalancing={"Status": "PAUSED"})


def test_msk_connect():
    with start_manager() as manager:
        table = Table(manager.url, ["kafkaconnect"], documented("manager.md", "kafkaconnect"))
        plugin_rows(table)
        worker_configuration_rows(table)
        connector_rows(table)
        table.finish()


def plugin_rows(table):
    with zipfile.ZipFile(HOME / "plugin.jar", "w") as jar:
        jar.writestr("META-INF/MANIFEST.MF", "Manifest-Version: 1.0\n")
    location = {"s3Location": {"bucketArn": HOME.as_uri(), "fileKey": "plugin.jar"}}

    arn = table.row("CreateCustomPlugin", name="plugin", contentType="JAR", location=location)["customPluginArn"]
    table.row("ListCustomPlugins")
    table.row("DescribeCustomPlugin", customPluginArn=arn)
    table.row("DeleteCustomPlugin", customPluginArn=arn)


def worker_configuration_rows(table):
    content = base64.b64encode(b"offset.flush.interval.ms=1000").decode()
    arn = table.row("CreateWorkerConfiguration", name="worker", propertiesFileContent=content)["workerConfigurationArn"]
    table.row("ListWorkerConfigurations")
    table.row("DescribeWorkerConfiguration", workerConfigurationArn=arn)

    table.row("TagResource", resourceArn=arn, tags={"team": "a"})
    table.row("ListTagsForResource", resourceArn=arn)
    table.row("UntagResource", resourceArn=arn, tagKeys=["team"])
    table.row("DeleteWorkerConfiguration", workerConfigurationArn=arn)


def connector_rows(table):
    prefix = f"arn:aws:kafkaconnect:{REGION}:{ACCOUNT}"
    arn = f"{prefix}:connector/absent/1"
    capacity = {"provisionedCapacity": {"mcuCount": 1, "workerCount": 1}}

    table.row("CreateConnector", BAD_REQUEST, connectorName="incomplete", capacity=capacity)
    table.row("UpdateConnector", NOT_FOUND, connectorArn=arn, currentVersion="1", capacity=capacity)
    table.row("PauseConnector", NOT_FOUND, connectorArn=arn)
    table.row("ResumeConnector", NOT_FOUND, connectorArn=arn)
    table.row("RestartConnector", NOT_FOUND, connectorArn=arn)
    table.row("DeleteConnector", NOT_FOUND, connectorArn=arn)

    table.row("ListConnectors")
    table.row("DescribeConnector", NOT_FOUND, connectorArn=arn)
    table.row("ListConnectorOperations", NOT_FOUND, connectorArn=arn)
    table.row("DescribeConnectorOperation", NOT_FOUND, connectorOperationArn=f"{prefix}:connector-operation/absent/1/1")
    table.http_row("ListConnectorStatus", "GET", "/millrace/connectors")
    table.http_row("GetWorkerLog", "GET", f"/millrace/connectors/{quote(arn, safe='')}/log", NOT_FOUND)


def test_analytics():
    with start_manager() as manager:
        table = Table(manager.url, ["kinesisanalyticsv2"], documented("sql.md"))
        application_rows(table)
        table.finish()


def application_rows(table):
    application = {"ApplicationName": "report"}
    table.row("CreateApplication", **application, RuntimeEnvironment="FLINK-2_2", ServiceExecutionRole=ROLE)
    detail = table.row("DescribeApplication", **application)["ApplicationDetail"]
    table.row("ListApplications")
    update = table.row(
        "UpdateApplication", **application, CurrentApplicationVersionId=1, ServiceExecutionRoleUpdate=ROLE
    )
    table.row("ListApplicationOperations", **application)
    table.row("DescribeApplicationOperation", **application, OperationId=update["OperationId"])

    def version(number):
        return {**application, "CurrentApplicationVersionId": number}

    option = {"LogStreamARN": f"arn:aws:logs:{REGION}:{ACCOUNT}:log-group:g:log-stream:s"}
    added = table.row("AddApplicationCloudWatchLoggingOption", **version(2), CloudWatchLoggingOption=option)
    option_id = added["CloudWatchLoggingOptionDescriptions"][0]["CloudWatchLoggingOptionId"]
    table.row("DeleteApplicationCloudWatchLoggingOption", **version(3), CloudWatchLoggingOptionId=option_id)

    vpc = {"SubnetIds": ["a"], "SecurityGroupIds": ["sg"]}
    added = table.row("AddApplicationVpcConfiguration", **version(4), VpcConfiguration=vpc)
    vpc_id = added["VpcConfigurationDescription"]["VpcConfigurationId"]
    table.row("DeleteApplicationVpcConfiguration", **version(5), VpcConfigurationId=vpc_id)

    # The application has no code, so it never runs.
    snapshot = {**application, "SnapshotName": "absent"}
    table.row("StartApplication", "InvalidApplicationConfigurationException", **application)
    table.row("StopApplication", "ResourceInUseException", **application)
    table.row("CreateApplicationSnapshot", "ResourceInUseException", **snapshot)
    table.row("ListApplicationSnapshots", **application)
    table.row("DescribeApplicationSnapshot", "ResourceNotFoundException", **snapshot)
    table.row("DeleteApplicationSnapshot", "ResourceNotFoundException", **snapshot, SnapshotCreationTimestamp=0)

    arn = detail["ApplicationARN"]
    table.row("TagResource", ResourceARN=arn, Tags=[{"Key": "team", "Value": "a"}])
    table.row("ListTagsForResource", ResourceARN=arn)
    table.row("UntagResource", ResourceARN=arn, TagKeys=["team"])
    table.row("DeleteApplication", **application, CreateTimestamp=detail["CreateTimestamp"])
