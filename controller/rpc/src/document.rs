//! Converts documents and their changes to and from protobuf.

use millrace_metadata::command::{DocumentChange, Layout};
use millrace_metadata::document::{Document, OpenShard};

use crate::convert::{Convert, message};
use crate::{DecodeError, pb};

message!(Document { key, version, value, topic, shards } <=> Document);
message!(DocumentChange { key, expected, version, value, create_topic, layout } <=> DocumentChange);
message!(Layout { partitions, shards, fenced } <=> Layout);
message!(OpenShard { id, first_offset } <=> OpenShard);
