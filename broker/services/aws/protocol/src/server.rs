//! Serves an endpoint on a port.

use std::sync::Arc;

use futures::future::BoxFuture;
use millrace_http::{AddressLimit, Handler, Options, TlsSource, response_body};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::endpoint::Endpoint;

const MAX_CONNECTIONS: usize = 4096;
/// Unless the operator sets another limit.
pub const MAX_CONNECTIONS_PER_ADDRESS: usize = 1024;

/// Serves until `stop` is cancelled, and then completes the requests in flight.
pub fn serve(
    listener: TcpListener,
    endpoint: Arc<Endpoint>,
    tls: Option<TlsSource>,
    max_per_address: AddressLimit,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    let handler: Handler = Arc::new(move |request, peer| {
        let endpoint = endpoint.clone();
        Box::pin(async move { endpoint.handle(request, peer).await.map(response_body) })
    });

    let options = Options { tls, http2: true, max_connections: MAX_CONNECTIONS, max_per_address };
    millrace_http::serve(listener, handler, options, stop)
}
