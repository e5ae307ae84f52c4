//! SCRAM users.

use millrace_client::admin::scram::ScramCredentials;
use millrace_metadata::scram::{MIN_ITERATIONS, ScramMechanism};

/// The credentials for a new password. What is not given stays as `before`, and a new user gets every mechanism.
pub fn credentials(
    before: &ScramCredentials,
    mechanisms: &[ScramMechanism],
    iterations: Option<i32>,
) -> ScramCredentials {
    let mechanisms = match (mechanisms.is_empty(), before.is_empty()) {
        (false, _) => mechanisms.to_vec(),
        (true, false) => before.keys().copied().collect(),
        (true, true) => ScramMechanism::ALL.to_vec(),
    };
    let iterations = |one: &ScramMechanism| iterations.or_else(|| before.get(one).copied()).unwrap_or(MIN_ITERATIONS);
    mechanisms.iter().map(|one| (*one, iterations(one))).collect()
}
