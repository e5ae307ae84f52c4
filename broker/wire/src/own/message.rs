//! The messages. Times are in ms since 1970, and 0 for what has not happened.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use bytes::{Bytes, BytesMut};

use super::FIRST_KEY;
use super::value::{Value, field, skip_tagged};
use crate::kp::protocol::buf::{ByteBuf, ByteBufMut};
use crate::kp::protocol::{Decodable, Encodable, HeaderVersion, Message, Request, VersionRange};
use crate::schema::{Field, Kind};
use crate::write::put_uvarint;

macro_rules! structure {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $field:ident: $type:ty,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Default, PartialEq, Eq)]
        pub struct $name {
            $($(#[$about])* pub $field: $type,)*
        }

        impl $name {
            pub(crate) const FIELDS: &'static [Field] = &[$(field(<$type as Value>::KIND)),*];
        }

        impl Value for $name {
            const KIND: Kind = Kind::Group(Self::FIELDS);
            const ARRAY: Kind = Kind::Array(Self::FIELDS);

            fn put<B: ByteBufMut>(&self, buf: &mut B) {
                $(self.$field.put(buf);)*
                put_uvarint(buf, 0);
            }

            fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
                let message = Self { $($field: Value::get(buf)?,)* };
                skip_tagged(buf)?;
                Ok(message)
            }
        }
    };
}

macro_rules! message {
    ($name:ident, $header:literal) => {
        impl Message for $name {
            const VERSIONS: VersionRange = VersionRange { min: 0, max: 0 };
            const DEPRECATED_VERSIONS: Option<VersionRange> = None;
        }

        impl HeaderVersion for $name {
            fn header_version(_version: i16) -> i16 {
                $header
            }
        }

        impl Encodable for $name {
            fn encode<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<()> {
                ensure!(version == 0, "there is no version {version} of this message");
                self.put(buf);
                Ok(())
            }

            fn compute_size(&self, version: i16) -> Result<usize> {
                let mut bytes = BytesMut::new();
                self.encode(&mut bytes, version)?;
                Ok(bytes.len())
            }
        }

        impl Decodable for $name {
            fn decode<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self> {
                ensure!(version == 0, "there is no version {version} of this message");
                Self::get(buf)
            }
        }
    };
}

macro_rules! apis {
    ($($request:ident => $response:ident, $key:expr;)*) => {
        $(message!($request, 2);
        message!($response, 1);

        impl Request for $request {
            const KEY: i16 = $key;
            type Response = $response;
        })*
    };
}

apis! {
    DescribeConfigurationsRequest => DescribeConfigurationsResponse, FIRST_KEY;
    AlterConfigurationsRequest => AlterConfigurationsResponse, FIRST_KEY + 1;
    DescribeOperationsRequest => DescribeOperationsResponse, FIRST_KEY + 2;
    AlterOperationsRequest => AlterOperationsResponse, FIRST_KEY + 3;
    BackupRequest => BackupResponse, FIRST_KEY + 4;
}

structure! {
    /// How a group's last rebalance began: a tagged field of a group in Kafka's DescribeGroups, which has no place for it.
    GroupRebalance {
        /// When it began.
        at_ms: i64,
        /// Who or what caused it, in words.
        reason: String,
    }
}

structure! {
    /// What a broker's clock says: a tagged field of Kafka's DescribeLogDirs, which only the broker itself answers.
    BrokerClock {
        /// Milliseconds since 1970.
        now_ms: i64,
    }
}

structure! {
    /// What is known of a value besides: a tagged field of a synonym in Kafka's DescribeConfigs.
    SettingOrigin {
        /// The file with its line, the environment variable, or the configuration that sets it; null for what is set at run time.
        place: Option<String>,
        /// The value, if Kafka does not tell it as only its authorizer knows the setting.
        value: Option<String>,
    }
}

structure! {
    /// A fault that a broker reports about itself.
    BrokerFault {
        /// False for a warning.
        is_problem: bool,
        /// What is wrong.
        what: String,
        /// What the operator can do.
        remedy: String,
    }
}

structure! {
    /// A tagged field of Kafka's DescribeLogDirs.
    BrokerFaults {
        /// Problems first.
        faults: Vec<BrokerFault>,
    }
}

/// Far from the tags that Kafka assigns.
const TAG: i32 = FIRST_KEY as i32;

/// Something that stands in a message of Kafka's, as a tagged field that other clients pass over.
pub trait Tagged: Sized {
    /// The field, for a message that has no other unknown to Kafka.
    fn tagged(&self) -> BTreeMap<i32, Bytes>;

