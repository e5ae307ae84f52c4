//! What a page handler receives.

use std::sync::Arc;

use millrace_client::Client;
use millrace_http::{Holder, Workers};

use crate::host::Host;
use crate::params::Params;
use crate::sessions::Session;

pub struct Cx<'a> {
    /// Authenticated as the user.
    pub client: Client,
    /// Whom memory is charged to.
    pub holder: Holder,
    /// The query of a GET, or the form of a POST.
    pub params: &'a Params,
    pub session: Arc<Session>,
    pub host: &'a dyn Host,
    /// One permit for each request that reads records.
    pub scans: &'a Workers,
}
