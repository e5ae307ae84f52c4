//! Requests and responses between the simulated nodes and clients.

use bytes::{Bytes, BytesMut};
use millrace_groups::types::{ConsumerHeartbeat, ConsumerHeartbeatResponse};
use millrace_leases::{Outcome, Refusal};
use millrace_metadata::command::IsrChange;
use millrace_metadata::{Command, ErrorCode, NodeId, Reply, TopicId};
use millrace_records::Marker;
use millrace_replica::copy::{SourceData, SourcePosition};
use millrace_replica::{RepairFetch, ReplicaFetch, ReplicaFetched, TxnGuard};
use millrace_transactions::{MarkerRequest, ProducerEpoch};

use crate::net::Addr;
use crate::participant::Participant;
use crate::schema_ledger::Replayed;

/// Topic id and partition index.
pub type Tp = (TopicId, i32);

/// Topic name and partition index.
pub type Target = (String, i32);

/// A fetch session and the number of responses that it has sent.
pub type SessionId = (CallId, u32);

pub type CallId = u64;

#[derive(Debug, Clone)]
pub enum Request {
    Command(Box<Command>),
    /// A follower's fetch, with the broker epoch that it claims.
    Fetch {
        follower: NodeId,
        fetch: ReplicaFetch,
        broker_epoch: i64,
        fetcher: usize,
        /// `None` is a full fetch, which starts a new session.
        session: Option<SessionId>,
    },
    Repair(RepairFetch),
    Link(LinkRequest),
    Produce {
        tp: Tp,
        acks: i16,
        batch: BytesMut,
    },
    Consume {
        tp: Tp,
        offset: i64,
        /// Allows fetching from a follower (KIP-392).
        anywhere: bool,
        read_committed: bool,
    },
    /// DeleteRecords up to the offset.
    DeleteRecords {
        tp: Tp,
        offset: i64,
    },
    Group(OffsetRequest),
    ConsumerHeartbeat {
        /// Counts the member's heartbeats. Only the checker uses it.
        number: u64,
        heartbeat: Box<ConsumerHeartbeat>,
    },
    /// The next request of a member in this state.
    Participant(Box<Participant>),
    Leases(Box<millrace_leases::Command>),
    ReadSchemas(Tp),
    /// The batch has a condition.
    ProduceAt {
        tp: Tp,
        batch: BytesMut,
    },
    /// A request to the transaction coordinator.
    Txn(Writer, TxnRequest),
    TxnProduce(TxnWrite),
    /// WriteTxnMarkers, for one partition.
    Marker {
        request: MarkerRequest,
        marker: Marker,
        epoch_per_txn: bool,
    },
}

/// A transactional producer's identity.
#[derive(Debug, Clone)]
pub struct Writer {
    pub id: String,
    /// [`NO_PRODUCER`] before the first InitProducerId.
    pub producer: ProducerEpoch,
    /// The client uses transaction version 2.
    pub epoch_per_txn: bool,
    /// When the client opened its connection to the coordinator, in µs.
    pub connected: u64,
    /// In a leader's request: its id of the topic.
    pub topic_id: Option<TopicId>,
}

pub const NO_PRODUCER: ProducerEpoch = ProducerEpoch { id: -1, epoch: -1 };

#[derive(Debug, Clone)]
pub enum TxnRequest {
    Init,
    Add(Target),
    Verify(Target),
    /// Only the checker knows the transaction's number.
    End {
        commit: bool,
        txn: usize,
    },
}

#[derive(Debug, Clone)]
pub struct TxnWrite {
    pub writer: Writer,
    pub target: Target,
    /// The id under which the client knows the topic.
    pub topic_id: TopicId,
    pub batch: BytesMut,
}

#[derive(Debug)]
pub enum Response {
    Reply(Reply),
    Fetched {
        fetched: ReplicaFetched,
        session: SessionId,
    },
    /// The fetch session is unknown, or its epoch does not match.
    NoSession,
    /// The batches for a repair.
    /// `None` if the broker does not serve the partition.
    Copies(Option<Bytes>),
    /// `None` is an error that the link retries.
    Link(Option<LinkResponse>),
    /// The batch's base offset.
    Produced(Result<i64, ClientError>),
    RecordsDeleted,
    /// The offset, epoch and value of each record.
    Consumed(Result<Vec<(i64, Rec)>, ClientError>),
    /// The next offset of a `read_committed` consumer. Its records were checked when they were read.
    Position(Result<i64, ClientError>),
    /// The offset that was committed or fetched.
    Group {
        /// Committed offsets may be lost, because every disk that held them was.
        lost: bool,
        result: Result<i64, ClientError>,
    },
    ConsumerHeartbeat {
        /// The broker that responded, unless it was no longer the coordinator. Only the checker knows this.
        coordinator: Option<NodeId>,
        result: Result<ConsumerHeartbeatResponse, ErrorCode>,
    },
    Participant(Result<Box<Participant>, ErrorCode>),
    Leases(Result<Result<Outcome, Refusal>, ErrorCode>),
    Schemas(Option<Box<Replayed>>),
    /// The producer's identity from now on.
    Txn(Result<ProducerEpoch, ErrorCode>),
    /// There is no active controller.
    NotController,
}

