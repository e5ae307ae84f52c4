//! Reads and authenticates a request, and reserves its memory at each stage.
//!
//! | budget | charged to | from | until |
//! |---|---|---|---|
//! | `arrivals` | the address | the headers | the handler starts |
//! | `bodies` | the address | the first read of a large body | the handler starts |
//! | `calls` | the user | the signature is verified | the handler ends |

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::Version;
use http::header::EXPECT;
use http::request::Parts;
use millrace_http::{Budget, Holder, Peer, Reservation, STREAM_WINDOW_BYTES};
use millrace_security::Principal;
use tokio::time::{Instant, timeout_at};

use crate::access::Access;
use crate::api::Selected;
use crate::encoding::Encoding;
use crate::error::Error;
use crate::row::{Kind, Row, Traffic};
use crate::upload::{Upload, incomplete};

const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// The task and the state of a request.
const REQUEST_BYTES: usize = 8 << 10;
/// A header's place in the map.
const HEADER_BYTES: usize = 128;
/// What the objects and lists of one request may take when they are parsed.
const MAX_STRUCTURE_BYTES: usize = 4 << 20;
/// A smaller body cannot reach that limit, and is not measured.
const SMALL_BODY_BYTES: usize = 1 << 10;
/// The body and the input, or the input and the batch or document that a handler makes of it.
const COPIES: usize = 2;

pub(crate) struct Admission {
    arrivals: Budget,
    bodies: Budget,
    calls: Budget,
}

/// A request that is not authenticated yet.
pub(crate) struct Arrival {
    holder: Holder,
    reserved: Vec<Reservation>,
}

impl Admission {
    pub fn new(memory_limit: usize) -> Admission {
        Admission {
            arrivals: Budget::new(memory_limit / 8),
            bodies: Budget::new(memory_limit / 16 * 3),
            calls: Budget::new(memory_limit / 16 * 3),
        }
    }

    /// Reserves what the connection can buffer for the request.
    pub async fn arrive(&self, request: &Parts, declared_bytes: Option<usize>, peer: &Peer) -> Option<Arrival> {
        let holder = Holder { caller: peer.account(), pace: peer.pace.clone() };
        let buffered = declared_bytes.unwrap_or(usize::MAX).min(STREAM_WINDOW_BYTES as usize);
        let bytes = head_bytes(request) + buffered;

        let reserved = match request.version {
            // A stream cannot wait, because its window fills regardless.
            Version::HTTP_2 => self.arrivals.reserve_or_evict(&holder, bytes).ok()?,
            _ => self.arrivals.reserve(&holder, bytes).await.ok()?,
        };
        Some(Arrival { holder, reserved: vec![reserved] })
    }

    /// Returns the user and the body, which is empty for an upload. Must follow [`Access::precheck`].
    pub async fn authenticate(
        &self,
        access: &Access,
        selected: &Selected<'_>,
        request: &Parts,
        upload: &mut Upload,
        arrival: &mut Arrival,
    ) -> Result<(Principal, Bytes), Error> {
        match selected.row.kind {
            Kind::Unsigned => Ok((Principal::anonymous(), self.read(selected, upload, arrival).await?)),
            Kind::Buffered => {
                let body = self.read(selected, upload, arrival).await?;
                Ok((access.authenticate(request, &body)?, body))
            }
            Kind::Upload => {
                let principal = access.authenticate_upload(request)?;
                if request.headers.contains_key(EXPECT) {
                    upload.send_continue().await;
                }
                Ok((principal, Bytes::new()))
            }
        }
    }

    /// Reads a whole body within the operation's limit.
    async fn read(&self, selected: &Selected<'_>, upload: &mut Upload, arrival: &mut Arrival) -> Result<Bytes, Error> {
        let Row { name, max_body, .. } = selected.row;
        let too_large = || Error::validation(format!("A {name} request must not exceed {max_body} bytes."));
        let size = upload.declared_bytes.unwrap_or(max_body);
        if size > max_body {
            return Err(too_large());
        }

        let pace = arrival.holder.pace.clone();
        let deadline = Instant::now() + BODY_TIMEOUT;
        let mut reserved_bytes = STREAM_WINDOW_BYTES as usize;
        let mut body = BytesMut::with_capacity(upload.declared_bytes.unwrap_or(0).min(reserved_bytes));

        pace.advance(0);
        while let Some(bytes) = timeout_at(deadline, upload.next()).await.map_err(|_| incomplete())?? {
            let length = body.len() + bytes.len();
            if length > max_body {
                return Err(too_large());
            }

            // Only now, so that a declared length alone reserves nothing.
            if length > reserved_bytes {
                let reserved = self.bodies.reserve(&arrival.holder, size).await;
                arrival.reserved.push(reserved.map_err(|_| Error::out_of_memory(selected.service))?);
                reserved_bytes = size;
                body.reserve(size - body.len());
            }
            body.extend_from_slice(&bytes);
            pace.advance(bytes.len());
        }

        pace.pause();
        Ok(body.freeze())
    }

    /// Reserves memory for the parsed request.
    pub async fn reserve(
        &self,
        selected: &Selected<'_>,
        request: &Parts,
        body: &[u8],
        user: &Holder,
    ) -> Result<Reservation, Error> {
        let mut structure_bytes = 0;
        if body.len() > SMALL_BODY_BYTES && selected.row.traffic != Traffic::Produce {
            structure_bytes = Encoding::of(&request.headers).structure_bytes(body, MAX_STRUCTURE_BYTES)?;
        }

        let bytes = head_bytes(request) + COPIES * (body.len() + structure_bytes);
        self.calls.reserve(user, bytes).await.map_err(|_| Error::out_of_memory(selected.service))
    }
}

fn head_bytes(request: &Parts) -> usize {
    let headers: usize =
        request.headers.iter().map(|(name, value)| HEADER_BYTES + name.as_str().len() + value.len()).sum();
    REQUEST_BYTES + headers + request.uri.path_and_query().map_or(0, |target| target.as_str().len())
}
