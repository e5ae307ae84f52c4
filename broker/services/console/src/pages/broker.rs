//! One broker's disks and replicas.

use millrace_admin::brokers::{Registered, State, cluster};
use millrace_admin::error::{Error, Exit, check};
use millrace_client::Broker;
use millrace_client::admin::log_dirs::LogDir;
use millrace_metadata::ErrorCode;
use serde::Serialize;

use crate::context::Cx;
use crate::params::invalid;
use crate::reply::{Problem, Reply};
use crate::table::Table;

#[derive(Serialize)]
struct BrokerPage<'a> {
    broker: &'a Registered,
    /// Why the disks are unknown.
    problems: Vec<Problem>,
    faults: Vec<Problem>,
    disks: Vec<DiskRow<'a>>,
    table: Table<ReplicaRow<'a>>,
}

#[derive(Serialize)]
struct DiskRow<'a> {
    path: &'a str,
    error: Option<&'static str>,
    replicas: usize,
    used_bytes: i64,
    free_bytes: Option<i64>,
    total_bytes: Option<i64>,
}

#[derive(Serialize)]
struct ReplicaRow<'a> {
    topic: &'a str,
    partition: i32,
    directory: &'a str,
    bytes: i64,
    /// Whether it is being copied here from another directory.
    is_future: bool,
}

/// The registered broker that the field `id` names.
pub async fn find(cx: &Cx<'_>) -> Result<Registered, Error> {
    let id: i32 = cx.params.number("id")?.ok_or_else(|| invalid("id", "is missing"))?;
    let found = cluster(&cx.client).await?.brokers.into_iter().find(|broker| broker.id == id);
    let missing = check(&format!("broker {id}"), ErrorCode::BrokerIdNotRegistered.code(), None).err();
    found.ok_or_else(|| missing.unwrap_or(Error::Interrupted))
}

pub async fn show(cx: &Cx<'_>) -> Result<Reply, Error> {
    let broker = find(cx).await?;
    let mut problems = Vec::new();
    let (dirs, faults) = match inspect(cx, &broker).await {
        Ok(found) => found,
        Err(error) if error.exit() == Exit::NotPermitted => return Ok(cx.error_in("broker.html", &error)),
        Err(error) => {
            problems.push(Problem::of(&error));
            (Vec::new(), Vec::new())
        }
    };

    let disks = dirs.iter().map(|dir| DiskRow {
        path: &dir.path,
        error: dir.error,
        replicas: dir.replicas.len(),
        used_bytes: dir.used_bytes(),
        free_bytes: dir.free_bytes,
        total_bytes: dir.total_bytes,
    });
    let replicas = dirs.iter().flat_map(|dir| {
        dir.replicas.iter().map(|replica| ReplicaRow {
            topic: &replica.partition.0,
            partition: replica.partition.1,
            directory: &dir.path,
            bytes: replica.bytes,
            is_future: replica.is_future,
        })
    });

    let table = Table::new(replicas.collect(), cx.params, "-bytes")?;
    Reply::page("broker.html", BrokerPage { broker: &broker, problems, faults, disks: disks.collect(), table })
}

async fn inspect(cx: &Cx<'_>, broker: &Registered) -> Result<(Vec<LogDir>, Vec<Problem>), Error> {
    if broker.state == State::Fenced {
        let what = format!("Broker {} is fenced, so its disks are unknown.", broker.id);
        return Err(Error::failed(what, "The overview shows the cause and the remedy."));
    }

    let address = Broker { id: broker.id, host: broker.host.clone(), port: broker.port };
    let dirs = cx.client.describe_log_dirs(&address).await?;
    let faults = cx.client.broker_faults(&address).await?;
    Ok((dirs, faults.into_iter().map(|fault| Problem::new(fault.what, fault.remedy)).collect()))
}
