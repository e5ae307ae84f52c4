//! Converts links and their commands to and from protobuf.

use millrace_metadata::acl::Acl;
use millrace_metadata::command::NewTopic;
use millrace_metadata::link::{
    CopyRef, CopyState, Link, LinkCommand, LinkSpec, LinkState, StoredCredentials, TopicCopy,
};
use millrace_metadata::quota::ClientQuota;

use crate::convert::{Convert, enumeration, message, oneof, required};
use crate::pb::link_command::Action;
use crate::{DecodeError, pb};

message!(Link { name, id, version, source_cluster_id, created_ms, state, spec, acls, quotas, deleted_topics } <=> Link);
enumeration!(LinkState { Active, Paused, Promoted }, "link state");
message!(LinkSpec { bootstrap_servers, credentials, settings, followed_configs } <=> LinkSpec);
required!(LinkSpec, LinkSpec, "link settings");
message!(StoredCredentials { master_key_id, text } <=> StoredCredentials);
required!(StoredCredentials, StoredCredentials, "link credentials");
message!((key: String, value: String) <=> LinkSetting);
message!(TopicCopy {
    link, source_id, state, version, since_ms, reason, caught_up_ms, tombstone_retention_ms, promoted_ends
} <=> TopicCopy);
enumeration!(CopyState { Copying, Failed, Promoting, Forcing, Promoted }, "copy state");

message!(CopyRef { topic, version } <=> CopyRef);
required!(CopyRef, CopyRef, "copy");
required!(NewTopic, NewTopic, "topic");
message!((copy: CopyRef, ends: Vec<i64>) <=> PromotedCopy);
message!((acls: Vec<Acl>) <=> SourceAcls);
message!((quotas: Vec<ClientQuota>) <=> SourceQuotas);

oneof! {
    LinkCommand <=> Action, "link command";
    Create { name, source_cluster_id, spec } <=> Create(pb::CreateLink { name, source_cluster_id, spec }),
    Alter { version, spec } <=> Alter(pb::AlterLink { version, spec }),
    Pause <=> Pause(pb::PauseLink {}),
    Resume <=> Resume(pb::ResumeLink {}),
    Delete { with_copies } <=> Delete(with_copies),
    AddCopy { version, topic, source_id, tombstone_retention_ms }
        <=> AddCopy(pb::AddCopy { version, topic, source_id, tombstone_retention_ms }),
    UpdateCopy { copy, partitions, configs, tombstone_retention_ms }
        <=> UpdateCopy(pb::UpdateCopy { copy, partitions, configs, tombstone_retention_ms }),
    CaughtUp { copies, at_ms } <=> CaughtUp(pb::CopiesCaughtUp { copies, at_ms }),
    Fail { copy, reason } <=> Fail(pb::FailCopy { copy, reason }),
    Promote { topics, is_forced } <=> Promote(pb::PromoteCopies { topics, is_forced }),
    CancelPromotion { copies, reason } <=> CancelPromotion(pb::CancelPromotion { copies, reason }),
    FinishPromotion { copies } <=> FinishPromotion(pb::FinishPromotion { copies }),
    DeleteCopy { copy } <=> DeleteCopy(pb::DeleteCopy { copy }),
    SetAccess { version, acls, quotas } <=> SetAccess(pb::SetLinkAccess { version, acls, quotas }),
}
