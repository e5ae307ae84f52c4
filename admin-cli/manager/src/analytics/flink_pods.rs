//! A run's own Flink cluster, in Flink's standalone deployment for Kubernetes: a JobManager and its TaskManagers. The
//! runner submits the job to it, and restores the job from S3 after any failure.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use k8s_openapi::api::core::v1::Service;
use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};
use serde::{Deserialize, Serialize};

use super::application::Application;
use super::run::RUNS;
use super::runner::Runner;
use super::spec::Spec;
use crate::error::{Context, Error, Result};
use crate::files;
use crate::kubernetes::objects::{headless_service, instance_name, pod_host, service_port, tcp_probe};
use crate::kubernetes::{FILES_DIR, Kubernetes, POD_IP, Program};

/// In the run's directory. It is written before the first object is created.
const SHAPE_FILE: &str = "flink-cluster.json";
/// The one key that all processes of the run present and trust. Flink has no other authentication.
const KEYSTORE_FILE: &str = "flink.p12";
/// The file itself is private.
const KEYSTORE_PASSWORD: &str = "millrace";
const REST_PORT: u16 = 8081;
const JOB_MANAGER: &str = "jobmanager";
const TASK_MANAGER: &str = "taskmanager";

/// A TaskManager is one of AWS's KPUs.
const TASK_MANAGER_BYTES: u64 = 4 << 30;
const JOB_MANAGER_BYTES: u64 = 2 << 30;
const DEFAULTS: [(&str, &str); 15] = [
    ("jobmanager.bind-host", "0.0.0.0"),
    ("rest.bind-address", "0.0.0.0"),
    ("taskmanager.bind-host", "0.0.0.0"),
    ("security.delegation.tokens.enabled", "false"),
    ("taskmanager.cpu.cores", "1"),
    ("taskmanager.memory.framework.heap.size", "128m"),
    ("taskmanager.memory.framework.off-heap.size", "128m"),
    ("taskmanager.memory.task.heap.size", "2432m"),
    ("taskmanager.memory.task.off-heap.size", "0m"),
    ("taskmanager.memory.managed.size", "512m"),
    ("taskmanager.memory.network.min", "256m"),
    ("taskmanager.memory.network.max", "256m"),
    ("taskmanager.memory.jvm-metaspace.size", "256m"),
    ("taskmanager.memory.jvm-overhead.min", "384m"),
    ("taskmanager.memory.jvm-overhead.max", "384m"),
];

type FlinkSettings = BTreeMap<String, String>;

/// What stays the same for a whole run, although an update changes the application first.
#[derive(Serialize, Deserialize)]
struct Shape {
    settings: FlinkSettings,
    task_managers: usize,
}

pub struct FlinkPods<'a> {
    kubernetes: &'a Kubernetes,
    instance: String,
    dir: PathBuf,
}

