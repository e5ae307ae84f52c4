//! The paths and signatures of earlier releases.

use std::time::Duration;

use crate::client::{Client, ClientError, Transport};
use crate::header::{RequestHeader, request_header_version};
use crate::kp::protocol::Request;
pub use crate::{extensions as own, follower_fetch as follow, sasl as login, validate as guard};

#[doc(hidden)]
impl Client {
    /// Sends a request in the highest version that both sides support.
    pub async fn negotiate<R: Request>(&mut self, request: &R) -> Result<(R::Response, i16), ClientError> {
        let version = self.version_of::<R>().await?;
        Ok((self.call(version, request).await?, version))
    }

    /// The underlying stream, for SASL authentication. Use it only between requests.
    pub fn stream_mut(&mut self) -> &mut (dyn Transport + 'static) {
        &mut *self.stream
    }

    /// Whether a response is outstanding, as after a cancelled call. The next request would read the wrong response, so
    /// the connection must be discarded.
    pub fn is_abandoned(&self) -> bool {
        self.in_flight > 0
    }

    /// Sets the timeout for each write and each response.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }
}

#[doc(hidden)]
impl RequestHeader {
    /// Whether the body uses compact lengths and tagged fields.
    pub fn is_flexible(&self) -> bool {
        request_header_version(self.api_key, self.api_version) == Some(2)
    }
}

pub(crate) mod in_client {
    pub use crate::client::Transport as Line;
}

pub(crate) mod in_follower_fetch {
    pub use crate::follower_fetch::{FollowerFetchRequest as FollowerFetch, FollowerFetchResponse as FollowerFetched};
}

pub(crate) mod in_sasl {
    pub use crate::sasl::{
        AuthenticateResponse as Authenticated, HandshakeResponse as Shaken, decode_authenticate as authenticated,
        decode_handshake as shaken,
    };
}
