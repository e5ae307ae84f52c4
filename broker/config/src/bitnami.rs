//! Users defined through the environment variables of Bitnami's Kafka image.

use std::collections::BTreeMap;

use millrace_metadata::scram::{MIN_ITERATIONS, ScramMechanism, ScramUser};
use millrace_security::sasl::jaas::JaasFile;
use millrace_security::sasl::{Credentials, Secret, credential, random_text, salted_password};

const CLIENTS: [&str; 2] = ["KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS"];
const INTER_BROKER: [&str; 2] = ["KAFKA_INTER_BROKER_USER", "KAFKA_INTER_BROKER_PASSWORD"];
const CONTROLLER: [&str; 2] = ["KAFKA_CONTROLLER_USER", "KAFKA_CONTROLLER_PASSWORD"];
pub const CLUSTER_ID: [&str; 2] = ["KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID"];
pub const JAAS_FILE: &str = "/opt/bitnami/kafka/config/kafka_jaas.conf";
/// That image's default for `sasl.enabled.mechanisms`.
pub const MECHANISMS: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";

pub fn is_bitnami_variable(name: &str) -> bool {
    [CLIENTS, INTER_BROKER, CONTROLLER, CLUSTER_ID].as_flattened().contains(&name)
}

/// The image's default user and password are never created.
pub struct Users {
    clients: Vec<Credentials>,
    inter_broker: Option<Credentials>,
    controller: Option<Credentials>,
}

impl Users {
    /// `None` if the variables define no user.
    pub fn read(variables: &BTreeMap<String, String>) -> Result<Option<Users>, String> {
        let pairs = |[users, passwords]: [&str; 2], separators: &[char]| {
            let list = |name: &str| -> Vec<&str> {
                variables
                    .get(name)
                    .map(|text| text.split(separators).filter(|s| !s.is_empty()).collect())
                    .unwrap_or_default()
            };

            let names = list(users);
            let secrets = list(passwords);
            if names.len() != secrets.len() {
                return Err(format!(
                    "{users} has {} entries, and {passwords} has {}; give each user one password",
                    names.len(),
                    secrets.len()
                ));
            }

            let pair =
                |(user, password): (&str, &str)| Credentials { user: user.to_owned(), password: Secret::new(password) };
            Ok(names.into_iter().zip(secrets).map(pair).collect::<Vec<_>>())
        };

        let clients = pairs(CLIENTS, &[',', ';', ' '])?;
        let users =
            Users { clients, inter_broker: pairs(INTER_BROKER, &[])?.pop(), controller: pairs(CONTROLLER, &[])?.pop() };
        Ok((!users.clients.is_empty() || users.inter_broker.is_some() || users.controller.is_some()).then_some(users))
    }

    /// Only the controller user can authenticate with PLAIN on the `controller_listeners`.
    pub fn login_modules(&self, controller_listeners: &[&str]) -> JaasFile {
        let mut file = JaasFile::default();
        file.add_server(None, self.inter_broker.as_ref(), &self.clients);
        for name in controller_listeners.iter() {
            file.add_server(Some(name), self.controller.as_ref(), &[]);
        }
        file
    }

    /// The initial users of a new cluster, for the SCRAM mechanisms in `enabled`.
    pub fn scram_users(&self, enabled: &str) -> Vec<ScramUser> {
        let mechanisms =
            [ScramMechanism::Sha256, ScramMechanism::Sha512].into_iter().filter(|m| enabled.contains(m.name()));
        let users = mechanisms.flat_map(|m| self.clients.iter().chain(&self.inter_broker).map(move |user| (m, user)));
        let scram = |(mechanism, Credentials { user, password }): (ScramMechanism, &Credentials)| {
            let salt = random_text(rand::random()).into_bytes();
            let salted = salted_password(mechanism, password.expose(), &salt, MIN_ITERATIONS);
            ScramUser {
                name: user.clone(),
                mechanism,
                credential: credential(mechanism, &salted, &salt, MIN_ITERATIONS),
            }
        };

        users.map(scram).collect()
    }
}
