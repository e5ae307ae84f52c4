//! Converts the reports about replica logs to and from protobuf.

use millrace_metadata::replica_logs::{
    Candidate, CleanerProgress, LogComparison, LogPosition, LogReport, LogStatus, LogSummary, ReplicaLogs,
};

use crate::convert::{Convert, message, oneof, required};
use crate::pb::log_report::Status;
use crate::{DecodeError, pb};

message!(LogPosition { epoch, end } <=> LogPosition);
required!(LogPosition, LogPosition, "log position");
message!(LogSummary { start, epochs, last, committed } <=> LogSummary);
required!(LogSummary, LogSummary, "log summary");
message!(Candidate { node, broker_epoch, log, has_waited } <=> LogCandidate);
message!(LogComparison { since_epoch, candidates, elected, is_provisional } <=> LogComparison);
message!(CleanerProgress { node, clean_end, is_waiting } <=> CleanerProgress);
message!(ReplicaLogs { comparison, cleaners, expiry_offset, trims } <=> ReplicaLogs);
required!(ReplicaLogs, ReplicaLogs, "replica logs");

message!(LogReport { topic, partition, leader_epoch, status } <=> LogReport);
oneof! {
    LogStatus <=> Status, "log status";
    End { log, has_waited } <=> End(pb::LogEndReport { log, has_waited }),
    Appended <=> Appended(pb::LogAppendReport {}),
    Trimmed { start } <=> Trimmed(pb::LogTrimReport { start }),
    Cleaned { clean_end, is_waiting } <=> Cleaned(pb::CleanerReport { clean_end, is_waiting }),
    LocalStart { partition_epoch, offset, retained_offset }
        <=> LocalStart(pb::LocalStartReport { partition_epoch, offset, retained_offset }),
}
