//! Samples of every configuration and operation message, for the round-trip tests.

mod links;

use millrace_metadata::command::{DocumentChange, Layout, NewTopic};
use millrace_metadata::document::{Document, OpenShard};
use millrace_metadata::local_starts::{LocalStart, LocalStarts};
use millrace_metadata::named_config::{
    Applied, ConfigurationCommand, NewRevision, Revision, RevisionId, RevisionReport,
};
use millrace_metadata::operation::{
    Operation, OperationAction, OperationCommand, OperationKind, OperationState, Placement, RebalanceLimits,
    ReplicaLocation, Step, StepState,
};
use millrace_metadata::replica_logs::{
    Candidate, CleanerProgress, LogComparison, LogPosition, LogReport, LogStatus, LogSummary, ReplicaLogs,
};
use millrace_metadata::tiering::{
    BucketClaim, BucketLease, Damage, DamageUpdate, Generation, HeadUpdate, Location, ObjectId, RemoteHead,
    RestorePoint, TieringCommand,
};
use millrace_metadata::{Command, DirId, Record};

fn revision(number: i32) -> RevisionId {
    RevisionId { configuration: "c".into(), number }
}

fn report() -> RevisionReport {
    RevisionReport {
        broker: 2,
        broker_epoch: 8,
        running: Some(revision(1)),
        rejected: Some((Some(revision(2)), "why".into())),
    }
}

const HOLDERS: [ReplicaLocation; 2] =
    [ReplicaLocation { broker: 4, dir: None }, ReplicaLocation { broker: 4, dir: Some(DirId([5; 16])) }];

const PACE: RebalanceLimits = RebalanceLimits { concurrency: 7, bytes_per_second: 8 };

fn placements() -> Vec<Placement> {
    (1..3).map(|partition| Placement { topic: "t".into(), partition, replicas: vec![partition, 3] }).collect()
}

pub fn records() -> Vec<Record> {
    let revised = Revision { created_ms: 1, description: "d".into(), properties: "a=b".into() };
    let covered = [("a".to_owned(), Some("b".to_owned())), ("c".to_owned(), None)].into();
    let operation = |state, kind| {
        let steps = StepState::ALL.map(|state| Step { broker: 1, state, since_ms: 4 }).to_vec();
        let reason = "why".into();
        let requester = "User:a".into();
        let created_ms = 1;
        let begun_ms = 2;
        let ended_ms = 3;

        Operation {
            id: 9,
            kind,
            state,
            paused: true,
            steps,
            replicas: 5,
            reason,
            requester,
            created_ms,
            started_ms: begun_ms,
            ended_ms,
        }
    };

    let apply = OperationKind::Apply { to: Some(revision(3)) };
    let bytes_per_second = 4;
    let held = vec!["t".to_owned()];
    let drain = |holder| OperationKind::Drain {
        location: holder,
        path: "/d".into(),
        bytes_per_second,
        throttled_topics: held.clone(),
    };

    let drains = HOLDERS.map(|holder| operation(OperationState::Done, drain(holder)));
    let operations = OperationState::ALL.map(|state| operation(state, apply.clone())).into_iter();
    let rebalance = OperationKind::Rebalance { partitions: 4, left: placements().into(), pace: PACE };
    let others = drains.into_iter().chain([operation(OperationState::Running, rebalance)]);
    let operations = operations.chain(others).map(Box::new).map(Record::Operation);

    let others = [
        Record::Revision(Box::new(NewRevision { id: revision(1), revision: revised })),
        Record::RemoveConfiguration { name: "c".into() },
        Record::AppliedRevision(Box::new(Applied { current: Some(revision(1)), previous: None, overwritten: covered })),
        Record::RevisionReport(Box::new(report())),
        Record::RemoveOperation { id: 7 },
        Record::Drained { location: HOLDERS[0], drained: true },
        Record::Drained { location: HOLDERS[1], drained: false },
        Record::Document(Box::new(Document {
            key: "k".into(),
            version: u64::MAX,
            value: "{}".into(),
            topic: Some(millrace_metadata::TopicId([7; 16])),
            shards: [Some(4), None].map(|id| OpenShard { id, first_offset: 9 }).into(),
        })),
        Record::RemoveDocument { key: "k".into() },
        replica_logs(),
        Record::BucketClaim(Box::new(BucketClaim {
            generation: GENERATION,
            token: 3,
            opened_ms: 4,
            is_rolled_back: true,
        })),
        Record::RemoteHead {
            topic: millrace_metadata::TopicId([7; 16]),
            index: 8,
            head: Some(Box::new(remote_head())),
        },
        Record::RemoteHead { topic: millrace_metadata::TopicId([7; 16]), index: 8, head: None },
        Record::BucketLease(Box::new(BucketLease { sequence: 1, token: 2, holder: 3, last_broker_epoch: 4 })),
        Record::BucketDamage {
            topic: millrace_metadata::TopicId([7; 16]),
            index: 8,
            damage: Some(Damage { start: 1, end: 2 }),
        },
    ];

    operations.chain(others).chain(local_start_records()).chain(links::records()).collect()
}

