//! Requests to the local manager, which a command starts if none is running.

use std::marker::PhantomData;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use millrace_aws_client::Request;
use millrace_aws_model::connect::DeleteConnectorRequest;
use millrace_aws_model::msk::DeleteClusterRequest;
use millrace_aws_model::{Operation, Route};
use millrace_manager::client::{Client, Method};
use millrace_manager::data_dir::DataDir;
use millrace_manager::status::{ClusterStatus, ConnectorStatus};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::command::Cx;
use crate::error::Error;
use crate::output::{Cell, Page, Render, Summary};
use crate::terminal::Destructive;
use crate::text::visible;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// What a change waits for is printed at most this often, and not before.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Selects the manager.
#[derive(Debug, Clone, Args)]
pub struct ManagerOptions {
    /// The manager's state and its workloads' data [default: ~/.local/share/millrace/manager]
    #[arg(long, value_name = "DIR", env = "MILLRACE_MANAGER_DIR", hide_env_values = true)]
    data_dir: Option<PathBuf>,
}

impl ManagerOptions {
    pub fn data_dir(&self) -> Result<DataDir, Error> {
        Ok(DataDir::new(self.data_dir.as_deref())?)
    }

    pub async fn connect<W: Workload>(&self) -> Result<Session<W>, Error> {
        Ok(Session { client: Client::connect(&self.data_dir()?).await?, workload: PhantomData })
    }
}

/// The status of a cluster or a connector.
pub trait Workload: Serialize + DeserializeOwned {
    type Delete: Operation + Default;

    const NOUN: &'static str;

    fn arn(&self) -> &str;

    /// Its state, the explanation of that state, and the error of its last operation.
    fn progress(&self) -> (&str, Option<&str>, Option<&str>);
}

macro_rules! workload {
    ($status:ty, $noun:literal, $delete:ty) => {
        impl Workload for $status {
            type Delete = $delete;

            const NOUN: &'static str = $noun;

            fn arn(&self) -> &str {
                &self.arn
            }

            fn progress(&self) -> (&str, Option<&str>, Option<&str>) {
                (&self.state, self.detail.as_deref(), self.last_operation_error.as_deref())
            }
        }
    };
}

workload!(ClusterStatus, "cluster", DeleteClusterRequest);
workload!(ConnectorStatus, "connector", DeleteConnectorRequest);

/// A request that changes a workload.
pub struct Change<'a> {
    pub name: &'a str,
    pub request: Request,
    pub dry_run: bool,
}

/// The result of a change.
#[derive(Debug, Serialize)]
pub struct Changed<W> {
    name: String,
    dry_run: bool,
    /// Null after a dry run or a deletion.
    status: Option<W>,
}

/// The last lines of a process's log.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct Log(Vec<String>);

impl Render for Log {
    fn page(&self, page: &mut Page) {
        for line in self.0.iter() {
            page.line(line.replace('\t', "    "));
        }
    }

    fn names(&self) -> Vec<String> {
        self.0.clone()
    }
}

pub struct Session<W> {
    client: Client,
    workload: PhantomData<W>,
}

impl<W: Workload> Session<W> {
    pub async fn list(&self) -> Result<Vec<W>, Error> {
        parse(self.client.send(Self::own_route("")).await?)
    }

    pub async fn status(&self, name: &str) -> Result<W, Error> {
        let remedy = format!("`millrace {} list` lists all of them.", W::NOUN);
        self.find(name).await?.ok_or_else(|| Error::failed(format!("{} {name} does not exist", W::NOUN), remedy))
    }

    /// Reads one of Millrace's own routes below a workload.
    pub async fn read<T: DeserializeOwned>(&self, name: &str, route: &str) -> Result<T, Error> {
        let request = Self::own_route(&format!("/{{arn}}/{route}")).label(self.status(name).await?.arn());
        parse(self.client.send(request).await?)
    }

    pub async fn log(&self, name: &str, process: u32, lines: u32) -> Result<Log, Error> {
        self.read(name, &format!("log?process={process}&lines={lines}")).await.map(Log)
    }