impl<'a> FlinkPods<'a> {
    /// `dir` is the application's directory.
    pub fn new(kubernetes: &'a Kubernetes, application: &Application, dir: &Path, run: u64) -> FlinkPods<'a> {
        let instance = format!("{}-{run}", instance_name(&application.name, &application.id));
        FlinkPods { kubernetes, instance, dir: dir.join(RUNS).join(run.to_string()) }
    }

    fn program_name(&self, component: &str) -> String {
        format!("{}-{component}", self.instance)
    }

    fn host(&self) -> String {
        pod_host(&self.program_name(JOB_MANAGER), &self.kubernetes.host(&self.instance))
    }

    /// Decides the cluster's size and settings. Returns the settings with which the runner reaches it.
    pub fn plan(&self, spec: &Spec) -> Result<FlinkSettings> {
        let is_memory = |key: &String| key.starts_with("taskmanager.memory.") || key.starts_with("jobmanager.memory.");
        if let Some(key) = spec.flink().into_keys().find(is_memory) {
            return Err(Error::Invalid(format!(
                "on Kubernetes, the manager sets {key}; raise the Parallelism instead"
            )));
        }

        let slots = spec.descriptive.parallelism_per_kpu.unwrap_or(1).max(1);
        let task_managers = spec.parallelism.unwrap_or(1).div_ceil(slots) as usize;

        let mut settings: FlinkSettings =
            DEFAULTS.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        settings.insert("taskmanager.numberOfTaskSlots".into(), slots.to_string());
        settings.extend(spec.flink());
        settings.extend(self.connection(Path::new(FILES_DIR)));

        files::create_dir(&self.dir)?;
        if !self.dir.join(SHAPE_FILE).exists() {
            files::write(&self.dir.join(KEYSTORE_FILE), keystore(&self.host())?)?;
            files::write_json(&self.dir.join(SHAPE_FILE), &Shape { settings, task_managers })?;
        }
        Ok(self.connection(&self.dir))
    }

    /// The settings that all processes share. `dir` holds the keystore.
    fn connection(&self, dir: &Path) -> FlinkSettings {
        let keystore = dir.join(KEYSTORE_FILE).display().to_string();
        let mut settings = FlinkSettings::new();
        let mut set = |key: &str, value: &str| settings.insert(key.to_owned(), value.to_owned());

        set("jobmanager.rpc.address", &self.host());
        set("rest.address", &self.host());
        set("rest.port", &REST_PORT.to_string());
        // As in the embedded cluster, because these processes have the same class path.
        set(
            "classloader.parent-first-patterns.additional",
            "org.apache.kafka.;com.amazonaws.services.kinesisanalytics.runtime.",
        );

        set("security.ssl.algorithms", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256");
        set("security.ssl.rest.authentication-enabled", "true");
        // TaskManagers have no names, and only this one certificate is trusted.
        set("security.ssl.verify-hostname", "false");
        for scope in ["security.ssl.internal", "security.ssl.rest"] {
            set(&format!("{scope}.enabled"), "true");
            set(&format!("{scope}.key-password"), KEYSTORE_PASSWORD);
            for store in ["keystore", "truststore"] {
                set(&format!("{scope}.{store}"), &keystore);
                set(&format!("{scope}.{store}-password"), KEYSTORE_PASSWORD);
            }
        }
        settings
    }

    /// Returns whether a job can be submitted.
    ///
    /// # Errors
    /// If a pod cannot start.
    pub async fn ensure_running(&self, runner: &Runner, log_level: &str, env: &[(OsString, OsString)]) -> Result<bool> {
        let file = self.dir.join(SHAPE_FILE);
        let shape: Shape =
            files::read_json(&file)?.ok_or_else(|| Error::Failed(format!("{} is missing", file.display())))?;
        let keystore = self.dir.join(KEYSTORE_FILE);
        let files = BTreeMap::from([
            // JSON is YAML.
            ("config.yaml".to_owned(), serde_json::to_vec_pretty(&shape.settings).at(&file)?),
            (KEYSTORE_FILE.to_owned(), std::fs::read(&keystore).at(&keystore)?),
        ]);

        let program = |component: &'static str, main_class: &str, heap: &str| {
            let options = [heap, &format!("-Dmillrace.log.level={log_level}")];
            let mut launch =
                runner.command(main_class, Path::new("/tmp"), &[], &options).args(["--configDir", FILES_DIR]);
            launch.env.extend_from_slice(env);

            Program {
                name: self.program_name(component),
                instance: self.instance.clone(),
                component,
                image: self.kubernetes.config.manager_image.clone(),
                launch,
                files: files.clone(),
                ..Program::default()
            }
        };

        let job_manager = Program {
            cpu_millis: 500,
            memory_bytes: JOB_MANAGER_BYTES,
            ports: vec![("rest", REST_PORT)],
            readiness: Some(tcp_probe(REST_PORT)),
            ..program(
                JOB_MANAGER,
                "org.apache.flink.runtime.entrypoint.StandaloneSessionClusterEntrypoint",
                "-Xmx1280m",
            )
        };
        let mut task_manager = Program {
            cpu_millis: 1000,
            memory_bytes: TASK_MANAGER_BYTES,
            ..program(TASK_MANAGER, "org.apache.flink.runtime.taskexecutor.TaskManagerRunner", "-Xmx2560m")
        };
        task_manager.launch.args.push(format!("-Dtaskmanager.host=$({POD_IP})").into());

        self.kubernetes.apply(&headless_service(&self.instance, vec![service_port("rest", REST_PORT)])).await?;
        // Two JobManagers would both commit the job's output.
        self.kubernetes.run_single(&job_manager, true).await?;
        self.kubernetes.run_replicated(&task_manager, shape.task_managers).await?;
        self.is_ready(shape.task_managers + 1).await
    }

    async fn is_ready(&self, count: usize) -> Result<bool> {
        let mut pods = self.kubernetes.observe(&self.instance).await?;
        for program in [JOB_MANAGER, TASK_MANAGER].map(|component| self.program_name(component)) {
            if !pods.iter().any(|pod| pod.program == program) && self.kubernetes.is_overdue(&program) {
                return Err(Error::Failed(format!("{program} has no pod; `kubectl events` says why")));
            }
        }
        pods.retain(|pod| pod.is_current && !pod.is_terminating);

        for pod in pods.iter().filter(|pod| !pod.is_ready) {
            if let Some(cause) = pod.start_failure(self.kubernetes.config.start_timeout_ms()) {
                return Err(Error::Failed(format!("Flink's pod {} {cause}", pod.name)));
            }
        }
        Ok(pods.iter().filter(|pod| pod.is_ready).count() >= count)
    }

    /// Returns whether all pods have exited.
    pub async fn delete(&self) -> Result<bool> {
        if !self.dir.join(SHAPE_FILE).exists() {
            return Ok(true);
        }

        for component in [TASK_MANAGER, JOB_MANAGER] {
            self.kubernetes.stop(&self.program_name(component)).await?;
        }
        self.kubernetes.delete::<Service>(&self.instance).await?;
        Ok(self.kubernetes.observe(&self.instance).await?.is_empty())
    }
}

fn keystore(host: &str) -> Result<Vec<u8>> {
    const FAILED: &str = "failed to generate Flink's certificate";

    let made = rcgen::generate_simple_self_signed([host.to_owned()]).context(FAILED)?;
    let key = PrivateKey::from_der(&made.signing_key.serialize_der()).context(FAILED)?;
    let certificate = Certificate::from_der(made.cert.der()).context(FAILED)?;

    let mut store = KeyStore::new();
    store.add_entry(
        "flink",
        KeyStoreEntry::PrivateKeyChain(PrivateKeyChain::new(b"flink".to_vec(), key, [certificate])),
    );
    store.writer(KEYSTORE_PASSWORD).write().context(FAILED)
}