fn local_start_records() -> [Record; 2] {
    let topic = millrace_metadata::TopicId([7; 16]);
    let replicas = vec![LocalStart { node: 1, partition_epoch: 2, offset: 3, retained_offset: 4 }];
    [
        Record::LocalStarts { topic, index: 8, starts: Box::new(LocalStarts { replicas, final_start: Some(0) }) },
        Record::DisableTiering { topic, is_pending: true },
    ]
}

fn configurations() -> [ConfigurationCommand; 4] {
    let name = "c".to_owned();
    let description = "d".to_owned();
    let properties = "a=b".to_owned();
    [
        ConfigurationCommand::Create {
            name: name.clone(),
            description: description.clone(),
            properties: properties.clone(),
        },
        ConfigurationCommand::Revise { name: name.clone(), description, properties },
        ConfigurationCommand::Delete { name },
        ConfigurationCommand::Report(report()),
    ]
}

fn operation_actions() -> [OperationAction; 8] {
    [
        OperationAction::Apply(revision(2)),
        OperationAction::RollBack,
        OperationAction::Drain { holder: HOLDERS[1], path: "/d".into(), bytes_per_second: 4 },
        OperationAction::Undrain(HOLDERS[0]),
        OperationAction::Pause(4),
        OperationAction::Resume(5),
        OperationAction::Cancel(6),
        OperationAction::Rebalance { plan: placements(), pace: PACE },
    ]
}

pub fn commands() -> impl Iterator<Item = Command> {
    let operations = operation_actions().map(|wish| {
        let command = OperationCommand { requester: "User:a".into(), action: wish, paused: true };
        Command::Operation { command, validate_only: true }
    });
    let configurations = configurations().map(|command| Command::Configuration { command, validate_only: true });

    let change = DocumentChange {
        key: "k".into(),
        expected: 1,
        version: 2,
        value: Some(String::new()),
        create_topic: Some(NewTopic::new("t", 2, 3)),
        layout: Some(Layout { partitions: 3, shards: Vec::new(), fenced: vec![0, 1] }),
    };

    configurations
        .into_iter()
        .chain(operations)
        .chain([Command::AlterDocuments { changes: vec![change] }, report_logs()])
        .chain(tiering_commands())
        .chain(links::commands())
}

const GENERATION: Generation = Generation { incarnation: 1, number: 2 };

fn remote_head() -> RemoteHead {
    let object = ObjectId { generation: GENERATION, writer: u64::MAX, counter: 3 };
    let root = Some(Location { object, offset: 4, len: 5, checksum: u32::MAX });
    RemoteHead {
        end: 9,
        last_epoch: 6,
        root,
        bytes: 7,
        restore: Some(RestorePoint { root, end: 10 }),
        ..RemoteHead::empty(1, 2, 8)
    }
}

fn tiering_commands() -> [Command; 7] {
    let update = HeadUpdate {
        topic: millrace_metadata::TopicId([7; 16]),
        partition: 1,
        leader_epoch: 2,
        expected: 3,
        head: Some(remote_head()),
        generation: Some(GENERATION),
    };
    let commands = [
        TieringCommand::Begin,
        TieringCommand::Reclaim { incarnation: 4 },
        TieringCommand::OpenGeneration { generation: GENERATION },
        TieringCommand::Commit { updates: vec![update] },
        TieringCommand::Renew { token: 5 },
        TieringCommand::Release { token: 6 },
        TieringCommand::SetDamage {
            updates: vec![DamageUpdate {
                topic: millrace_metadata::TopicId([7; 16]),
                partition: 8,
                expected: Some(Damage { start: 1, end: 4 }),
                damage: Some(Damage { start: 2, end: 3 }),
            }],
        },
    ];
    commands.map(|command| Command::Tiering { broker: 1, broker_epoch: 2, command })
}

fn log_summary() -> LogSummary {
    LogSummary {
        start: 2,
        epochs: vec![LogPosition { epoch: 1, end: 2 }],
        last: LogPosition { epoch: -1, end: 3 },
        committed: Some(LogPosition { epoch: 4, end: 5 }),
    }
}

fn replica_logs() -> Record {
    let candidates = vec![Candidate { node: 1, broker_epoch: 2, log: log_summary(), has_waited: true }];
    let logs = ReplicaLogs {
        comparison: Some(LogComparison {
            since_epoch: 3,
            candidates,
            elected: Some(log_summary()),
            is_provisional: true,
        }),
        cleaners: vec![CleanerProgress { node: 4, clean_end: 5, is_waiting: true }],
        expiry_offset: 6,
        trims: vec![LogPosition { epoch: 9, end: 10 }],
    };

    Record::ReplicaLogs { topic: millrace_metadata::TopicId([7; 16]), index: 8, logs: Box::new(logs) }
}

fn report_logs() -> Command {
    let topic = millrace_metadata::TopicId([7; 16]);
    let statuses = [
        LogStatus::End { log: log_summary(), has_waited: true },
        LogStatus::Appended,
        LogStatus::Trimmed { start: 3 },
        LogStatus::LocalStart { partition_epoch: 1, offset: 2, retained_offset: 3 },
        LogStatus::Cleaned { clean_end: 5, is_waiting: true },
    ];
    let reports = statuses.map(|status| LogReport { topic, partition: 3, leader_epoch: 4, status }).into();
    Command::ReportLogs { broker: 1, broker_epoch: 2, reports }
}
