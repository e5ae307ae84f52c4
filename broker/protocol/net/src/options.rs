//! Settings and bounds of the network layer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_security::sasl::SaslConfig;

use crate::connection_limits::ConnLimits;
use crate::min_rate::MinRate;

pub(crate) const KIB: usize = 1024;

/// Maximum concurrent handlers per connection.
pub const MAX_IN_FLIGHT: usize = 32;

/// Maximum requests per connection whose responses, of any size, are not fully written.
pub const MAX_UNSENT: usize = 1024;

/// Queued response bytes at which a connection stops reading requests and polling handlers.
pub const SEND_QUEUE_HIGH_BYTES: usize = 1024 * KIB;

/// The send queue limit and the maximum read size of an unauthenticated connection.
pub const UNAUTHENTICATED_BYTES: usize = 4 * KIB;

/// Inter-broker connections allowed above the total limit.
pub const INTER_BROKER_RESERVE: usize = 256;

/// Small responses are coalesced into one write up to this size.
pub const COALESCE_BYTES: usize = 64 * KIB;

/// A busy connection yields its thread after this time.
pub const POLL_TIME: Duration = Duration::from_millis(1);

/// Maximum segments per vectored write.
pub const MAX_WRITE_SEGMENTS: usize = 64;

/// Maximum read size while small frames are expected. The buffer belongs to the worker thread, so an idle connection
/// owns none.
pub const SCRATCH_BYTES: usize = 64 * KIB;

/// Frames up to this size are copied out of the scratch buffer.
pub const SMALL_FRAME_BYTES: usize = 16 * KIB;

/// Bytes of a large frame that must arrive before its memory is reserved. A declared size alone reserves nothing.
pub const PROBE_BYTES: usize = 512;

#[derive(Debug, Clone, Copy)]
pub struct Timeouts {
    /// `connections.max.idle.ms`
    pub idle: Duration,
    /// Unauthenticated connections close after this time.
    pub auth: Duration,
    /// Minimum rate at which a frame must arrive.
    pub frame: MinRate,
    /// Minimum rate while other requests wait for the frame's memory.
    pub frame_contended: MinRate,
    /// A connection closes if the peer reads no response byte for this long.
    pub write_stall: Duration,
    /// How long a closing connection may flush its responses.
    pub drain: Duration,
    /// Interval of timeout checks during a partial read or a blocked write.
    pub tick: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            idle: Duration::from_secs(600),
            auth: Duration::from_secs(30),
            frame: MinRate { bytes_per_second: 4 * KIB as u32, grace: Duration::from_secs(30) },
            frame_contended: MinRate { bytes_per_second: 64 * KIB as u32, grace: Duration::from_secs(3) },
            write_stall: Duration::from_secs(60),
            drain: Duration::from_millis(1500),
            tick: Duration::from_secs(1),
        }
    }
}

/// Settings of the network layer.
#[derive(Debug, Clone)]
pub struct NetOptions {
    /// Maximum frame size (`socket.request.max.bytes`).
    pub max_request_bytes: usize,
    /// Maximum frame size before authentication (`sasl.server.max.receive.size`).
    pub max_unauthenticated_bytes: usize,
    /// Initial SASL settings, by listener name.
    pub sasl_listeners: BTreeMap<String, Arc<SaslConfig>>,
    /// Initial broker-wide connection limits.
    pub limits: ConnLimits,
    /// Initial additional limits, by listener name.
    pub listener_limits: BTreeMap<String, ConnLimits>,
    /// The inter-broker listener, if clients use others. It has reserved slots, so that clients cannot lock brokers
    /// out.
    pub inter_broker_listener: Option<String>,
    pub timeouts: Timeouts,
    /// `socket.send.buffer.bytes`; `None` keeps the OS default.
    pub send_buffer: Option<usize>,
    /// `socket.receive.buffer.bytes`; `None` keeps the OS default.
    pub receive_buffer: Option<usize>,
    /// `socket.listen.backlog.size`
    pub backlog: u32,
    /// Memory for requests above 16 KiB, in bytes (`queued.max.request.bytes`).
    pub request_memory: usize,
}

impl Default for NetOptions {
    fn default() -> Self {
        Self {
            max_request_bytes: 100 * KIB * KIB,
            max_unauthenticated_bytes: 512 * KIB,
            sasl_listeners: BTreeMap::new(),
            limits: ConnLimits::default(),
            listener_limits: BTreeMap::new(),
            inter_broker_listener: None,
            timeouts: Timeouts::default(),
            send_buffer: None,
            receive_buffer: None,
            backlog: 1024,
            request_memory: 64 * KIB * KIB,
        }
    }
}
