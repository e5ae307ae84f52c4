//! Runs a connector's workers as a Deployment, which Kubernetes scales, restarts and rolls.

use std::collections::BTreeMap;
use std::path::Path;

use super::progress::Progress;
use super::record::{Connector, Worker, WorkerPod};
use super::service::Connectors;
use super::worker::{self, Place};
use super::{plugin, staging};
use crate::error::{Context, Result};
use crate::kubernetes::objects::{instance_name, tcp_probe};
use crate::kubernetes::{FILES_DIR, Init, Kubernetes, PodState, Program, StateDir, WORK_DIR};
use crate::process::Launch;
use crate::{s3, secrets};

/// The chart's NetworkPolicy names the port and the component.
const REST_PORT: u16 = 8083;
const COMPONENT: &str = "connect-worker";
const BYTES_PER_MCU: u64 = 4 << 30;

pub fn name(connector: &Connector) -> String {
    instance_name(&connector.meta.name, connector.meta.id())
}

/// `None` once the right workers are running and healthy.
pub async fn workers(
    connectors: &Connectors,
    kubernetes: &Kubernetes,
    connector: &Connector,
) -> Result<Option<Progress>> {
    let count = connector.setup.worker_count;
    kubernetes.run_replicated(&program(connectors, kubernetes, connector).await?, count).await?;

    let mut pods = kubernetes.observe(&name(connector)).await?;
    pods.retain(|pod| !pod.is_terminating);
    let workers: Vec<Worker> = pods.iter().map(|pod| as_worker(connector, pod)).collect();
    if workers != connector.workers {
        connectors.store.set(&connector.meta.name, |connector| connector.workers = workers)?;
        return Ok(Some(Progress::Waiting("the workers' pods have changed".to_owned())));
    }

    for ((number, pod), worker) in (1..).zip(&pods).zip(&workers).filter(|((_, pod), _)| pod.is_current) {
        if pod.ip.is_none() || !connectors.client(connector, worker).is_healthy().await {
            return Ok(Some(unhealthy(connector, number, pod, kubernetes.config.start_timeout_ms())));
        }
    }

    if pods.is_empty() && kubernetes.is_overdue(&name(connector)) {
        let cause = format!("Deployment {} has no pod; `kubectl events` says why", name(connector));
        return Ok(Some(Progress::Rejected(cause)));
    }

    let current = pods.iter().filter(|pod| pod.is_current).count();
    let waiting =
        Progress::Waiting(format!("{current} of {count} workers of Deployment {} are up to date", name(connector)));
    Ok((current != count || pods.len() != count).then_some(waiting))
}

/// Returns whether all workers have exited.
pub async fn stop(kubernetes: &Kubernetes, connector: &Connector) -> Result<bool> {
    kubernetes.stop(&name(connector)).await?;
    Ok(kubernetes.observe(&name(connector)).await?.is_empty())
}

fn as_worker(connector: &Connector, pod: &PodState) -> Worker {
    let pod = Some(WorkerPod { name: pod.name.clone(), ip: pod.ip });
    Worker { port: REST_PORT, setup: connector.setup.worker.clone(), pod }
}

fn unhealthy(connector: &Connector, number: usize, pod: &PodState, timeout_ms: u64) -> Progress {
    let exit = pod.last_exit.as_ref().filter(|_| pod.failures > 0);

    match (exit, pod.start_failure(timeout_ms), pod.problem()) {
        (None, Some(cause), _) => Progress::Rejected(format!("worker {number} {cause}")),
        (None, None, Some(problem)) => Progress::Waiting(format!("worker {number} {problem}")),
        (exit, failure, _) => Progress::of_unhealthy(connector, number, exit, failure.is_some()),
    }
}

async fn program(connectors: &Connectors, kubernetes: &Kubernetes, connector: &Connector) -> Result<Program> {
    let setup = &connector.setup.worker;
    let mut environment = connectors.environment(connector, setup).await?;

    let plugins = std::mem::take(&mut environment.plugins);
    let mut urls = Vec::new();
    for (number, (id, installed)) in plugins.into_iter().enumerate() {
        let dir = connectors.dir(connector);
        let state =
            StateDir::load_or_create(&dir, &kubernetes.config, &format!("connectors/{}", name(connector))).await?;

        urls.push(staging::upload(&state, &dir, &id, installed).await?);
        environment.plugins.push((id, plugin::path(&staging::target(Path::new(WORK_DIR), number))));
    }

    let place = Place::Pod { port: REST_PORT, files: Path::new(FILES_DIR) };
    let own =
        worker::files(connector, setup, &environment, place)?.into_iter().map(|(name, text)| (name.to_owned(), text));
    // New pods have a new secret at once, and old ones only after a delay.
    let salt = connector.rest_password.expose();
    let files = own.chain(secrets::files(&connector.setup.configuration, salt));
    let replaced = connector.operation().map(|operation| secrets::files(&operation.origin.configuration, salt));

    Ok(Program {
        name: name(connector),
        instance: name(connector),
        component: COMPONENT,
        image: kubernetes.config.manager_image.clone(),
        launch: worker::command(connector, setup, &environment, place),
        init: if urls.is_empty() { None } else { Some(fetch(urls)?) },
        files: as_bytes(files),
        unversioned_files: as_bytes(replaced.into_iter().flatten()),
        cpu_millis: u64::from(setup.mcu_count) * 1000,
        memory_bytes: u64::from(setup.mcu_count) * BYTES_PER_MCU,
        ports: vec![("rest", REST_PORT)],
        readiness: Some(tcp_probe(REST_PORT)),
        ..Program::default()
    })
}

fn as_bytes(files: impl Iterator<Item = (String, String)>) -> BTreeMap<String, Vec<u8>> {
    files.map(|(name, text)| (name, text.into_bytes())).collect()
}

fn fetch(urls: Vec<String>) -> Result<Init> {
    let own = std::env::current_exe().context("failed to locate this program")?;
    Ok(Init(Launch { env: s3::variables(""), ..Launch::new(own).args([staging::FETCH_ARGUMENT]).args(urls) }))
}
