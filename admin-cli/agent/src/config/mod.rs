//! Reads `agent.json`.

mod conversions;
mod endpoint;
mod flow;
mod section;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use millrace_metadata::text::decode;

use crate::error::Error;
use crate::json::Json;
pub use endpoint::Endpoint;
use endpoint::Endpoints;
pub use flow::{Destination, Flow, PartitionKey};
use section::Section;

const MAX_FILE_BYTES: u64 = 4 << 20;
/// Each request in flight holds a batch and its encoded form.
const MAX_REQUESTS_IN_FLIGHT: u64 = 4;

/// Looks up an environment variable.
pub type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

pub struct Config {
    pub flows: Vec<Flow>,
    pub checkpoint_file: Option<PathBuf>,
    pub metrics_listener: Option<String>,
    /// Keys that have no effect.
    pub ignored: Vec<String>,
    /// For each flow to a stream or a delivery stream.
    pub(crate) requests_in_flight: usize,
    endpoints: Endpoints,
}

impl Config {
    /// Reads the file, and the flows of `agent.d/*.json` beside it.
    ///
    /// # Errors
    /// Names the file, the key and the allowed values.
    pub fn read(path: &Path, environment: Environment<'_>) -> Result<Config, Error> {
        let in_file = |path: &Path, problem: String| Error::Config(format!("{}: {problem}", path.display()));
        let config = read_text(path).and_then(|text| Config::parse(&text, environment));
        let mut config = config.map_err(|problem| in_file(path, problem))?;
        for path in drop_ins(&path.with_file_name("agent.d"))? {
            let section = read_text(&path).and_then(|text| Section::new("", Json::parse(&text)?));
            section.and_then(|section| config.add_flows(section)).map_err(|problem| in_file(&path, problem))?;
        }
        if config.flows.is_empty() {
            return Err(in_file(path, "flows is missing or empty; add a flow with a filePattern".to_owned()));
        }
        Ok(config)
    }

    /// Parses the text of one file.
    ///
    /// # Errors
    /// Names the key and the allowed values.
    pub fn parse(text: &str, environment: Environment<'_>) -> Result<Config, String> {
        let mut section = Section::new("", Json::parse(text)?)?;
        let threads = section.number("maxSendingThreads", 1..=u64::from(u32::MAX))?.unwrap_or(1);
        let mut config = Config {
            flows: Vec::new(),
            checkpoint_file: section.text("checkpointFile")?.map(PathBuf::from),
            metrics_listener: section.text("metrics.listener")?,
            ignored: Vec::new(),
            requests_in_flight: threads.min(MAX_REQUESTS_IN_FLIGHT) as usize,
            endpoints: Endpoints::read(&mut section, environment)?,
        };

        config.add_flows(section)?;
        Ok(config)
    }

    fn add_flows(&mut self, mut section: Section) -> Result<(), String> {
        let mut ids: BTreeSet<_> = self.flows.iter().map(Flow::id).collect();
        for mut flow_section in section.sections("flows")? {
            let flow = Flow::read(&mut flow_section, &self.endpoints, &mut self.ignored)?;
            if !ids.insert(flow.id()) {
                return Err(flow_section.error("filePattern", "and its destination repeat another flow; remove one"));
            }
            self.flows.push(flow);
            self.ignored.extend(flow_section.unread());
        }
        self.ignored.extend(section.unread());
        Ok(())
    }

    /// Whether a flow needs a Kafka connection.
    pub fn has_topics(&self) -> bool {
        self.flows.iter().any(|flow| matches!(flow.destination, Destination::Topic(_)))
    }
}

fn read_text(path: &Path) -> Result<String, String> {
    use std::io::Read;
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path);
    file.and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)).map_err(|error| error.to_string())?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(format!("a configuration file may have at most {MAX_FILE_BYTES} bytes"));
    }
    Ok(decode(&bytes))
}

fn drop_ins(directory: &Path) -> Result<BTreeSet<PathBuf>, Error> {
    let listed = std::fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: BTreeSet<PathBuf> = match listed {
        Ok(paths) => paths,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => BTreeSet::new(),
        Err(error) => return Err(Error::Config(format!("{}: {error}", directory.display()))),
    };
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "json"));
    Ok(paths)
}
