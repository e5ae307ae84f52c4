//! `millrace sql`.

mod columns;
pub mod decoder;
mod failure;
mod printer;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use millrace_manager::analytics::{Event, Job, Mode, Registry, Release, Runner, Session, reference, sql_jars};
use millrace_manager::iam;
use millrace_manager::java::{self, Repository};
use millrace_metadata::text::decode;

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::managed::download::{IAM_LIBRARY, download_progress};
use crate::output::{Format, Silent, unread};
use crate::terminal::DryRun;
use printer::Printer;

const MAX_SQL_BYTES: u64 = 1 << 20;
/// A table's columns are sized for the rows that arrive within this time.
const FLUSH_DELAY: Duration = Duration::from_millis(200);

/// Run Flink SQL on topics and streams.
///
/// Each topic is a table. Unless CREATE TABLE declares its columns, they come from its schemas in schema.registry.url,
/// or from its JSON records. Needs Java 17 or newer. The first run fetches Flink from your Maven repository.
#[derive(Debug, Args)]
pub struct Sql {
    /// Statements, separated by semicolons [default: standard input]
    #[arg(value_name = "SQL", conflicts_with = "file")]
    statements: Option<String>,
    /// Read the statements from a file
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Stop at the current end of the topics, and print only final results
    #[arg(long)]
    bounded: bool,
    /// A table from a CSV or JSON file, at a path or s3://BUCKET/KEY; repeatable
    #[arg(long, value_name = "NAME=LOCATION", value_parser = pair)]
    reference: Vec<(String, String)>,
    /// A jar with a connector, a format or functions for Flink 2.2, at a path or s3://BUCKET/KEY; repeatable
    #[arg(long, value_name = "LOCATION")]
    jar: Vec<String>,
    /// Run on the Flink cluster with this REST address
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    flink: Option<(String, u16)>,
    /// A Flink setting, such as parallelism.default=4; repeatable
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    set: Vec<(String, String)>,
    /// Download nothing, like MILLRACE_OFFLINE=1
    #[arg(long)]
    offline: bool,
    /// Print Flink's log to standard error
    #[arg(long, short)]
    verbose: bool,
    #[command(flatten)]
    dry: DryRun,
}

impl Subcommand for Sql {
    type Output = Silent;
    const EXAMPLES: &'static [Example] =
        &[example("millrace sql --bounded 'SELECT item, SUM(price) AS total FROM orders GROUP BY item'").given(&[
            "millrace topic create orders",
            r#"echo '{"item": "tea", "price": 3}' | millrace produce orders"#,
        ])];

    async fn run(self, cx: &mut Cx) -> Result<Silent, Error> {
        let mode = match cx.format() {
            Format::Yaml | Format::Name => {
                return Err(Error::usage("rows can only be printed as a table or as JSON lines", "Use -o json."));
            }
            _ if self.dry.dry_run => Mode::DryRun,
            Format::Json => Mode::Json,
            Format::Table | Format::Wide => Mode::Table,
        };

        let sql = self.text()?;
        // This client explains a wrong address or password at once. Flink's would retry.
        cx.cluster().await?;

        let kafka = cx.access().java_settings()?;
        let runner = runner(self.offline, iam::is_used(&kafka))
            .await
            .map_err(|error| Error::failed(error.cause, error.remedy))?;
        let mut flink = BTreeMap::from_iter(self.set);
        if let Some((host, port)) = self.flink {
            flink.extend([("rest.address".into(), host), ("rest.port".into(), port.to_string())]);
        }

        let mut stop = cx.stop()?;
        let dir = Session::directory().map_err(failure::of_manager)?;
        let references = reference::load(&BTreeMap::from_iter(self.reference), dir.path()).await;
        let mut job = Job {
            mode,
            sql: Some(sql.clone()),
            bounded: self.bounded,
            kafka,
            registry: Registry::of(&cx.access().registry_settings()?),
            flink,
            shipped_jars: runner.shipped_jars(),
            references: references.map_err(failure::of_manager)?,
            extra_jars: sql_jars::load(&self.jar, dir.path()).await.map_err(failure::of_manager)?,
            ..Job::default()
        };
        job.add_formats(self.offline).await.map_err(|error| Error::failed(error.to_string(), ""))?;

        let mut session = Session::start(&runner, &job, dir, self.verbose).await.map_err(failure::of_manager)?;
        let mut printer = Printer::new(cx.format() == Format::Json);
        let outcome = tokio::select! {
            outcome = print(&mut session, &mut printer, &sql) => outcome,
            () = stop.asked() => Err(Error::Interrupted),
        };
        session.close().await;
        printer.flush().and(outcome).map(|()| Silent)
    }
}

