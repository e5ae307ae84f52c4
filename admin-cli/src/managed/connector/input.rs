//! The options that describe a connector, and the files that they name.

use std::io::Read;
use std::path::{Path, PathBuf};

use clap::Args;
use millrace_aws_model::connect::MillracePlugin;
use millrace_manager::settings::Settings;
use millrace_manager::source::Source;

use crate::admin::configs::setting;
use crate::error::Error;

/// The limit of a request to the manager.
const MAX_FILE_BYTES: u64 = 1 << 20;

#[derive(Debug, Args)]
pub struct SetupOptions {
    /// The connector's configuration: a properties file, or JSON as for Kafka Connect's REST API
    #[arg(long, short = 'f', value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// One setting of the connector; repeatable. Put secrets in the file, because other users can see arguments
    #[arg(long, short = 'c', value_name = "KEY=VALUE", value_parser = setting)]
    pub config: Vec<(String, String)>,
    /// A JAR or ZIP file with the connector's code, as a path or s3://BUCKET/KEY; repeatable
    #[arg(long = "plugin", value_name = "FILE")]
    plugins: Vec<String>,
    /// Properties file with settings of the workers, such as converters
    #[arg(long, value_name = "FILE")]
    worker_config: Option<PathBuf>,
    /// Number of workers, from 1 to 10
    #[arg(long, value_name = "COUNT")]
    pub workers: Option<u32>,
}

impl SetupOptions {
    /// The file, or else `current`, with the single settings on top.
    pub fn configuration(&self, current: Settings) -> Result<Settings, Error> {
        let mut settings = self.file.as_deref().map(read).transpose()?.unwrap_or(current);
        // The command names the connector.
        settings.0.remove("name");
        settings.0.extend(self.config.iter().cloned());
        Ok(settings)
    }

    /// `None` if no plugin is given.
    pub fn plugins(&self) -> Result<Option<Vec<MillracePlugin>>, Error> {
        let sources: Vec<Source> =
            self.plugins.iter().map(|text| Source::from_argument(text)).collect::<Result<_, _>>()?;
        match sources.iter().find(|source| matches!(source, Source::File(path) if !path.is_file())) {
            Some(missing) => Err(Error::usage(format!("{missing} is not a file"), "Give a plugin's JAR or ZIP file.")),
            None if sources.is_empty() => Ok(None),
            None => Ok(Some(sources.into_iter().map(Into::into).collect())),
        }
    }

    pub fn worker_settings(&self) -> Result<Option<Settings>, Error> {
        self.worker_config.as_deref().map(read).transpose()
    }
}

fn read(path: &Path) -> Result<Settings, Error> {
    let invalid = |why: String| Error::usage(format!("{}: {why}", path.display()), "");
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes));
    if read.map_err(|error| invalid(error.to_string()))? as u64 > MAX_FILE_BYTES {
        return Err(invalid(format!("the file is larger than the limit of {MAX_FILE_BYTES} bytes")));
    }
    Settings::parse_properties_or_json(&bytes).map_err(|error| invalid(error.to_string()))
}
