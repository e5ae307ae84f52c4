//! Requests and responses between the simulated nodes and clients.

use bytes::BytesMut;
use millrace_metadata::command::IsrChange;
use millrace_metadata::{Command, NodeId, Reply, TopicId};
use millrace_replica::{ReplicaFetch, ReplicaFetched};

use crate::net::Addr;

/// Topic id and partition index.
pub type Tp = (TopicId, i32);

/// A fetch session and the number of responses that it has sent.
pub type SessionId = (CallId, u32);

pub type CallId = u64;

#[derive(Debug, Clone)]
pub enum Request {
    Command(Box<Command>),
    /// A follower's fetch, with the broker epoch that it claims.
    Fetch {
        fetch: ReplicaFetch,
        broker_epoch: i64,
        fetcher: usize,
        /// `None` is a full fetch, which starts a new session.
        session: Option<SessionId>,
    },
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
    },
    /// DeleteRecords up to the offset.
    DeleteRecords {
        tp: Tp,
        offset: i64,
    },
    Group(OffsetRequest),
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
    /// The batch's base offset.
    Produced(Result<i64, ClientError>),
    RecordsDeleted,
    /// The offset, epoch and value of each record.
    Consumed(Result<Vec<(i64, Rec)>, ClientError>),
    /// The offset that was committed or fetched.
    Group {
        /// Committed offsets may be lost, because every disk that held them was.
        lost: bool,
        result: Result<i64, ClientError>,
    },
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
    /// Carries the log start offset.
    OutOfRange(i64),
}

/// The fields of a stored record that the simulation checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rec {
    pub epoch: i32,
    pub value: u64,
}

/// Selects the handler of the response.
#[derive(Debug)]
pub enum Purpose {
    Register,
    Heartbeat,
    Isr {
        changes: Vec<IsrChange>,
    },
    Fetch {
        leader: NodeId,
        fetcher: usize,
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
    pub commit: Option<i64>,
}

/// Marks the values of idempotent producers.
pub const IDEMPOTENT: u64 = 1 << 63;

/// Whether an idempotent producer wrote this value.
pub fn is_idempotent(value: u64) -> bool {
    value & IDEMPOTENT != 0
}
