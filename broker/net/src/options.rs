//! Settings and bounds of the network layer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_security::sasl::Entrance;

use crate::connection_limits::ConnLimits;
use crate::min_rate::Pace;

/// Bytes in a kibibyte.
pub(crate) const KIB: usize = 1024;

/// Requests of one connection whose handlers may run at the same time.
pub const MAX_IN_FLIGHT: usize = 32;

/// Requests of one connection whose answers are not written to the last byte, however small they are.
pub const MAX_UNSENT: usize = 1024;

/// Bytes of answers that wait for the socket before a connection takes no
/// further request and polls no further handler.
pub const OUTBOX_HIGH_BYTES: usize = 1024 * KIB;

/// The same for a client that has not said who it is, and what is read of it at a time.
pub const STRANGER_BYTES: usize = 4 * KIB;

/// Connections between brokers that there may be beyond the limit on all.
pub const BROKERS_SPARE: usize = 256;

/// Bytes of small answers that are gathered into one write.
pub const GATHER_BYTES: usize = 64 * KIB;

/// Time after which a connection with more to do lets others run on its thread.
pub const POLL_TIME: Duration = Duration::from_millis(1);

/// Pieces handed to one vectored write.
pub const MAX_WRITE_PIECES: usize = 64;

/// Bytes that one read takes at most when small frames are expected. The
/// buffer belongs to the worker thread: an idle connection owns none.
pub const SCRATCH_BYTES: usize = 64 * KIB;

/// Frames up to this size are copied out of the scratch buffer.
pub const SMALL_FRAME_BYTES: usize = 16 * KIB;

/// Bytes of a larger frame that must have arrived before memory is set aside
/// for it: an announced length alone reserves nothing.
pub const PROBE_BYTES: usize = 512;

/// How long things may take on a connection.
#[derive(Debug, Clone, Copy)]
pub struct Times {
    /// Silence after which a connection is closed (`connections.max.idle.ms`).
    pub idle: Duration,
    /// A client that has not said who it is after so long is cut off, on listeners that ask.
    pub login: Duration,
    /// How fast a frame must arrive.
    pub frame: Pace,
    /// The same while others wait for the memory that the frame holds.
    pub frame_under_pressure: Pace,
    /// A peer that takes no byte of its answers for this long is cut off.
    pub write_stall: Duration,
    /// How long a connection that is about to close may still flush answers.
    pub drain: Duration,
    /// How often a connection with an unfinished frame or write looks at the
    /// time.
    pub tick: Duration,
}

impl Default for Times {
    fn default() -> Self {
        Self {
            idle: Duration::from_secs(600),
            login: Duration::from_secs(30),
            frame: Pace { bytes_per_second: 4 * KIB as u32, slack: Duration::from_secs(30) },
            frame_under_pressure: Pace { bytes_per_second: 64 * KIB as u32, slack: Duration::from_secs(3) },
            write_stall: Duration::from_secs(60),
            drain: Duration::from_millis(1500),
            tick: Duration::from_secs(1),
        }
    }
}

/// Settings of the network layer, Kafka's names in brackets.
#[derive(Debug, Clone)]
pub struct NetOptions {
    /// Longest frame, in bytes (`socket.request.max.bytes`).
    pub max_request_bytes: usize,
    /// Longest frame of a client that has not said who it is, in bytes (`sasl.server.max.receive.size`).
    pub max_login_bytes: usize,
    /// The listeners where clients log in with SASL, by their names.
    pub entrances: BTreeMap<String, Arc<Entrance>>,
    /// Limits on connections to begin with.
    pub limits: ConnLimits,
    /// Limits that single listeners have besides, by their names.
    pub listener_limits: BTreeMap<String, ConnLimits>,
    /// The listener between brokers, if clients have others: clients who take every place do not keep brokers out.
    pub between_brokers: Option<String>,
    /// How long things may take.
    pub times: Times,
    /// Kernel send buffer, `None` for the system's own choice
    /// (`socket.send.buffer.bytes`).
    pub send_buffer: Option<usize>,
    /// Kernel receive buffer (`socket.receive.buffer.bytes`).
    pub receive_buffer: Option<usize>,
    /// Connections waiting to be accepted (`socket.listen.backlog.size`).
    pub backlog: u32,
    /// Bytes of requests above 16 KiB that may be in memory at a time
    /// (`queued.max.request.bytes`).
    pub request_memory: usize,
}

impl Default for NetOptions {
    fn default() -> Self {
        Self {
            max_request_bytes: 100 * KIB * KIB,
            max_login_bytes: 512 * KIB,
            entrances: BTreeMap::new(),
            limits: ConnLimits::default(),
            listener_limits: BTreeMap::new(),
            between_brokers: None,
            times: Times::default(),
            send_buffer: None,
            receive_buffer: None,
            backlog: 1024,
            request_memory: 64 * KIB * KIB,
        }
    }
}
