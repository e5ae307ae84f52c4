//! What MSK Connect's API cannot show: tasks, processes and logs.

use millrace_aws::Call;

use crate::connectors::deployment;
use crate::connectors::record::Connector;
use crate::connectors::service::Connectors;
use crate::error::{Result, ensure};
use crate::rest;
use crate::secrets::mask;
use crate::status::{ConnectorStatus, WorkerStatus};

/// All connectors, or the one that the parameter `name` names.
pub fn list(connectors: &Connectors, call: &mut Call) -> Result<Vec<ConnectorStatus>> {
    let all = match rest::query(call, "name") {
        Some(name) => vec![connectors.store.get(&name)?],
        None => connectors.store.list(),
    };
    all.iter().map(|connector| status(connectors, connector)).collect()
}

pub async fn log(connectors: &Connectors, call: &mut Call) -> Result<Vec<String>> {
    let connector = connectors.store.find(call.label("arn"))?;
    let number = rest::number(call, "process")?.unwrap_or(1);
    let redactor = connector.redactor();
    ensure!(
        (1..=connector.workers.len()).contains(&number),
        "connector {} has no worker {number}",
        connector.meta.name
    );

    let count = rest::log_lines(call)?;
    let lines = match connectors.kubernetes().zip(connector.workers[number - 1].pod.as_ref()) {
        Some((kubernetes, pod)) => kubernetes.log(&pod.name, count).await?,
        None => connectors.process(&connector, number).tail(count)?,
    };
    Ok(lines.iter().map(|line| redactor.redact(line)).collect())
}

fn status(connectors: &Connectors, connector: &Connector) -> Result<ConnectorStatus> {
    let pods = connectors.kubernetes().map(|it| it.pods(&deployment::name(connector))).unwrap_or_default();
    let workers = (1..).zip(&connector.workers).map(|(id, worker)| {
        let process = connectors.process(connector, id).status()?;
        let pid = process.pid();
        let pod = worker.pod.as_ref().map(|pod| pod.name.clone());

        let observed = pods.iter().find(|it| Some(&it.name) == pod.as_ref());
        let exit = observed.map_or(process.last_exit, |pod| pod.last_exit.clone());
        Ok(WorkerStatus { id, pid, pod, last_exit: exit.map(|exit| connector.redactor().redact(&exit.cause)) })
    });

    Ok(ConnectorStatus {
        name: connector.meta.name.clone(),
        arn: connector.meta.arn.clone(),
        version: connector.meta.version.clone(),
        state: connector.state().to_string(),
        detail: connector.detail().map(str::to_owned),
        last_operation_error: connector.operations.last().and_then(|operation| operation.error.clone()),
        bootstrap_servers: connector.target.bootstrap_servers().to_owned(),
        configuration: mask(&connector.setup.configuration).0,
        workers: workers.collect::<Result<_>>()?,
        tasks: connector.tasks.clone(),
    })
}
