//! `/debug/pprof`: takes a CPU profile.

use std::time::Duration;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;

use super::HttpState;
use crate::profile::{Profile, Sampler};

/// The duration unless `?seconds=…` gives one.
const DEFAULT_SECONDS: u64 = 10;
const MAX_SECONDS: u64 = 60;

/// `go tool pprof http://host:port` requests these paths.
pub fn routes() -> Router<HttpState> {
    let flame_graph = |uri| capture(uri, "image/svg+xml", |profile| Ok(profile.flame_graph().into_bytes()));
    let file = |uri| capture(uri, "application/octet-stream", Profile::pprof);
    Router::new().route("/debug/pprof", get(flame_graph)).route("/debug/pprof/profile", get(file))
}

async fn capture(uri: Uri, kind: &'static str, render: fn(&Profile) -> rpprof::Result<Vec<u8>>) -> Response {
    let Some(duration) = seconds(uri.query().unwrap_or_default()) else {
        return (StatusCode::BAD_REQUEST, format!("seconds must be a number from 1 to {MAX_SECONDS}\n"))
            .into_response();
    };

    let sampler = match Sampler::start() {
        Ok(sampler) => sampler,
        Err(error) => return (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")).into_response(),
    };

    // A client that disconnects drops this future, which stops the sampler.
    tokio::time::sleep(duration).await;
    let page = tokio::task::spawn_blocking(move || render(&sampler.finish()?)).await;
    match page.unwrap_or_else(|error| Err(std::io::Error::other(error).into())) {
        Ok(page) => ([(CONTENT_TYPE, kind)], page).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response(),
    }
}

fn seconds(query: &str) -> Option<Duration> {
    let set = query.split('&').find_map(|item| item.strip_prefix("seconds="));
    let seconds = set.map_or(Some(DEFAULT_SECONDS), |text| text.parse().ok())?;
    (1..=MAX_SECONDS).contains(&seconds).then(|| Duration::from_secs(seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_duration_is_limited_to_a_minute() {
        let s = |query: &str| seconds(query).map(|duration| duration.as_secs());
        assert_eq!((s(""), s("seconds=60"), s("debug=1&seconds=3")), (Some(10), Some(60), Some(3)));
        assert_eq!((s("seconds=0"), s("seconds=61"), s("seconds=x")), (None, None, None));
    }
}
