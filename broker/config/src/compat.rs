//! The paths and signatures of earlier releases.

pub use crate::{
    JwksLocation as KeyPlace, JwksServer as KeyServer, JwksSource as KeySource, utf8_variables as readable,
};

pub(crate) mod in_alter {
    pub use crate::alter::{
        OpRequest as RequestedOp, ResourceRequest as Requested, check_broker_id as check_this_node,
        duplicate_resources as repeated,
    };
}

pub(crate) mod in_describe {
    pub use crate::describe::ConfigSource as Origin;
}

pub(crate) mod in_flush {
    pub use crate::flush::{BROKER_KEYS as OF_BROKER, topics_with_ignored_settings as overruled};
}

pub(crate) mod in_listeners {
    pub use crate::listeners::{LISTENER_KEYS as OF_LISTENERS, is_loopback as is_this_machine};
}

pub(crate) mod in_topic_configs {
    pub use crate::describe::ConfigSource as Origin;
}