    /// Finds the field. `None` if it is missing or nobody can read it.
    fn among(tagged: &BTreeMap<i32, Bytes>) -> Option<Self>;
}

macro_rules! tagged {
    ($($name:ident: $tag:expr;)*) => {
        $(impl Tagged for $name {
            fn tagged(&self) -> BTreeMap<i32, Bytes> {
                let mut bytes = BytesMut::new();
                self.put(&mut bytes);
                BTreeMap::from([($tag, bytes.freeze())])
            }

            fn among(tagged: &BTreeMap<i32, Bytes>) -> Option<Self> {
                Self::get(&mut tagged.get(&$tag)?.clone()).ok()
            }
        })*
    };
}

tagged! {
    GroupRebalance: TAG;
    BrokerClock: TAG;
    BrokerFaults: TAG + 1;
    SettingOrigin: TAG;
}

structure! {
    /// Asks for configurations.
    DescribeConfigurationsRequest {
        /// The one that is wanted, with the properties of its revisions; null for all, without.
        name: Option<String>,
    }
}

structure! {
    /// A revision of a configuration.
    ConfigurationRevision {
        /// From 1 on.
        number: i32,
        /// When it was made.
        created_ms: i64,
        /// What its maker says of it.
        description: String,
        /// In the format of `server.properties`; null if they were not asked for.
        properties: Option<String>,
    }
}

structure! {
    /// A configuration.
    Configuration {
        /// Its name.
        name: String,
        /// By ascending number.
        revisions: Vec<ConfigurationRevision>,
    }
}

structure! {
    /// What a broker runs. Revisions are written `name:number`.
    BrokerRevision {
        /// The broker's id.
        broker: i32,
        /// What it shall run; null for none.
        wanted: Option<String>,
        /// What it runs; null for none.
        runs: Option<String>,
        /// What it did not start with; null for nothing.
        refused: Option<String>,
        /// Why it did not.
        reason: Option<String>,
    }
}

structure! {
    /// The answer to [`DescribeConfigurationsRequest`].
    DescribeConfigurationsResponse {
        /// How long the connection is not read.
        throttle_time_ms: i32,
        /// Kafka's number of the error, or 0.
        error_code: i16,
        /// What is wrong.
        error_message: Option<String>,
        /// The revision in force.
        in_force: Option<String>,
        /// The one that was in force before.
        before: Option<String>,
        /// By name.
        configurations: Vec<Configuration>,
        /// By id.
        brokers: Vec<BrokerRevision>,
    }
}

structure! {
    /// Makes, revises or deletes a configuration.
    AlterConfigurationsRequest {
        /// See [`configuration_action`].
        action: i8,
        /// The configuration.
        name: String,
        /// Of the new revision.
        description: String,
        /// Of the new revision, in the format of `server.properties`.
        properties: String,
        /// Only says whether it could be done.
        validate_only: bool,
    }
}

/// Numbers of what [`AlterConfigurationsRequest`] does.
pub mod configuration_action {
    /// A new configuration with its first revision.
    pub const CREATE: i8 = 0;
    /// The next revision.
    pub const REVISE: i8 = 1;
    /// The configuration and its revisions go.
    pub const DELETE: i8 = 2;
}

structure! {
    /// The answer to [`AlterConfigurationsRequest`].
    AlterConfigurationsResponse {
        /// How long the connection is not read.
        throttle_time_ms: i32,
        /// Kafka's number of the error, or 0.
        error_code: i16,
        /// What is wrong.
        error_message: Option<String>,
        /// Number of the new revision; 0 if there is none.
        revision: i32,
    }
}

structure! {
    /// Asks for operations.
    DescribeOperationsRequest {
        /// The one that is wanted; 0 for all.
        id: i64,
    }
}

structure! {
    /// Where a broker is in an operation.
    OperationStep {
        /// The broker's id.
        broker: i32,
        /// In words.
        state: String,
        /// Since when.
        since_ms: i64,
    }
}

structure! {
    /// A change of the cluster that takes long.
    OperationDescription {
        /// From 1 on.
        id: i64,
        /// What it does: apply, drain or rebalance.
        kind: String,
        /// What it does it to: a revision, a broker or a number of partitions; null for no configuration.
        target: Option<String>,
        /// planned, running, paused, cancelling, rolling back, done, cancelled or failed.
        state: String,
        /// How far it is, 0 to 100.
        percent: i8,
        /// Why it takes no step at the moment; null if it does.
        waits_for: Option<String>,
        /// Why it failed.
        reason: Option<String>,
        /// Who asked for it.
        requester: String,
        /// When it was asked for.
        created_ms: i64,
        /// When it took its first step.
        begun_ms: i64,
        /// When it was over.
        ended_ms: i64,
        /// Of those that go from broker to broker.
        steps: Vec<OperationStep>,
        /// Partitions that are not where the operation puts them yet, with the brokers that will have them; −1 for one that is
        /// not chosen. Told if the operation was asked for by its id, and not for what moves within a broker.
        left: Vec<PartitionPlacement>,
    }
}

