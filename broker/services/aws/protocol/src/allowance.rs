//! The limits on the stored definitions of streams and deliveries have a reserve, so that one user cannot exclude the others.

use millrace_frontend::cluster::parse;
use millrace_metadata::Image;
use millrace_metadata::command::DocumentChange;
use millrace_metadata::document::{Document, STREAM_KEY_PREFIXES};
use millrace_metadata::features::{CONFIRMED_POSITIONS, MILLRACE_VERSION};
use millrace_metadata::limits::DOCUMENTS_BYTES_MAX;
use serde::Deserialize;

use crate::call::Call;
use crate::error::Error;

/// The reserve is the limit divided by this, and one user's part of it is the reserve divided by this.
pub const RESERVE_DIVISOR: usize = 4;

pub struct Allowance {
    /// Of the definitions' keys.
    pub prefixes: &'static [&'static str],
    pub count: usize,
    pub bytes: usize,
}

#[derive(Deserialize)]
struct Definition {
    creator: Option<String>,
}

#[derive(Clone, Copy)]
struct Usage {
    count: usize,
    bytes: usize,
}

impl Usage {
    fn add(&mut self, document: &Document) {
        self.count += 1;
        self.bytes += document.value.len();
    }
}

/// `None` below `millrace.version` 22.
pub fn creator(image: &Image, call: &Call) -> Option<String> {
    (image.level(MILLRACE_VERSION) >= CONFIRMED_POSITIONS).then(|| call.holder().caller.to_string())
}

/// For a user's change to a data stream or a video stream.
pub fn check_stream(image: &Image, change: &DocumentChange, creator: Option<&str>) -> Result<(), Error> {
    let bytes = change.value.as_ref().map_or(0, String::len);
    let growth = bytes.saturating_sub(image.documents().get(&change.key).map_or(0, |old| old.value.len()));
    let allowance = Allowance { prefixes: &STREAM_KEY_PREFIXES, count: usize::MAX, bytes: DOCUMENTS_BYTES_MAX };

    if growth == 0
        || image.documents().bytes() + growth <= DOCUMENTS_BYTES_MAX
        || allowance.has_reserve_for(image, &change.key, bytes, creator)
    {
        return Ok(());
    }
    Err(Error::limit_exceeded(format!(
        "The descriptions of all streams would exceed {DOCUMENTS_BYTES_MAX} bytes; delete some."
    )))
}

impl Allowance {
    /// Whether a definition that exceeds the limits may be stored because its creator has few others.
    pub fn has_reserve_for(&self, image: &Image, key: &str, bytes: usize, creator: Option<&str>) -> bool {
        let Some(creator) = creator else { return false };
        let quoted = serde_json::Value::from(creator).to_string();

        let mut all = Usage { count: 1, bytes };
        let mut own = all;
        let documents = self.prefixes.iter().flat_map(|prefix| image.documents().under(prefix));
        for document in documents.filter(|document| document.key != key) {
            all.add(document);
            // Parsing every document would take a second.
            if self.fits_share(own)
                && document.value.contains(&quoted)
                && parse::<Definition>(document).is_ok_and(|it| it.creator.as_deref() == Some(creator))
            {
                own.add(document);
            }
        }

        self.fits_share(own) && self.holds(all, |limit| limit.saturating_add(limit / RESERVE_DIVISOR))
    }

    fn fits_share(&self, usage: Usage) -> bool {
        self.holds(usage, |limit| limit / RESERVE_DIVISOR / RESERVE_DIVISOR)
    }

    fn holds(&self, usage: Usage, scaled: fn(usize) -> usize) -> bool {
        usage.count <= scaled(self.count) && usage.bytes <= scaled(self.bytes)
    }
}
