//! The paths and signatures of earlier releases.

pub(crate) mod in_client {
    pub use millrace_aws_client::encode;
}
