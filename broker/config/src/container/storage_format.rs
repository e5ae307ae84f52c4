//! The arguments of `kafka-storage.sh format`. A node formats its own directories, so they apply at startup instead.

use std::io::ErrorKind;
use std::path::Path;

use super::Variables;

/// The image's `kafka-storage` writes its arguments here, each followed by a NUL.
const SAVED_ARGUMENTS: &str = "tmp/kafka-storage-format";

#[derive(Debug, Default)]
pub(super) struct Format {
    pub add_scram: Vec<String>,
    pub cluster_id: Option<String>,
    /// `--initial-controllers`, as a value of `controller.quorum.voters`.
    pub voters: Option<String>,
}

impl Format {
    pub fn read(root: &Path, variables: &Variables) -> Result<Format, String> {
        let path = root.join(SAVED_ARGUMENTS);
        let saved = match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            saved => saved.map_err(|error| format!("{}: {error}", path.display()))?,
        };
        let given = variables.get("STORAGE_FORMAT_ARGS").map(String::as_str).unwrap_or_default();
        let mut words = saved.split_terminator('\0').chain(given.split_whitespace());
        let mut format = Format::default();

        while let Some(word) = words.next() {
            let (option, attached) = word.split_once('=').map_or((word, None), |(option, value)| (option, Some(value)));
            let mut value = || {
                let value = attached.or_else(|| words.next()).map(str::to_owned);
                value.ok_or_else(|| format!("kafka-storage format: {option} needs a value"))
            };
            match option {
                "--add-scram" | "-S" => format.add_scram.push(value()?),
                "--cluster-id" | "-t" => format.cluster_id = Some(value()?),
                "--initial-controllers" | "-I" => format.voters = Some(without_directory_ids(&value()?)),
                _ => {}
            }
        }

        Ok(format)
    }
}

/// Shortens each `id@host:port:directory`.
fn without_directory_ids(controllers: &str) -> String {
    let voter = |item| match str::rsplit_once(item, ':') {
        Some((voter, directory)) if directory.parse::<u16>().is_err() => voter,
        _ => item,
    };
    controllers.split(',').map(voter).collect::<Vec<_>>().join(",")
}
