//! Converts replies to and from protobuf.

use millrace_metadata::acl::Acl;
use millrace_metadata::command::{
    CreatedTopic, DeletedTopic, HeartbeatState, IsrState, PartitionKey, PerPartition, ProducerIdBlock, Registered,
    TopicRef, TopicResult,
};
use millrace_metadata::delegation_token::DelegationToken;
use millrace_metadata::{ApiError, ConfigResource, ErrorCode, Reply, TopicId};

use crate::convert::{Convert, decode_fields, kafka_code, message, oneof};
use crate::pb::reply::Kind;
use crate::{DecodeError, pb};

pub fn error_to_pb(error: &ApiError) -> pb::Error {
    error.to_pb()
}

pub fn error_from_pb(error: pb::Error) -> Result<ApiError, DecodeError> {
    ApiError::from_pb(error)
}

pub fn reply_to_pb(reply: &Reply) -> pb::Reply {
    pb::Reply { kind: reply.to_pb() }
}

pub fn reply_from_pb(reply: pb::Reply) -> Result<Reply, DecodeError> {
    Reply::from_pb(reply.kind)
}

oneof! {
    Reply <=> Kind, "kind of reply";
    CreateTopics(topics) <=> CreateTopics(pb::CreateTopicsReply { topics }),
    DeleteTopics(topics) <=> DeleteTopics(pb::DeleteTopicsReply { topics }),
    CreatePartitions(topics) <=> CreatePartitions(pb::CreatePartitionsReply { topics }),
    AlterConfigs(resources) <=> AlterConfigs(pb::AlterConfigsReply { resources }),
    ElectLeaders(partitions) <=> ElectLeaders(pb::PartitionResults { partitions }),
    AlterPartitionReassignments(partitions) <=> AlterReassignments(pb::PartitionResults { partitions }),
    UpdateFeatures(result) <=> UpdateFeatures(result),
    AllocateProducerIds(result) <=> AllocateProducerIds(result),
    RegisterBroker(result) <=> RegisterBroker(result),
    BrokerHeartbeat(result) <=> Heartbeat(result),
    UnregisterBroker(result) <=> UnregisterBroker(result),
    FenceBroker(result) <=> FenceBroker(result),
    AlterPartition(result) <=> AlterPartition(result),
    AssignReplicasToDirs(result) <=> AssignDirs(result),
    ReportLogs(result) <=> ReportLogs(result),
    Tiering(result) <=> Tiering(result),
    Link(result) <=> Link(result),
    RegisterController(result) <=> RegisterController(result),
    CreateAcls(each) <=> CreateAcls(pb::Outcomes { each }),
    DeleteAcls(filters) <=> DeleteAcls(pb::RemovedAcls { filters }),
    AlterScram(each) <=> AlterScram(pb::NamedOutcomes { each }),
    AlterClientQuotas(each) <=> AlterClientQuotas(pb::Outcomes { each }),
    DelegationToken(result) <=> DelegationToken(result),
    Configuration(result) <=> Configuration(result),
    Operation(result) <=> Operation(result),
    AlterDocuments(result) <=> AlterDocuments(result),
}

message!(ApiError { code, message } <=> Error);
kafka_code!(ErrorCode, "error code");

type Outcome = Result<(), ApiError>;

impl Convert<Option<pb::Error>> for Outcome {
    fn to_pb(&self) -> Option<pb::Error> {
        self.as_ref().err().map(error_to_pb)
    }

    fn from_pb(error: Option<pb::Error>) -> Result<Self, DecodeError> {
        Ok(error.map(error_from_pb).transpose()?.map_or(Ok(()), Err))
    }
}

message!((error: Outcome) <=> Outcome);
message!((name: String, error: Outcome) <=> NamedOutcome);
message!((resource: ConfigResource, error: Outcome) <=> ResourceOutcome);
message!((partition: (TopicId, i32), error: Outcome) <=> DirOutcome);
message! {
    impl (PartitionKey, Outcome), [topic, partition, error],
    [((topic, partition), error)] <=> PartitionResult { topic, partition, error }
}

/// Maps a `Result` to a message that has either its `error` field or its other fields set. See [`message`] for the
/// syntax.
macro_rules! result {
    (impl $type:ty, [$($field:ident $(as $what:literal)?),*], [$($value:tt)*] <=> $pb:ident) => {
        impl Convert<pb::$pb> for Result<$type, ApiError> {
            fn to_pb(&self) -> pb::$pb {
                match self {
                    Ok($($value)*) => pb::$pb { error: None, $($field: Convert::to_pb($field)),* },
                    Err(error) => pb::$pb { error: Some(error.to_pb()), ..pb::$pb::default() },
                }
            }

            fn from_pb(pb::$pb { error, $($field),* }: pb::$pb) -> Result<Self, DecodeError> {
                if let Some(error) = error {
                    return Ok(Err(error_from_pb(error)?));
                }
                decode_fields!($($field $(as $what)?),*);
                Ok(Ok($($value)*))
            }
        }
    };
    ($name:ident { $($field:ident),* } <=> $pb:ident) => {
        result!(impl $name, [$($field),*], [$name { $($field),* }] <=> $pb);
    };
    (($field:ident: $type:ty $(as $what:literal)?) <=> $pb:ident) => {
        result!(impl $type, [$field $(as $what)?], [$field] <=> $pb);
    };
}

