//! Converts the heads of tiered partitions and the claim of the bucket to and from protobuf.

use millrace_metadata::local_starts::{LocalStart, LocalStarts};
use millrace_metadata::tiering::{
    BucketClaim, BucketLease, Damage, DamageUpdate, Generation, HeadUpdate, Location, ObjectId, RemoteCleaning,
    RemoteHead, RestorePoint, TieringCommand,
};

use crate::convert::{Convert, message, oneof, required};
use crate::pb::tiering_command::Action;
use crate::{DecodeError, pb};

message!(Generation { incarnation, number } <=> Generation);
required!(Generation, Generation, "generation");
message!(ObjectId { generation, writer, counter } <=> ObjectId);
required!(ObjectId, ObjectId, "object");
message!(Location { object, offset, len, checksum } <=> ObjectRange);
message!(BucketClaim { generation, token, opened_ms, is_rolled_back } <=> BucketClaim);
message!(BucketLease { sequence, token, holder, last_broker_epoch } <=> BucketLease);
message!(Damage { start, end } <=> Damage);
message!(DamageUpdate { topic, partition, expected, damage } <=> DamageUpdate);
message!(LocalStart { node, partition_epoch, offset, retained_offset } <=> LocalStart);
message!(LocalStarts { replicas, final_start } <=> LocalStarts);
required!(LocalStarts, LocalStarts, "local starts");
message!(RemoteCleaning { clean_end, cleaned_ms, next_horizon_ms, expiry_offset } <=> RemoteCleaning);
required!(RemoteCleaning, RemoteCleaning, "cleaning state");
message!(RestorePoint { root, end } <=> RestorePoint);
message!(RemoteHead {
    version, start, end, last_epoch, created_end, root, root_start, bytes, max_timestamp, newest_ms, refreshed_ms,
    cleaning, restore
} <=> RemoteHead);
message!(HeadUpdate { topic, partition, leader_epoch, expected, head, generation } <=> HeadUpdate);

oneof! {
    TieringCommand <=> Action, "tiering command";
    Begin <=> Begin(pb::BeginTiering {}),
    Reclaim { incarnation } <=> Reclaim(incarnation),
    OpenGeneration { generation } <=> OpenGeneration(generation),
    Commit { updates } <=> Commit(pb::HeadUpdates { updates }),
    Renew { token } <=> Renew(token),
    Release { token } <=> Release(token),
    SetDamage { updates } <=> SetDamage(pb::DamageUpdates { updates }),
}
