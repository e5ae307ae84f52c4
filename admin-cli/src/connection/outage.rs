//! Lets a command that polls the cluster outlast a broker's restart.

use std::time::{Duration, Instant};

use crate::error::Error;

const MAX_OUTAGE: Duration = Duration::from_secs(60);

pub struct Outage {
    last_response: Instant,
    limit: Duration,
}

impl Outage {
    /// Call it after a response of the cluster.
    pub fn after_response() -> Outage {
        Outage { last_response: Instant::now(), limit: MAX_OUTAGE }
    }

    /// For a command with its own limit on waiting.
    pub fn at_most(self, limit: Duration) -> Outage {
        Outage { limit: limit.min(self.limit), ..self }
    }

    /// `None` if the request got no response, and the command should poll again.
    ///
    /// # Errors
    /// The cluster has refused the request, or has not responded within the limit.
    pub fn tolerate<T>(&mut self, result: Result<T, Error>) -> Result<Option<T>, Error> {
        match result {
            Ok(response) => {
                self.last_response = Instant::now();
                Ok(Some(response))
            }
            Err(error @ (Error::Refused { .. } | Error::Failed { .. })) => Err(error),
            Err(error) if self.last_response.elapsed() > self.limit => Err(error),
            Err(_) => Ok(None),
        }
    }
}
