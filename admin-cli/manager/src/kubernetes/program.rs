//! A command with its files, as a pod that the `restricted` policy admits.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::{
    Deployment, DeploymentSpec, DeploymentStrategy, RollingUpdateDeployment, StatefulSet, StatefulSetSpec,
    StatefulSetUpdateStrategy,
};
use k8s_openapi::api::core::v1::{
    Affinity, Capabilities, Container, ContainerPort, EmptyDirVolumeSource, EnvFromSource, EnvVar, EnvVarSource,
    ObjectFieldSelector, PersistentVolumeClaimVolumeSource, PodSecurityContext, PodSpec, PodTemplateSpec, Probe,
    ResourceRequirements, SeccompProfile, Secret, SecretEnvSource, SecretVolumeSource, SecurityContext,
    TopologySpreadConstraint, Volume, VolumeMount,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use millrace_security::sigv4::hash;

use super::config::Config;
use super::objects::{
    COMPONENT_LABEL, Labels, MACHINE_LABEL, PROGRAM_LABEL, REVISION_ANNOTATION, ZONE_LABEL, label, labels, metadata,
    secret, selector,
};
use crate::process::Launch;

/// Holds [`Program::files`].
pub const FILES_DIR: &str = "/var/lib/millrace/secrets";
/// The working directory, which is the claim if there is one.
pub const WORK_DIR: &str = "/var/lib/millrace/work";
/// The variable with the pod's address.
pub const POD_IP: &str = "POD_IP";
const OPERATOR_FILES_DIR: &str = "/etc/millrace/files";
/// The user of the images.
const USER_ID: i64 = 1000;
/// Brokers refuse a key that others can read.
const FILE_MODE: i32 = 0o440;
/// A broker transfers its leaderships within this time, and a worker commits its offsets.
const GRACE_SECONDS: i64 = 60;
/// A rollout stops at a pod that exits within this time.
const MIN_READY_SECONDS: i32 = 5;

#[derive(Default)]
pub struct Program {
    /// Also the name of its StatefulSet or Deployment.
    pub name: String,
    pub instance: String,
    pub component: &'static str,
    pub image: String,
    /// Its variables are stored in a Secret.
    pub launch: Launch,
    pub init: Option<Init>,
    pub files: BTreeMap<String, Vec<u8>>,
    /// Further files, whose changes need no new pod.
    pub unversioned_files: BTreeMap<String, Vec<u8>>,
    pub cpu_millis: u64,
    pub memory_bytes: u64,
    pub claim: Option<String>,
    pub service_account: Option<String>,
    pub affinity: Option<Affinity>,
    pub ports: Vec<(&'static str, u16)>,
    pub readiness: Option<Probe>,
    pub liveness: Option<Probe>,
    pub annotations: Labels,
}

/// Runs before the program, which does not get its variables.
pub struct Init(pub Launch);

fn variables(launch: &Launch) -> Vec<(String, Vec<u8>)> {
    let all = launch.env.iter();
    all.map(|(name, value)| (name.to_string_lossy().into_owned(), value.as_encoded_bytes().to_vec())).collect()
}

fn secret_volume(name: &str, secret: &str) -> Volume {
    let source = SecretVolumeSource {
        secret_name: Some(secret.to_owned()),
        default_mode: Some(FILE_MODE),
        ..SecretVolumeSource::default()
    };
    Volume { name: name.to_owned(), secret: Some(source), ..Volume::default() }
}

fn empty_volume(name: &str) -> Volume {
    Volume { name: name.to_owned(), empty_dir: Some(EmptyDirVolumeSource::default()), ..Volume::default() }
}

impl Program {
    /// Those of its files, its variables, and the variables of [`Init`].
    pub(super) fn secret_names(program: &str) -> [String; 3] {
        [program.to_owned(), format!("{program}-env"), format!("{program}-init")]
    }

    pub(super) fn secrets(&self) -> Vec<Secret> {
        let [files, env, init] = Program::secret_names(&self.name);
        let mut secrets = vec![
            secret(&files, &self.instance, self.unversioned_files.clone().into_iter().chain(self.files.clone())),
            secret(&env, &self.instance, variables(&self.launch)),
        ];

        secrets.extend(self.init.as_ref().map(|Init(launch)| secret(&init, &self.instance, variables(launch))));
        secrets
    }

    /// Changes with everything that only a new pod applies.
    pub(super) fn revision(&self, config: &Config) -> String {
        let files: Vec<(&String, String)> = self.files.iter().map(|(name, bytes)| (name, hash(bytes))).collect();
        let variables: Vec<(String, String)> =
            variables(&self.launch).into_iter().map(|(name, value)| (name, hash(&value))).collect();

        // Serializing these types cannot fail.
        hash(&serde_json::to_vec(&(files, variables, self.pod(config))).unwrap_or_default())
    }

    pub(super) fn stateful_set(&self, config: &Config, restarts: bool) -> StatefulSet {
        let strategy = if restarts { "RollingUpdate" } else { "OnDelete" };
        let spec = StatefulSetSpec {
            replicas: Some(1),
            service_name: Some(self.instance.clone()),
            // Otherwise a pod that never becomes ready is not replaced.
            pod_management_policy: Some("Parallel".into()),
            update_strategy: Some(StatefulSetUpdateStrategy { type_: Some(strategy.into()), rolling_update: None }),
            selector: selector(PROGRAM_LABEL, &self.name),
            template: self.template(config, self.pod(config)),
            ..StatefulSetSpec::default()
        };
        StatefulSet { metadata: metadata(&self.name, &self.instance), spec: Some(spec), status: None }
    }

    /// Replaces one pod at a time, and spreads the pods where it can.
    pub(super) fn deployment(&self, config: &Config, replicas: usize) -> Deployment {
        let spread = |key: &str| TopologySpreadConstraint {
            max_skew: 1,
            topology_key: key.to_owned(),
            when_unsatisfiable: "ScheduleAnyway".into(),
            label_selector: Some(selector(PROGRAM_LABEL, &self.name)),
            ..TopologySpreadConstraint::default()
        };
        let pod = PodSpec {
            topology_spread_constraints: Some([ZONE_LABEL, MACHINE_LABEL].map(spread).into()),
            ..self.pod(config)
        };
        let rollout = RollingUpdateDeployment {
            max_surge: Some(IntOrString::Int(0)),
            max_unavailable: Some(IntOrString::Int(1)),
        };

        let spec = DeploymentSpec {
            replicas: Some(i32::try_from(replicas).unwrap_or(i32::MAX)),
            min_ready_seconds: Some(MIN_READY_SECONDS),
            strategy: Some(DeploymentStrategy { type_: Some("RollingUpdate".into()), rolling_update: Some(rollout) }),
            selector: selector(PROGRAM_LABEL, &self.name),
            template: self.template(config, pod),
            ..DeploymentSpec::default()
        };
        Deployment { metadata: metadata(&self.name, &self.instance), spec: Some(spec), status: None }
    }

    fn template(&self, config: &Config, pod: PodSpec) -> PodTemplateSpec {
        let mut labels = labels(&self.instance);
        labels.extend(label(COMPONENT_LABEL, self.component));
        labels.extend(label(PROGRAM_LABEL, &self.name));

        let mut annotations = self.annotations.clone();
        annotations.insert(REVISION_ANNOTATION.into(), self.revision(config));

        let metadata = ObjectMeta { labels: Some(labels), annotations: Some(annotations), ..ObjectMeta::default() };
        PodTemplateSpec { metadata: Some(metadata), spec: Some(pod) }
    }

    fn pod(&self, config: &Config) -> PodSpec {
        let [_, env, init_env] = Program::secret_names(&self.name);
        let port = |(name, port): &(&str, u16)| ContainerPort {
            name: Some((*name).to_owned()),
            container_port: (*port).into(),
            ..ContainerPort::default()
        };
        let main = Container {
            ports: Some(self.ports.iter().map(port).collect()),
            readiness_probe: self.readiness.clone(),
            liveness_probe: self.liveness.clone(),
            ..self.container(config, self.component, &self.launch, env)
        };
        let init = self.init.as_ref().map(|Init(launch)| vec![self.container(config, "init", launch, init_env)]);

        PodSpec {
            containers: vec![main],
            init_containers: init,
            volumes: Some(self.volumes(config).into_iter().map(|(volume, _)| volume).collect()),
            affinity: self.affinity.clone(),
            node_selector: Some(config.node_selector.clone()),
            tolerations: Some(config.tolerations.clone()),
            image_pull_secrets: Some(config.image_pull_secrets.clone()),
            service_account_name: self.service_account.clone(),
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            termination_grace_period_seconds: Some(GRACE_SECONDS),
            security_context: Some(PodSecurityContext {
                run_as_non_root: Some(true),
                run_as_user: Some(USER_ID),
                run_as_group: Some(USER_ID),
                fs_group: Some(USER_ID),
                fs_group_change_policy: Some("OnRootMismatch".into()),
                seccomp_profile: Some(SeccompProfile { type_: "RuntimeDefault".into(), localhost_profile: None }),
                ..PodSecurityContext::default()
            }),
            ..PodSpec::default()
        }
    }

    /// Each with its path.
    fn volumes(&self, config: &Config) -> Vec<(Volume, &'static str)> {
        let claimed = |claim: &String| Volume {
            name: "work".into(),
            persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
                claim_name: claim.clone(),
                read_only: None,
            }),
            ..Volume::default()
        };

        let mut volumes = vec![
            (self.claim.as_ref().map_or_else(|| empty_volume("work"), claimed), WORK_DIR),
            (secret_volume("secrets", &self.name), FILES_DIR),
            (empty_volume("tmp"), "/tmp"),
        ];
        volumes.extend(config.files_secret.as_ref().map(|secret| (secret_volume("files", secret), OPERATOR_FILES_DIR)));
        volumes
    }

    fn container(&self, config: &Config, name: &str, launch: &Launch, variables: String) -> Container {
        let words = [launch.program.as_os_str()].into_iter().chain(launch.args.iter().map(AsRef::as_ref));
        let mount = |(volume, path): (Volume, &str)| VolumeMount {
            name: volume.name,
            mount_path: path.to_owned(),
            ..VolumeMount::default()
        };
        let address = EnvVarSource {
            field_ref: Some(ObjectFieldSelector { field_path: "status.podIP".into(), api_version: None }),
            ..EnvVarSource::default()
        };
        let memory = ("memory".to_owned(), Quantity(self.memory_bytes.to_string()));
        let cpu = ("cpu".to_owned(), Quantity(format!("{}m", self.cpu_millis)));

        Container {
            name: name.to_owned(),
            image: Some(self.image.clone()),
            image_pull_policy: config.image_pull_policy.clone(),
            command: Some(words.map(|word| word.to_string_lossy().into_owned()).collect()),
            working_dir: Some(WORK_DIR.into()),
            env: Some(vec![EnvVar { name: POD_IP.into(), value: None, value_from: Some(address) }]),
            env_from: Some(vec![EnvFromSource {
                secret_ref: Some(SecretEnvSource { name: variables, optional: None }),
                ..EnvFromSource::default()
            }]),
            volume_mounts: Some(self.volumes(config).into_iter().map(mount).collect()),
            resources: Some(ResourceRequirements {
                requests: Some([cpu, memory.clone()].into()),
                limits: Some([memory].into()),
                claims: None,
            }),
            // The pod's status then has the cause of an exit.
            termination_message_policy: Some("FallbackToLogsOnError".into()),
            security_context: Some(SecurityContext {
                allow_privilege_escalation: Some(false),
                read_only_root_filesystem: Some(true),
                capabilities: Some(Capabilities { drop: Some(vec!["ALL".into()]), add: None }),
                ..SecurityContext::default()
            }),
            ..Container::default()
        }
    }
}