    /// Requests a change and waits for its end. `done` is its past participle, and `detail` describes the result.
    pub async fn change(
        &self,
        cx: &mut Cx,
        change: Change<'_>,
        done: &str,
        detail: impl FnOnce(&W) -> String,
    ) -> Result<Summary<Changed<W>>, Error> {
        let Change { name, mut request, dry_run } = change;
        let noun = W::NOUN;
        let is_deletion = request.method == Method::DELETE;
        if dry_run {
            request = request.query("dryRun", "true");
        }
        self.client.send(request).await?;
        cx.set_interrupt_message(format!("The manager continues the change. Follow it with `millrace {noun} list`."));

        let status = if dry_run { None } else { self.wait(name).await? };
        let line = match (&status, status.as_ref().map(W::progress)) {
            _ if dry_run => format!("{noun} {name} would be {done}"),
            (_, Some((_, _, Some(cause)) | ("FAILED", Some(cause), _))) => {
                let remedy = format!("`millrace {noun} logs {name}` shows more.");
                return Err(Error::failed(format!("{noun} {name}: {cause}"), remedy));
            }
            (Some(status), _) => format!("{noun} {name} {done}{}", detail(status)),
            (None, _) if is_deletion => format!("{noun} {name} {done}"),
            (None, _) => return Err(Error::failed(format!("{noun} {name} was deleted in the meantime"), "")),
        };

        Ok(Summary { value: Changed { name: name.to_owned(), dry_run, status }, name: name.to_owned(), line })
    }

    /// Deletes a workload after a confirmation of `loss`, and waits until its processes are gone.
    pub async fn delete(
        &self,
        cx: &mut Cx,
        name: &str,
        guard: Destructive,
        loss: &str,
    ) -> Result<Summary<Changed<W>>, Error> {
        let request = Request::new(&W::Delete::default()).label(self.status(name).await?.arn());
        guard.confirm(loss)?;
        let change = Change { name, request, dry_run: guard.dry_run() };
        self.change(cx, change, "deleted", |_| String::new()).await
    }

    /// Waits until no change is in progress. `None` once the workload is gone.
    async fn wait(&self, name: &str) -> Result<Option<W>, Error> {
        let mut reported_at = Instant::now();
        let mut reported = String::new();
        loop {
            let Some(status) = self.find(name).await? else { return Ok(None) };
            let (state, detail, _) = status.progress();
            if matches!(state, "ACTIVE" | "HEALING" | "RUNNING" | "PAUSED" | "FAILED") {
                return Ok(Some(status));
            }

            if let Some(detail) = detail.filter(|detail| *detail != reported && reported_at.elapsed() > REPORT_INTERVAL)
            {
                reported_at = Instant::now();
                reported = detail.to_owned();
                eprintln!("{state}: {}", visible(reported.clone()));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn find(&self, name: &str) -> Result<Option<W>, Error> {
        match self.client.send(Self::own_route("").query("name", name)).await {
            Err(millrace_manager::Error::NotFound(_)) => Ok(None),
            found => Ok(parse::<Vec<W>>(found?)?.pop()),
        }
    }

    /// A request for one of Millrace's own routes.
    fn own_route(suffix: &str) -> Request {
        let route = Route::Rest { method: "GET", path: "/millrace" };
        let mut request = Request::with_body(W::Delete::SIGNING_NAME, route, "".into());
        request.path += &format!("/{}s{suffix}", W::NOUN);
        request
    }
}

fn parse<T: DeserializeOwned>(response: Value) -> Result<T, Error> {
    let remedy = "Restart the manager with this version of millrace.";
    serde_json::from_value(response).map_err(|error| Error::failed(format!("unexpected response: {error}"), remedy))
}

/// A state of a cluster, a connector or a task, in color.
pub fn state_cell(state: &str) -> Cell {
    match state {
        "ACTIVE" | "RUNNING" => Cell::good(state),
        "FAILED" => Cell::bad(state),
        _ => Cell::warning(state),
    }
}