structure! {
    /// The answer to [`DescribeOperationsRequest`].
    DescribeOperationsResponse {
        /// How long the connection is not read.
        throttle_time_ms: i32,
        /// Kafka's number of the error, or 0.
        error_code: i16,
        /// What is wrong.
        error_message: Option<String>,
        /// By ascending id.
        operations: Vec<OperationDescription>,
        /// Brokers to which no new replicas come.
        drained: Vec<i32>,
    }
}

structure! {
    /// The replicas that a partition gets.
    PartitionPlacement {
        /// The topic's name.
        topic: String,
        /// Its partition.
        partition: i32,
        /// The brokers; the first one is to lead.
        replicas: Vec<i32>,
    }
}

structure! {
    /// Asks for an operation, or changes one.
    AlterOperationsRequest {
        /// See [`operation_action`].
        action: i8,
        /// The configuration that is applied; empty for other actions.
        configuration: String,
        /// The revision, broker or operation.
        number: i64,
        /// A data directory that is drained; only its own broker knows it. Null for the whole broker.
        directory: Option<String>,
        /// A new operation is only planned, and begins when somebody resumes it.
        paused: bool,
        /// Only says whether it could be done.
        validate_only: bool,
        /// Of a rebalance.
        plan: Vec<PartitionPlacement>,
        /// Partitions that a rebalance copies at the same time.
        at_once: i32,
        /// What a rebalance or a drain copies at most from and to each broker; 0 for no limit.
        bytes_per_second: i64,
    }
}

/// Numbers of what [`AlterOperationsRequest`] does.
pub mod operation_action {
    /// Applies a revision of a configuration.
    pub const APPLY: i8 = 0;
    /// Applies the revision that was in force before.
    pub const ROLL_BACK: i8 = 1;
    /// Moves everything off a broker, or out of one of its directories.
    pub const DRAIN: i8 = 2;
    /// Lets replicas come there again.
    pub const UNDRAIN: i8 = 3;
    /// Lets no further step of an operation begin.
    pub const PAUSE: i8 = 4;
    /// Lets it go on.
    pub const RESUME: i8 = 5;
    /// Ends it; what it changed is changed back.
    pub const CANCEL: i8 = 6;
    /// Gives partitions other replicas.
    pub const REBALANCE: i8 = 7;
}

structure! {
    /// The answer to [`AlterOperationsRequest`].
    AlterOperationsResponse {
        /// How long the connection is not read.
        throttle_time_ms: i32,
        /// Kafka's number of the error, or 0.
        error_code: i16,
        /// What is wrong.
        error_message: Option<String>,
        /// The operation; 0 if none was needed.
        id: i64,
    }
}

/// Values of [`BackupRequest::action`].
pub mod backup_action {
    /// Takes a snapshot of every data directory, and lists its files.
    pub const BEGIN: i8 = 0;
    /// Adds the cluster's current metadata to the snapshot, and lists that file.
    pub const ADD_METADATA: i8 = 1;
    /// Returns a part of a file.
    pub const READ: i8 = 2;
    /// Releases the snapshot.
    pub const END: i8 = 3;
}

structure! {
    /// One step of copying a broker's data.
    BackupRequest {
        /// One of [`backup_action`].
        action: i8,
        /// From the response to `BEGIN`.
        snapshot: i64,
        /// For `READ`: a listed file.
        file: String,
        /// For `READ`: the first byte.
        position: i64,
    }
}

structure! {
    /// A file of a snapshot.
    BackupFile {
        /// `N/PATH` for a file of the Nth data directory, from 0.
        name: String,
        /// In bytes.
        size: i64,
    }
}

structure! {
    /// The response to [`BackupRequest`].
    BackupResponse {
        /// How long the connection is not read.
        throttle_time_ms: i32,
        /// Kafka's error code, or 0.
        error_code: i16,
        /// What is wrong.
        error_message: Option<String>,
        /// Identifies the snapshot.
        snapshot: i64,
        /// The files that this step added.
        files: Vec<BackupFile>,
        /// For `READ`: at most 1 MiB, and empty at the end of the file.
        data: Bytes,
    }
}
