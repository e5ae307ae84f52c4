//! The paths and signatures of earlier releases.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use millrace_frontend::quotas::ClientQuotas;
use millrace_http::Pace;
use millrace_security::Principal;
use millrace_security::quota::Quotas;

use crate::error::Error;

pub mod cluster {
    pub use millrace_frontend::{Node, cluster::*};
}

#[derive(Clone)]
pub struct QuotaSource {
    pub quotas: Arc<Quotas>,
    pub now_ms: fn() -> i64,
}

impl From<QuotaSource> for ClientQuotas {
    fn from(source: QuotaSource) -> ClientQuotas {
        ClientQuotas { quotas: source.quotas, now_ms: source.now_ms }
    }
}

impl QuotaSource {
    pub fn admit_request(&self, principal: &Principal, bytes: usize) -> Result<(), Error> {
        let admitted = ClientQuotas::from(self.clone()).admit_request(principal, bytes);
        admitted.map_err(|exceeded| Error::throttled("", exceeded.to_string()))
    }

    pub fn charge_response(&self, principal: &Principal, bytes: usize) {
        ClientQuotas::from(self.clone()).charge_response(principal, bytes);
    }

    pub fn throttle_media(
        self,
        principal: &Principal,
        pace: Pace,
        media: BoxStream<'static, Result<Bytes, Error>>,
    ) -> Result<BoxStream<'static, Result<Bytes, Error>>, Error> {
        crate::quotas::throttle_media(self.into(), principal, pace, media)
    }
}

pub(crate) mod in_tags {
    pub use millrace_aws_model::kinesis::Tag;
}
