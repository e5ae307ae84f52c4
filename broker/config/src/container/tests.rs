use super::*;
use crate::Settings;

fn read(files: &[(&str, &str)], variables: &[(&str, &str)]) -> Result<(Container, Settings), String> {
    let root = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = root.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let container = Container::read(root.path(), variables.collect()).map_err(|error| error.to_string())?;
    let settings = Settings::load(container.file.as_deref(), container.variables.iter().cloned(), &[]).unwrap();
    Ok((container, settings))
}

fn value<'a>(settings: &'a Settings, key: &str) -> &'a str {
    &settings.explicit(key).unwrap_or_else(|| panic!("{key} is not set")).value
}

#[test]
fn a_password_file_is_decoded() {
    let variables = [("KAFKA_SSL_KEYSTORE_FILENAME", "a.jks"), ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "creds")];
    let (_, settings) = read(&[("etc/kafka/secrets/creds", "\u{feff}se cret\r\n\r\n")], &variables).unwrap();
    assert_eq!(value(&settings, "ssl.keystore.password"), "se cret");
    assert!(value(&settings, "ssl.keystore.location").ends_with("/etc/kafka/secrets/a.jks"));
    assert!(read(&[], &variables).unwrap_err().contains("KAFKA_SSL_KEYSTORE_CREDENTIALS"));
}

#[test]
fn bitnamis_files_are_found_by_name() {
    let files = [
        ("bitnami/kafka/config/server.properties", "num.partitions=4"),
        ("opt/bitnami/kafka/config/certs/kafka.keystore.jks", ""),
        ("opt/bitnami/kafka/config/certs/kafka.keystore.key", "key"),
    ];
    let variables = [("KAFKA_CERTIFICATE_PASSWORD", "all"), ("KAFKA_CFG_SSL_KEY_PASSWORD", "own")];
    let (_, settings) = read(&files, &variables).unwrap();
    assert!(value(&settings, "ssl.keystore.location").ends_with("/certs/kafka.keystore.jks"));
    let values = ["num.partitions", "ssl.keystore.password", "ssl.key.password"].map(|key| value(&settings, key));
    assert_eq!(values, ["4", "all", "own"]);
    let (_, settings) = read(&files, &[("KAFKA_TLS_TYPE", "pem")]).unwrap();
    assert_eq!((value(&settings, "ssl.keystore.key"), settings.explicit("ssl.keystore.location")), ("key", None));
}

#[test]
fn commands_supply_values() {
    let listeners = ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://_{HOSTNAME_COMMAND}:_{PORT_COMMAND}");
    let host = ("HOSTNAME_COMMAND", "echo a.b | cut -d. -f2");
    let others = [("PORT_COMMAND", "echo 7"), ("BROKER_ID_COMMAND", "echo 3"), ("RACK_COMMAND", "echo r")];
    let (_, settings) = read(&[], &[&[listeners, host][..], &others].concat()).unwrap();
    let values = ["advertised.listeners", "node.id", "broker.rack"].map(|key| value(&settings, key));
    assert_eq!(values, ["PLAINTEXT://b:7", "3", "r"]);
    assert_eq!(value(&read(&[], &[host]).unwrap().1, "advertised.listeners"), "PLAINTEXT://b:9092");
    assert!(read(&[], &[listeners, host]).unwrap_err().contains("set PORT_COMMAND"));
    assert!(read(&[], &[("HOSTNAME_COMMAND", "false | cat")]).unwrap_err().contains("printed nothing"));
}

#[test]
fn format_arguments_apply_at_startup() {
    let saved = ("tmp/kafka-storage-format", "--ignore-formatted\0-t\0id\0--add-scram=M=[password=a b]\0-c\0file\0");
    let given = ("STORAGE_FORMAT_ARGS", "--initial-controllers 1@[::1]:9093:dir,2@b:9093 -S other");
    let (container, settings) = read(&[saved], &[given]).unwrap();
    assert_eq!(container.add_scram, ["M=[password=a b]", "other"]);
    assert_eq!(container.new_cluster_id.as_deref(), Some("id"));
    assert_eq!(value(&settings, "controller.quorum.voters"), "1@[::1]:9093,2@b:9093");
    assert!(read(&[], &[("STORAGE_FORMAT_ARGS", "--add-scram")]).unwrap_err().contains("needs a value"));
}

#[test]
fn bitnamis_defaults_rank_below_the_file() {
    let store = ("opt/bitnami/kafka/config/certs/kafka.keystore.jks", "");
    let (_, settings) =
        read(&[store, ("run/secret", "pw\n")], &[("KAFKA_CERTIFICATE_PASSWORD_FILE", "/run/secret")]).unwrap();
    assert_eq!(["ssl.client.auth", "ssl.key.password"].map(|key| value(&settings, key)), ["required", "pw"]);
    let file = ("bitnami/kafka/config/server.properties", "ssl.client.auth=none\nssl.keystore.location=/own");
    let (_, settings) = read(&[store, file], &[]).unwrap();
    assert_eq!(["ssl.client.auth", "ssl.keystore.location"].map(|key| value(&settings, key)), ["none", "/own"]);
}

#[test]
fn a_listeners_variable_overrides_the_file() {
    let key = "listener.name.sasl_ssl.ssl.client.auth";
    let file = ("mnt/shared/config/server.properties", &*format!("listeners=SASL_SSL://:9094\n{key}=none"));
    let (_, settings) = read(&[file], &[("KAFKA_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH", "required")]).unwrap();
    assert_eq!(value(&settings, key), "required");
}

#[test]
fn a_clients_security_protocol_is_reported() {
    let (_, settings) = read(&[], &[("KAFKA_SECURITY_PROTOCOL", "SSL")]).unwrap();
    assert!(settings.unknown_variables().concat().contains("KAFKA_SECURITY_PROTOCOL"));
}
