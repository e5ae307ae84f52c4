//! Allocates blocks of producer ids (`ProducerIdControlManager`).

use millrace_metadata::command::ProducerIdBlock;
use millrace_metadata::limits::PRODUCER_ID_BLOCK;
use millrace_metadata::link::PRODUCER_ID_SHIFT;
use millrace_metadata::{ApiError, ErrorCode, NodeId, Record};

use crate::Draft;
use crate::rollback::lowest_producer_id;

pub(crate) fn allocate(
    draft: &mut Draft,
    broker: NodeId,
    broker_epoch: i64,
    wall_ms: i64,
) -> Result<ProducerIdBlock, ApiError> {
    draft.broker_at(broker, broker_epoch)?;
    let first = draft.image().next_producer_id.max(lowest_producer_id(&draft.image().cluster_id, wall_ms));
    let next = first
        .checked_add(PRODUCER_ID_BLOCK)
        .filter(|next| *next <= PRODUCER_ID_SHIFT)
        .ok_or_else(|| ApiError::new(ErrorCode::UnknownServerError, "The producer id space is exhausted."))?;
    draft.push(Record::ProducerIds { broker, broker_epoch, next });
    Ok(ProducerIdBlock { first, len: PRODUCER_ID_BLOCK })
}