impl Sql {
    fn text(&self) -> Result<String, Error> {
        let missing = || Error::usage("no SQL was given", "Pass it as an argument, with --file, or on standard input.");
        let source = self.file.as_ref().map_or("standard input".to_owned(), |file| file.display().to_string());
        let unreadable = |error: io::Error| Error::usage(format!("{source}: {error}"), "");
        let input: Box<dyn Read> = match (&self.statements, &self.file) {
            (Some(statements), _) => Box::new(statements.as_bytes()),
            (None, Some(file)) => Box::new(File::open(file).map_err(unreadable)?),
            (None, None) if io::stdin().is_terminal() => return Err(missing()),
            (None, None) => Box::new(io::stdin()),
        };

        let mut bytes = Vec::new();
        if input.take(MAX_SQL_BYTES + 1).read_to_end(&mut bytes).map_err(unreadable)? as u64 > MAX_SQL_BYTES {
            return Err(Error::usage(format!("the SQL is longer than {MAX_SQL_BYTES} bytes"), "Split it."));
        }
        Some(decode(&bytes)).filter(|text| !text.trim().is_empty()).ok_or_else(missing)
    }
}

async fn runner(offline: bool, uses_iam: bool) -> Result<Runner, java::Error> {
    let repository = Repository::from_env()?.offline(offline);
    let mut runner = Runner::prepare(Release::V2_2, &repository, download_progress("Flink", &repository)).await?;
    if uses_iam {
        runner.add_iam(&repository, download_progress(IAM_LIBRARY, &repository)).await?;
    }
    Ok(runner)
}

/// Prints until the statements end or standard output closes.
async fn print(session: &mut Session, printer: &mut Printer, sql: &str) -> Result<(), Error> {
    let mut closed = std::pin::pin!(unread());
    let mut flushes = tokio::time::interval(FLUSH_DELAY);
    let mut in_result = false;
    while printer.is_open() {
        let event = tokio::select! {
            event = session.next() => event.map_err(failure::of_manager)?,
            _ = flushes.tick() => {
                printer.flush_changes()?;
                continue;
            }
            () = &mut closed, if in_result => break,
        };

        if !matches!(event, Some(Event::Warning(_))) {
            in_result = matches!(event, Some(Event::Columns(_) | Event::Row { .. }));
        }
        match event {
            None => break,
            Some(Event::Columns(columns)) => printer.start(columns),
            Some(Event::Row { change, json }) => printer.row(&change, &json)?,
            Some(Event::End) => printer.end()?,
            Some(Event::Plan(plan)) => printer.plan(&plan)?,
            Some(Event::Warning(warning)) => eprintln!("millrace: warning: {warning}"),
            Some(Event::Failed(failed)) => return Err(failure::in_sql(&failed, sql)),
        }
    }

    Ok(())
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("it has no =")
}

fn address(text: &str) -> Result<(String, u16), &'static str> {
    let (host, port) = text.trim_start_matches("http://").trim_end_matches('/').rsplit_once(':').unwrap_or_default();
    let port = port.parse().ok().filter(|_| !host.is_empty() && !host.contains('/'));
    Ok((host.trim_matches(['[', ']']).to_owned(), port.ok_or("write it as HOST:PORT, such as localhost:8081")?))
}
