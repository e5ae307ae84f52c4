//! The limits on the stored definitions of deliveries have a reserve, so that one user cannot exclude the others.

use millrace_aws::Call;
use millrace_frontend::cluster::parse;
use millrace_metadata::Image;
use millrace_metadata::features::{CONFIRMED_POSITIONS, MILLRACE_VERSION};
use serde::Deserialize;

/// The reserve is the limit divided by this, and one user's part of it is the reserve divided by this.
pub const RESERVE_DIVISOR: usize = 4;

pub struct Allowance {
    /// Of the definitions' keys.
    pub prefix: &'static str,
    pub count: usize,
    pub bytes: usize,
}

#[derive(Deserialize)]
struct Definition {
    creator: Option<String>,
}

/// `None` below `millrace.version` 22.
pub fn creator(image: &Image, call: &Call) -> Option<String> {
    (image.level(MILLRACE_VERSION) >= CONFIRMED_POSITIONS).then(|| call.holder().caller.to_string())
}

impl Allowance {
    /// Whether a definition that exceeds the limits may be stored because its creator has few others.
    pub fn has_reserve_for(&self, image: &Image, key: &str, bytes: usize, creator: Option<&str>) -> bool {
        let mut all = vec![bytes];
        let mut own = vec![bytes];
        for document in image.documents().under(self.prefix).filter(|document| document.key != key) {
            all.push(document.value.len());
            if parse::<Definition>(document).is_ok_and(|it| it.creator.as_deref() == creator) {
                own.push(document.value.len());
            }
        }

        creator.is_some()
            && self.holds(&all, |limit| limit.saturating_add(limit / RESERVE_DIVISOR))
            && self.holds(&own, |limit| limit / RESERVE_DIVISOR / RESERVE_DIVISOR)
    }

    fn holds(&self, sizes: &[usize], scaled: fn(usize) -> usize) -> bool {
        sizes.len() <= scaled(self.count) && sizes.iter().sum::<usize>() <= scaled(self.bytes)
    }
}
