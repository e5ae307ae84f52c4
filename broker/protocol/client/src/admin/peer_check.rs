//! Asks a broker which nodes it reaches.

use millrace_wire::extensions::{PeerCheck, PeerReport, Tagged};
use millrace_wire::messages::DescribeClusterRequest;

use crate::connection::Connection;
use crate::error::Error;

impl Connection {
    /// `None` from Kafka, from release 0.3.0 and earlier, and without Describe or ClusterAction on the cluster.
    pub async fn check_peers(&self, check: &PeerCheck) -> Result<Option<PeerReport>, Error> {
        let request = DescribeClusterRequest::default().with_unknown_tagged_fields(check.tagged());
        Ok(PeerReport::among(&self.send(&request).await?.unknown_tagged_fields))
    }
}
