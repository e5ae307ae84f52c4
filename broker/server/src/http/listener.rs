//! Serves a router on `http.listeners`. Its clients are unauthenticated, so connections are limited to protect the
//! resources of Kafka clients.

use std::sync::Arc;

use axum::Router;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use millrace_http::{Handler, Options, TlsSource, response_body};
use millrace_net::tls::ListenerTls;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

const MAX_CONNECTIONS: usize = 64;
/// One client must not lock out health checks.
const MAX_CONNECTIONS_PER_ADDRESS: usize = 16;

/// Follows certificate rotations.
pub fn tls_source(tls: Arc<ListenerTls>) -> TlsSource {
    Arc::new(move || tls.context().server().clone())
}

/// Runs until it is dropped. Each request has its [`millrace_http::Peer`] as an extension.
pub async fn serve(listener: TcpListener, router: Router, tls: Option<Arc<ListenerTls>>) {
    let service = TowerToHyperService::new(router);
    let handler: Handler = Arc::new(move |mut request, peer| {
        request.extensions_mut().insert(peer);
        let response = service.call(request);
        Box::pin(async {
            let Ok(response) = response.await;
            response.map(response_body)
        })
    });

    let options = Options {
        tls: tls.map(tls_source),
        http2: false,
        max_connections: MAX_CONNECTIONS,
        max_per_address: Arc::new(|_| MAX_CONNECTIONS_PER_ADDRESS),
    };
    millrace_http::serve(listener, handler, options, CancellationToken::new()).await;
}
