//! `millrace agent`.

use std::path::PathBuf;

use clap::Args;
use etcetera::BaseStrategy;
use millrace_agent::{Config, Options, Summary};

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Columns, Row};
use crate::text::visible;

const CHECKPOINT_FILE: &str = "agent-checkpoints";

/// Tail files into Kinesis streams, delivery streams or topics.
///
/// The configuration is the Kinesis Agent's agent.json. A flow may also name a "topic", which is reached with the
/// usual connection options. The agent runs until Ctrl-C or SIGTERM.
#[derive(Debug, Args)]
pub struct Agent {
    /// The configuration file
    #[arg(long, short, value_name = "FILE", default_value = "/etc/aws-kinesis/agent.json")]
    configuration: PathBuf,

    /// Send the lines that are on disk now, then exit
    #[arg(long)]
    once: bool,

    /// Check the configuration and show what each flow would read, without sending anything
    #[arg(long)]
    dry_run: bool,
}

impl Row for Summary {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("FILE PATTERN", |flow| flow.file_pattern.clone());
        columns.text("DESTINATION", |flow| flow.destination.clone());
        columns.number("FILES", |flow| flow.files);
        columns.number("RECORDS", |flow| flow.sent_records);
        columns.number("SENT", |flow| Cell::bytes(flow.sent_bytes));
        columns.number("UNREAD", |flow| Cell::bytes(flow.unread_bytes));
        columns.number("UNCONVERTED", |flow| flow.conversion_errors);
        columns.number("TRUNCATED", |flow| flow.truncated_records);
    }

    fn name(&self) -> String {
        self.destination.clone()
    }
}

const GIVEN: &[&str] = &[
    "millrace topic create logs",
    "echo started > app.log",
    r#"echo '{"flows": [{"filePattern": "app.log", "topic": "logs", "initialPosition": "START_OF_FILE"}]}' > agent.json"#,
];

impl Subcommand for Agent {
    type Output = Vec<Summary>;

    const EXAMPLES: &'static [Example] = &[
        example("millrace agent --configuration agent.json --once").given(GIVEN),
        example("millrace agent --configuration agent.json --dry-run").given(GIVEN),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Summary>, Error> {
        let config = Config::read(&self.configuration, &|name| std::env::var(name).ok())?;
        if !config.ignored.is_empty() {
            eprintln!("millrace: ignored settings: {}", visible(config.ignored.join(", ")));
        }

        let checkpoint_file = config.checkpoint_file.clone().map_or_else(default_checkpoint_file, Ok)?;
        let kafka = config.has_topics().then(|| cx.access().client_config()).transpose()?;
        let options = Options { checkpoint_file, kafka, once: self.once };
        let mut stop = cx.stop()?;
        let stopped = std::cell::Cell::new(false);
        let asked = async {
            stop.asked().await;
            stopped.set(true);
        };
        let flows = if self.dry_run {
            millrace_agent::dry_run(&config, &options)?
        } else {
            millrace_agent::run(&config, &options, asked).await?
        };
        if self.once && stopped.get() {
            return Err(Error::Interrupted);
        }

        for flow in flows.iter().filter(|flow| flow.read_errors > 0 && (self.once || self.dry_run)) {
            let what = visible(format!("some files of {} could not be read", flow.file_pattern));
            cx.report_error(&Error::failed(what, "Fix the cause above. The next run reads them."));
        }
        Ok(flows)
    }
}

/// In systemd's `StateDirectory`, or else in the user's.
fn default_checkpoint_file() -> Result<PathBuf, Error> {
    let of_user = || Some(etcetera::choose_base_strategy().ok()?.state_dir()?.join("millrace"));
    let directory = std::env::var_os("STATE_DIRECTORY").map(PathBuf::from).or_else(of_user);
    let missing = || Error::usage("this user has no home directory for the checkpoints", "Set checkpointFile.");
    Ok(directory.ok_or_else(missing)?.join(CHECKPOINT_FILE))
}
