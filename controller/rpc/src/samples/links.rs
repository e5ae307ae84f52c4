//! Samples of the records and commands of links, for the round-trip tests.

use millrace_metadata::acl::{Acl, Operation, Pattern, Permission, ResourceKind};
use millrace_metadata::command::{ConfigOp, ConfigOpKind, NewTopic};
use millrace_metadata::link::{
    CopyRef, CopyState, Link, LinkCommand, LinkSpec, LinkState, StoredCredentials, TopicCopy,
};
use millrace_metadata::quota::{ClientQuota, QuotaEntity, QuotaKey};
use millrace_metadata::{Command, Record, TopicId};

const COPY: CopyRef = CopyRef { topic: TopicId([7; 16]), version: 3 };

fn spec() -> LinkSpec {
    LinkSpec {
        bootstrap_servers: "kafka:9092".into(),
        credentials: StoredCredentials { master_key_id: Some("k".into()), text: "x".into() },
        settings: [("a".to_owned(), "b".to_owned())].into(),
        followed_configs: vec!["c".into()],
    }
}

fn acl() -> Acl {
    Acl {
        kind: ResourceKind::Topic,
        pattern: Pattern::Literal,
        name: "t".into(),
        principal: "User:a".into(),
        host: "*".into(),
        operation: Operation::Read,
        permission: Permission::Allow,
    }
}

fn quota() -> ClientQuota {
    let key = QuotaKey::ProducerByteRate;
    ClientQuota { entity: QuotaEntity::User(Some("a".into())), key, value: Some(key.value(5.0).unwrap()) }
}

pub fn records() -> Vec<Record> {
    let link = |state| Link {
        name: "l".into(),
        id: u64::MAX,
        version: 1,
        source_cluster_id: "s".into(),
        created_ms: 2,
        state,
        spec: if state == LinkState::Paused { LinkSpec::default() } else { spec() },
        acls: vec![acl()],
        quotas: vec![quota()],
        deleted_topics: vec!["t".into()],
    };
    let copy = |state| TopicCopy {
        link: u64::MAX,
        source_id: if state == CopyState::Copying { TopicId::ZERO } else { TopicId([8; 16]) },
        state,
        version: 1,
        since_ms: 2,
        reason: (state == CopyState::Failed).then(|| "why".into()),
        caught_up_ms: 3,
        tombstone_retention_ms: 4,
        promoted_ends: vec![5, 0],
    };

    let mut records =
        vec![Record::RemoveLink { name: "l".into() }, Record::TopicCopy { topic: COPY.topic, copy: None }];
    for state in [LinkState::Active, LinkState::Paused, LinkState::Promoted] {
        records.push(Record::Link(Box::new(link(state))));
    }
    for state in [CopyState::Copying, CopyState::Failed, CopyState::Promoting, CopyState::Forcing, CopyState::Promoted]
    {
        records.push(Record::TopicCopy { topic: COPY.topic, copy: Some(Box::new(copy(state))) });
    }
    records
}

pub fn commands() -> impl Iterator<Item = Command> {
    let topic = NewTopic::new("t", 2, 3);
    let configs = vec![ConfigOp { key: "k".into(), op: ConfigOpKind::Set, value: Some("v".into()) }];

    let commands = [
        LinkCommand::Create { name: "l".into(), source_cluster_id: "s".into(), spec: spec() },
        LinkCommand::Alter { version: 1, spec: spec() },
        LinkCommand::Pause,
        LinkCommand::Resume,
        LinkCommand::Delete { with_copies: true },
        LinkCommand::AddCopy { version: 1, topic, source_id: TopicId([8; 16]), tombstone_retention_ms: 4 },
        LinkCommand::UpdateCopy { copy: COPY, partitions: 2, configs, tombstone_retention_ms: 4 },
        LinkCommand::CaughtUp { copies: vec![COPY], at_ms: 5 },
        LinkCommand::DeleteCopy { copy: COPY },
        LinkCommand::Fail { copy: COPY, reason: "why".into() },
        LinkCommand::Promote { topics: vec![COPY.topic], is_forced: true },
        LinkCommand::CancelPromotion { copies: vec![COPY], reason: "why".into() },
        LinkCommand::FinishPromotion { copies: vec![(COPY, vec![5, 0])] },
        LinkCommand::SetAccess { version: 1, acls: Some(vec![acl()]), quotas: Some(vec![quota()]) },
        // An empty list deletes, and a missing one changes nothing.
        LinkCommand::SetAccess { version: 1, acls: Some(Vec::new()), quotas: None },
        LinkCommand::SetAccess { version: 1, acls: None, quotas: Some(Vec::new()) },
    ];
    commands.into_iter().map(|command| Command::Link { link: u64::MAX, command, validate_only: true })
}