/// An error returned to a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientError {
    /// Nothing happened. Refresh the leader or back off, then retry.
    Retry,
    /// The outcome is unknown.
    Unknown,
    /// The sequence number conflicts with the log's producer state.
    Sequence,
    /// The producer epoch is old, or the batch belongs to no ongoing transaction.
    Fenced,
    /// Carries the log start offset.
    OutOfRange(i64),
}

/// The fields of a stored record that the simulation checks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Rec {
    pub epoch: i32,
    /// A hash of the key.
    pub key: u64,
    pub value: u64,
    pub timestamp: i64,
    pub is_tombstone: bool,
    /// Set for transactional records and markers.
    pub producer: Option<ProducerEpoch>,
    /// Set for markers: whether the transaction committed.
    pub commits: Option<bool>,
}

impl Rec {
    /// Stands for an offset without a record.
    pub const ABSENT: Rec =
        Rec { epoch: -1, key: 0, value: 0, timestamp: 0, is_tombstone: false, producer: None, commits: None };

    pub fn is_absent(&self) -> bool {
        *self == Rec::ABSENT
    }
}

/// Selects the handler of the response.
#[derive(Debug)]
pub enum Purpose {
    Register,
    Heartbeat,
    Repair,
    Tiering,
    Link {
        ticket: u64,
    },
    Isr {
        changes: Vec<IsrChange>,
    },
    Fetch {
        leader: NodeId,
        fetcher: usize,
    },
    /// Asks the coordinator about the first write of a transaction, on behalf of the call `produce`.
    Verify {
        produce: CallId,
        write: TxnWrite,
        guard: TxnGuard,
    },
    Marker {
        task: u64,
        target: Target,
    },
    /// The response is ignored.
    Ignore,
    /// A client's call; the client tracks its purpose.
    Client,
}

#[derive(Debug)]
pub struct Call {
    pub from: Addr,
    pub to: Addr,
    /// The calling broker's boot count. A restarted process does not receive the response.
    pub boot: u32,
    pub purpose: Purpose,
}

/// An offset commit, or an offset fetch if `commit` is `None`.
#[derive(Debug, Clone)]
pub struct OffsetRequest {
    pub group: String,
    /// The request is for partition 0 of this topic.
    pub topic: String,
    pub topic_id: TopicId,
    pub commit: Option<i64>,
    pub leader_epoch: i32,
}

impl OffsetRequest {
    pub fn fetch(group: &str, topic: &str, topic_id: TopicId) -> OffsetRequest {
        OffsetRequest { group: group.to_owned(), topic: topic.to_owned(), topic_id, commit: None, leader_epoch: -1 }
    }
}

/// Marks the values of idempotent producers.
pub const IDEMPOTENT: u64 = 1 << 63;

/// Whether an idempotent producer wrote this value.
pub fn is_idempotent(value: u64) -> bool {
    value & IDEMPOTENT != 0
}

/// A request that only a partition's leader in this epoch serves.
#[derive(Debug, Clone, Copy)]
pub struct LinkRequest {
    pub tp: Tp,
    pub leader_epoch: i32,
    pub query: Query,
}

#[derive(Debug, Clone, Copy)]
pub enum Query {
    Fetch(SourcePosition),
    /// ListOffsets for the earliest offset.
    Start,
    /// ListOffsets for all others, which a new leader refuses until it has committed its predecessor's records.
    Ends,
    /// Metadata, for the leader epoch that the broker knows.
    LeaderEpoch,
}

#[derive(Debug)]
pub enum LinkResponse {
    Fetched(SourceData),
    Start(i64),
    Ends(Ends),
    LeaderEpoch(i32),
}

#[derive(Debug, Clone, Copy)]
pub struct Ends {
    pub start: i64,
    pub last_stable: i64,
    pub high_watermark: i64,
    /// A link knows this only of a copy.
    pub log_end: i64,
}
