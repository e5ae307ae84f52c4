//! Serves the API table on the controller listener (KIP-919).

use std::sync::Arc;

use bytes::BytesMut;
use millrace_core::node::ControllerState;
use millrace_net::{Conn, Dispatched, FrameRule, ResponseMemory, Service};

use crate::dispatch::{dispatch, frame_rule};
use crate::table;

/// Unsent responses above which connections stop reading requests, in bytes.
const RESPONSE_MEMORY_BYTES: usize = 16 << 20;

/// Exposes the rows whose handlers need no broker.
#[derive(Debug)]
pub struct ControllerDispatcher {
    state: Arc<ControllerState>,
    response_memory: ResponseMemory,
}

impl ControllerDispatcher {
    pub fn new(state: ControllerState) -> ControllerDispatcher {
        ControllerDispatcher { state: Arc::new(state), response_memory: ResponseMemory::new(RESPONSE_MEMORY_BYTES) }
    }
}

impl Service for ControllerDispatcher {
    fn answer_memory(&self) -> &ResponseMemory {
        &self.response_memory
    }

    fn frame_rule(&self, api_key: i16) -> FrameRule {
        frame_rule(table::row(api_key).filter(|row| row.on_controller))
    }

    fn dispatch(self: &Arc<Self>, conn: &Arc<Conn>, frame: BytesMut) -> Dispatched {
        self.state.catch_up();
        dispatch(&self.state, conn, frame)
    }
}
