//! Streaming SQL on Apache Flink: sessions for `millrace sql`, and applications behind the Analytics v2 API.

mod api;
mod application;
mod cleanup;
mod flink_pods;
mod reconcile;
pub mod reference;
mod run;
mod runner;
mod s3_plugin;
mod session;
mod spec;
pub mod sql_jars;

pub use api::API;
pub use reconcile::Applications;
pub(crate) use reconcile::fill_cache;
pub use runner::{DECODER_ARGUMENT, Failure, Job, Mode, Registry, Release, Runner};
pub use session::{Columns, Event, Session};

#[cfg(test)]
mod tests {
    use crate::record_file::tests::assert_compatible;

    #[test]
    fn records_open_across_releases() {
        assert_compatible::<super::application::Application>("applications");
    }
}
