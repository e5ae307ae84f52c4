//! Public paths of the 0.1 API whose items are now in other crates.

pub use millrace_api::{
    acl_bindings as acls, authorization as access, broker_endpoints as nodes, config_changes, delayed_fetch as reads,
    delegation_tokens as delegation, topic_metadata as topics,
};
pub use millrace_config::topic_configs as topic_settings;
pub use millrace_core::{
    Broker, auto_create_topics as auto_create, broker, broker as answers, broker as assurance, clock,
    fetch_sessions as sessions, throttle,
};
pub use millrace_net as net;

pub mod api {
    pub use millrace_api::{Answer, Cx, dispatch, error_codes as codes, handlers::*, table, table::api_versions};
}

pub mod config {
    pub use millrace_config::{alter as change, describe as view, *};
}

pub mod glue {
    pub use millrace_core::coordinator::{OffsetsPartitions, offsets_topic as groups};
    pub use millrace_core::{directory_assignments::Directories, producer_id_blocks::ProducerIdBlocks};

    pub mod replication {
        pub use millrace_core::{metrics::Meters, replication::*, suspect_leaders::Suspects};
    }
}

pub mod login {
    pub use {millrace_api::authentication::*, millrace_core::metrics::Logins};
}

pub mod tls {
    pub use {millrace_core::security::controller_tls::NodeCertificates, millrace_net::tls::*};
}
