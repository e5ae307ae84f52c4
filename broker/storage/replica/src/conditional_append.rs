//! Appends a batch only if its writer has read the whole log. Several writers can so share one partition without a
//! lock: of those that decide on the same log, one succeeds.

use bytes::BytesMut;
use millrace_records::BatchView;
use millrace_records::batch::{expected_end, set_offset_and_epoch};

use crate::error::AppendError;
use crate::partition::{AppendCx, Partition};
use crate::purgatory::Accepted;

impl Partition {
    /// Appends a batch on which its writer has called [`millrace_records::batch::set_condition`]. It fails unless the
    /// leader epoch and the log end offset are those of the condition.
    pub fn append_conditionally(&self, mut records: BytesMut, cx: AppendCx) -> Result<Accepted, AppendError> {
        let end = expected_end(&records).unwrap_or(-1);
        let leader_epoch = BatchView::new(&records).map_or(-1, |batch| batch.leader_epoch());
        set_offset_and_epoch(&mut records, 0, leader_epoch);

        let cx = AppendCx { leader_epoch: Some(leader_epoch), ..cx };
        self.append_as_leader(self.check(records, cx)?.at(end), cx)
    }
}
