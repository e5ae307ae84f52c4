//! Encodes with a JSON Schema on a thread that can be abandoned. Its alternatives can take exponential time.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use bytes::Bytes;
use millrace_formats::{Checks, DataError, Encoder, Schema, Source};

/// For the schema, and for each record.
const TIME_LIMIT: Duration = Duration::from_secs(10);
/// The library recurses for each reference at each level of the record. Only what it uses takes memory.
const STACK_BYTES: usize = 256 << 20;

type Encoded = Result<Vec<u8>, DataError>;

pub struct ValidatingEncoder {
    texts: Sender<Bytes>,
    results: Receiver<Encoded>,
}

impl ValidatingEncoder {
    pub fn start(id: i32, source: Source) -> Result<ValidatingEncoder, DataError> {
        let (texts, pending) = channel();
        let (finished, results) = channel();

        let thread = std::thread::Builder::new().name("json-schema".to_owned()).stack_size(STACK_BYTES);
        let spawned = thread.spawn(move || match compile(id, &source) {
            Ok(encoder) => {
                finished.send(Ok(Vec::new()))?;
                pending.iter().try_for_each(|text: Bytes| finished.send(encoder.encode(&text)))
            }
            Err(error) => finished.send(Err(error)),
        });
        spawned.map_err(|error| DataError(format!("cannot start a thread: {error}")))?;

        let encoder = ValidatingEncoder { texts, results };
        encoder.next_result().map(|_| encoder)
    }

    /// It must not be called again after an error.
    pub fn encode(&self, text: Bytes) -> Encoded {
        self.texts.send(text).map_err(|error| DataError(error.to_string()))?;
        self.next_result()
    }

    fn next_result(&self) -> Encoded {
        self.results.recv_timeout(TIME_LIMIT).unwrap_or_else(|_| {
            Err(DataError(format!(
                "the JSON Schema was not checked within {TIME_LIMIT:?}; nest fewer of its alternatives"
            )))
        })
    }
}

fn compile(id: i32, source: &Source) -> Result<Encoder, DataError> {
    let schema = Schema::parse(source, Checks::Lenient).map_err(|error| DataError(error.to_string()))?;
    Encoder::with_schema(id, schema, None)
}