result!(ProducerIdBlock { first, len } <=> ProducerIdBlock);
result!(Registered { epoch } <=> Registered);
result!(HeartbeatState { caught_up, fenced, should_shutdown } <=> HeartbeatReply);
result!((partitions: PerPartition<IsrState>) <=> AlterPartitionReply);
result!((partitions: PerPartition<()>) <=> AssignDirsReply);
result!((acls: Vec<Acl>) <=> RemovedByFilter);
result!((token: DelegationToken) <=> TokenReply);
result!((number: i32 as "revision number") <=> Numbered);
result!((number: i64) <=> Numbered);

impl Convert<pb::NamedOutcome> for TopicResult<String> {
    fn to_pb(&self) -> pb::NamedOutcome {
        match self {
            Ok(name) => pb::NamedOutcome { name: name.clone(), error: None },
            Err((name, error)) => pb::NamedOutcome { name: name.clone(), error: Some(error.to_pb()) },
        }
    }

    fn from_pb(topic: pb::NamedOutcome) -> Result<Self, DecodeError> {
        Ok(match topic.error {
            None => Ok(topic.name),
            Some(error) => Err((topic.name, error_from_pb(error)?)),
        })
    }
}

impl Convert<pb::CreatedTopic> for TopicResult<CreatedTopic> {
    fn to_pb(&self) -> pb::CreatedTopic {
        let config = |(key, value): &(String, String)| pb::KeyValue { key: key.clone(), value: Some(value.clone()) };
        match self {
            Ok(topic) => pb::CreatedTopic {
                name: topic.name.clone(),
                error: None,
                id: topic.id.to_pb(),
                partitions: topic.partitions,
                replication_factor: topic.replication_factor.into(),
                configs: topic.configs.iter().map(config).collect(),
            },
            Err((name, error)) => {
                pb::CreatedTopic { name: name.clone(), error: Some(error.to_pb()), ..pb::CreatedTopic::default() }
            }
        }
    }

    fn from_pb(topic: pb::CreatedTopic) -> Result<Self, DecodeError> {
        let pb::CreatedTopic { name, error, id, partitions, replication_factor, configs } = topic;
        if let Some(error) = error {
            return Ok(Err((name, error_from_pb(error)?)));
        }
        decode_fields!(id, replication_factor as "replication factor");
        let configs = configs.into_iter().map(|config| (config.key, config.value.unwrap_or_default())).collect();
        Ok(Ok(CreatedTopic { name, id, partitions, replication_factor, configs }))
    }
}

impl Convert<pb::DeletedTopic> for Result<DeletedTopic, (TopicRef, ApiError)> {
    fn to_pb(&self) -> pb::DeletedTopic {
        match self {
            Ok(topic) => pb::DeletedTopic { topic: None, error: None, name: topic.name.clone(), id: topic.id.to_pb() },
            Err((topic, error)) => {
                pb::DeletedTopic { topic: topic.to_pb(), error: Some(error.to_pb()), ..pb::DeletedTopic::default() }
            }
        }
    }

    fn from_pb(deleted: pb::DeletedTopic) -> Result<Self, DecodeError> {
        Ok(match deleted.error {
            None => Ok(DeletedTopic { name: deleted.name, id: TopicId::from_pb(deleted.id)? }),
            Some(error) => Err((TopicRef::from_pb(deleted.topic)?, error_from_pb(error)?)),
        })
    }
}

impl Convert<pb::IsrState> for ((TopicId, i32), Result<IsrState, ApiError>) {
    fn to_pb(&self) -> pb::IsrState {
        let partition = self.0.to_pb();
        match self.1 {
            Ok(IsrState { leader, leader_epoch, ref isr, recovering, partition_epoch }) => {
                let isr = isr.to_vec();
                pb::IsrState { partition, error: None, leader, leader_epoch, isr, recovering, partition_epoch }
            }
            Err(ref error) => pb::IsrState { partition, error: Some(error.to_pb()), ..pb::IsrState::default() },
        }
    }

    fn from_pb(state: pb::IsrState) -> Result<Self, DecodeError> {
        let pb::IsrState { partition, error, leader, leader_epoch, isr, recovering, partition_epoch } = state;
        let state = IsrState { leader, leader_epoch, isr: isr.into(), recovering, partition_epoch };
        Ok((Convert::from_pb(partition)?, Outcome::from_pb(error)?.map(|()| state)))
    }
}
