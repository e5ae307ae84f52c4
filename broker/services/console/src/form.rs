//! Reads a form within its limits of size, fields, time and memory.

use std::time::Duration;

use axum::body::{Body, HttpBody, to_bytes};
use futures::TryStreamExt;
use millrace_admin::error::Error;
use millrace_http::{Budget, Holder, Reservation};
use tokio::time::timeout;

use crate::params::Params;

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_FIELDS: usize = 10_000;
/// The body, its decoded fields, and the request that a handler makes of them.
const COPIES: usize = 3;
/// What a parsed field takes besides its text.
const FIELD_BYTES: usize = 64;

pub async fn read(body: Body, limit: usize, budget: &Budget, holder: &Holder) -> Result<(Params, Reservation), Error> {
    let bytes = body.size_hint().exact().map_or(limit, |declared| declared.min(limit as u64) as usize);
    let memory = budget.reserve(holder, bytes * COPIES + bytes.min(MAX_FIELDS) * FIELD_BYTES).await;
    let memory = memory.map_err(|_| Error::failed("Other forms use the console's memory.", "Send the form again."))?;

    let pace = holder.pace.clone();
    pace.advance(0);
    let body = Body::from_stream(body.into_data_stream().inspect_ok(move |data| pace.advance(data.len())));
    let Ok(Ok(form)) = timeout(TIMEOUT, to_bytes(body, limit)).await else {
        return Err(Error::usage(
            format!("The form has more than {} KiB, or did not arrive within {TIMEOUT:?}.", limit >> 10),
            "Send large records with `millrace produce`.",
        ));
    };
    holder.pace.pause();

    if form.split(|byte| *byte == b'&').nth(MAX_FIELDS).is_some() {
        return Err(Error::usage(format!("The form has more than {MAX_FIELDS} fields."), "Use the millrace command."));
    }
    Ok((Params::parse(&form), memory))
}
