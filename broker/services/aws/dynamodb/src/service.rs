//! Sends commands to the coordinator of the lease tables, whichever broker that is.

use std::sync::Arc;

use bytes::Bytes;
use millrace_aws::{Error, Volumes};
use millrace_frontend::cluster::{Cluster, ClusterError, put};
use millrace_leases::limits::MAX_BATCH_BYTES;
use millrace_leases::{Command, Outcome, PARTITION, Refusal, codec};
use millrace_metadata::command::DocumentChange;
use millrace_metadata::document::{ABSENT, LEASE_TABLES_KEY};
use millrace_metadata::features::{self, CONFIRMED_POSITIONS, STREAM_CONSUMERS};
use millrace_metadata::names::LEASE_TABLES;
use millrace_metadata::{ApiError, ErrorCode, Image};
use millrace_wire::extensions::LeaseTablesRequest;

pub struct DynamoDb {
    cluster: Cluster,
    /// The topic is not created with fewer.
    min_replicas: i16,
    pub(crate) volumes: Volumes,
}

impl DynamoDb {
    pub fn new(cluster: Cluster, min_replicas: i16) -> Arc<DynamoDb> {
        DynamoDb::with_volumes(cluster, min_replicas, Volumes::default())
    }

    pub fn with_volumes(cluster: Cluster, min_replicas: i16, volumes: Volumes) -> Arc<DynamoDb> {
        Arc::new(DynamoDb { cluster, min_replicas, volumes })
    }

    /// Checks that every broker knows what `millrace.version` 22 adds to tables and commands.
    pub(crate) fn require_level(&self, what: &str) -> Result<(), Error> {
        features::require(&self.cluster.image(), CONFIRMED_POSITIONS, what)
            .map_err(|error| Error::validation(error.message))
    }

    pub(crate) async fn run(&self, command: &Command) -> Result<Outcome, Error> {
        self.try_run(command).await?.map_err(|refusal| refused(&refusal))
    }

    /// Waits out a leader election.
    pub(crate) async fn try_run(&self, command: &Command) -> Result<Result<Outcome, Refusal>, Error> {
        if command.has_paths_or_sort_keys() {
            self.require_level("Sort keys, nested attributes and functions")?;
        }
        if self.cluster.image().lease_topic().is_none() && self.cluster.current_image().await.lease_topic().is_none() {
            match command {
                Command::CreateTable { .. } => self.create_topic().await?,
                Command::ListTables => return Ok(Ok(Outcome::Tables(Vec::new()))),
                _ => return Ok(Err(Refusal::NoSuchTable(command.table().unwrap_or_default().to_owned()))),
            }
        }

        let encoded = &Bytes::from(codec::encode(command));
        let attempt = |image: Arc<Image>| async move {
            match self.send(&image, encoded.clone()).await {
                Err(ClusterError::Indeterminate(why)) if command.is_repeatable() => Err(ClusterError::Retriable(why)),
                sent => sent,
            }
        };
        let outcome = self.cluster.retry(attempt).await.map_err(server_error)?;
        codec::decode(&outcome).map_err(|error| Error::internal(error.to_string()))
    }

    async fn send(&self, image: &Image, command: Bytes) -> Result<Bytes, ClusterError> {
        let topic =
            image.lease_topic().ok_or_else(|| ClusterError::Retriable(format!("{LEASE_TABLES} was deleted")))?;
        let response = self.cluster.route(topic, PARTITION).lease_tables(LeaseTablesRequest { command }).await?;

        let failed = |cause: &str| format!("the coordinator of {LEASE_TABLES} {cause}");
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => Ok(response.outcome),
            Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress) => {
                Err(ClusterError::Retriable(failed("is moving")))
            }
            Some(ErrorCode::CoordinatorNotAvailable) => Err(ClusterError::Retriable(failed(
                "has fewer in-sync replicas than min.insync.replicas, or is overloaded",
            ))),
            Some(code @ (ErrorCode::ClusterAuthorizationFailed | ErrorCode::PolicyViolation)) => {
                let remedy =
                    "add the brokers' principals to super.users, or allow anonymous brokers ClusterAction by host";
                Err(ClusterError::Rejected(ApiError::new(code, failed(&format!("refused this broker; {remedy}")))))
            }
            _ => Err(ClusterError::Indeterminate(failed("did not commit the request"))),
        }
    }

    async fn create_topic(&self) -> Result<(), Error> {
        features::require(&self.cluster.image(), STREAM_CONSUMERS, "Lease tables").map_err(ClusterError::from)?;

        let max_batch = MAX_BATCH_BYTES.to_string();
        let configs = [
            ("cleanup.policy", "compact"),
            ("compression.type", "producer"),
            ("max.message.bytes", &max_batch),
            ("unclean.leader.election.enable", "false"),
        ];
        let topic = self.cluster.new_topic(LEASE_TABLES, PARTITION + 1, &configs);
        // The first client of a starting cluster would leave all applications with one replica.
        if topic.replication_factor < self.min_replicas {
            let why = format!(
                "{LEASE_TABLES} needs {} brokers; start them, or lower aws.replication.factor",
                self.min_replicas
            );
            return Err(server_error(ClusterError::Retriable(why)));
        }

        let change =
            DocumentChange { create_topic: Some(topic), ..put(LEASE_TABLES_KEY, ABSENT, &millrace_aws::Empty {})? };

        match self.cluster.alter(vec![change]).await {
            // Another broker was first.
            Ok(()) | Err(ClusterError::Conflict) => Ok(()),
            // `ResourceInUseException` would tell the KCL that its table exists.
            Err(ClusterError::Rejected(error)) if error.code == ErrorCode::TopicAlreadyExists => {
                Err(Error::validation(format!("A Kafka client has created the topic {LEASE_TABLES}; delete it.")))
            }
            Err(error) => Err(server_error(error)),
        }
    }
}

fn server_error(error: ClusterError) -> Error {
    Error::from(error).renamed("InternalFailureException", "InternalServerError")
}

pub(crate) fn unexpected() -> Error {
    Error::internal("The coordinator's response is for another command.")
}

pub(crate) fn refused(refusal: &Refusal) -> Error {
    let code = match refusal {
        Refusal::NoSuchTable(_) => "ResourceNotFoundException",
        Refusal::TableExists(_) | Refusal::StaleDefinition => "ResourceInUseException",
        Refusal::ConditionFailed(_) => "ConditionalCheckFailedException",
        Refusal::TokenMismatch => "IdempotentParameterMismatchException",
        Refusal::TooManyTokens => "ProvisionedThroughputExceededException",
        Refusal::TooManyTables => "LimitExceededException",
        Refusal::KeyMismatch(_)
        | Refusal::InvalidKey(_)
        | Refusal::KeyUpdated(_)
        | Refusal::NoSuchIndex(_)
        | Refusal::WrongQueryKey(_)
        | Refusal::TypeMismatch(_)
        | Refusal::Number(_)
        | Refusal::RepeatedItem
        | Refusal::ItemTooLarge
        | Refusal::TooManyValues(_)
        | Refusal::BatchTooLarge(_)
        | Refusal::TableFull(_)
        | Refusal::InvalidPath
        | Refusal::MissingOperand
        | Refusal::OperandType
        | Refusal::TooDeep
        | Refusal::StorageFull => "ValidationException",
    };
    Error::new(code, refusal.to_string())
}
