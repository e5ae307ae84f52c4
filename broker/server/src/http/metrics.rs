//! `/metrics`.

use axum::extract::State;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};

use super::HttpState;
use crate::metrics::ScrapeError;

const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// The media type to look for in `Accept`.
const OPEN_METRICS_NAME: &str = "application/openmetrics-text";

pub async fn show(State(state): State<HttpState>, headers: HeaderMap) -> Response {
    let accepts = headers.get(ACCEPT).and_then(|accepted| accepted.to_str().ok()).unwrap_or_default();
    let open_metrics = accepts.contains(OPEN_METRICS_NAME);
    match state.scrapes.run(move |scraper| scraper.scrape(open_metrics)).await {
        Ok(page) => ([(CONTENT_TYPE, if open_metrics { OPEN_METRICS } else { PROMETHEUS })], page).into_response(),
        Err(why) => {
            let status = match why {
                ScrapeError::Starting | ScrapeError::Stopping => StatusCode::SERVICE_UNAVAILABLE,
                ScrapeError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
            };
            (status, format!("{why}\n")).into_response()
        }
    }
}
