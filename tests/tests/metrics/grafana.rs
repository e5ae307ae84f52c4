//! Grafana's dashboard, data source and mounts in `docker/compose.yml` are consistent.

use std::fs;
use std::path::Path;

use millrace_tests::harness::repo_root;
use serde_json::Value;

/// The provisioning directory of Grafana's image.
const PROVISIONING: &str = "/etc/grafana/provisioning";

/// A file of `docker/`.
fn read(path: &str) -> Value {
    let text = fs::read_to_string(repo_root().join("docker").join(path)).unwrap();
    serde_saphyr::from_str(&text).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Collects every `datasource` field below `value`.
fn sources<'a>(value: &'a Value, found: &mut Vec<&'a Value>) {
    match value {
        Value::Object(fields) => {
            found.extend(fields.get("datasource"));
            fields.values().for_each(|inner| sources(inner, found));
        }
        Value::Array(values) => values.iter().for_each(|inner| sources(inner, found)),
        _ => {}
    }
}

#[test]
fn the_dashboard_is_provisioned_with_its_data_source() {
    let services = &read("compose.yml")["services"];
    let grafana = &services["grafana"];
    let mounts = grafana["volumes"].as_array().unwrap().iter().map(|mount| mount.as_str().unwrap());
    let mounts: Vec<(&str, &str)> =
        mounts.map(|mount| mount.strip_suffix(":ro").unwrap().split_once(':').unwrap()).collect();
    let file_at = |path: &str| mounts.iter().find(|(_, inside)| *inside == path).map(|(file, _)| *file);
    let given = |kind: &str| read(file_at(&format!("{PROVISIONING}/{kind}/millrace.yml")).unwrap());

    // The dashboard uses Grafana's first Prometheus data source.
    let home = grafana["environment"]["GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH"].as_str().unwrap();
    let dashboard = read(file_at(home).unwrap());
    let variable = &dashboard["templating"]["list"][0];
    assert_eq!((&variable["type"], &variable["name"]), (&"datasource".into(), &"datasource".into()));
    let mut named = Vec::new();
    sources(&dashboard, &mut named);
    assert!(named.len() > 50);
    for source in named {
        assert_eq!((&source["type"], &source["uid"]), (&variable["query"], &"${datasource}".into()));
    }
    let source = &given("datasources")["datasources"][0];
    assert_eq!((&source["type"], &source["isDefault"]), (&variable["query"], &true.into()));
    let address = source["url"].as_str().unwrap().strip_prefix("http://").unwrap();
    let (service, port) = address.split_once(':').unwrap();
    let published = services[service]["ports"][0].as_str().unwrap();
    assert!(published.ends_with(&format!(":{port}")), "{address} is not {published}");
    assert_eq!(source["jsonData"]["timeInterval"], read("prometheus/prometheus.yml")["global"]["scrape_interval"]);

    let folder = &given("dashboards")["providers"][0]["options"]["path"];
    assert_eq!(folder.as_str(), Path::new(home).parent().unwrap().to_str());
    for service in services.as_object().unwrap().values() {
        let ports = service["ports"].as_array().into_iter().flatten();
        ports.for_each(|port| assert!(port.as_str().unwrap().starts_with("127.0.0.1:"), "{port} is open to others"));
    }
}

#[test]
fn a_panel_without_data_says_why() {
    let reference = fs::read_to_string(repo_root().join("docs/reference/metrics.md")).unwrap();
    // The level of the first series in a query, unless it is the default.
    let level = |target: &Value| {
        let expression = target["expr"].as_str().unwrap();
        reference.lines().find_map(|line| match Vec::from_iter(line.split('|').map(str::trim))[..] {
            [_, _, name, level, ..] if level.starts_with("PER_") && expression.contains(name.trim_matches('`')) => {
                Some(level)
            }
            _ => None,
        })
    };
    let (dashboard, mut detailed) = (read("grafana/millrace.json"), 0);
    for panel in dashboard["panels"].as_array().unwrap() {
        let Some(targets) = panel["targets"].as_array() else { continue };
        let (title, no_value) =
            (&panel["title"], panel["fieldConfig"]["defaults"]["noValue"].as_str().unwrap_or_default());
        if panel["type"] == "stat" {
            // A range query would show the last value from before an outage.
            assert!(no_value == "unknown" && targets.iter().all(|target| target["instant"] == true), "{title}");
        } else if let Some(levels) = targets.iter().map(level).collect::<Option<Vec<_>>>() {
            assert!(no_value.ends_with(&format!("metrics.level={}", levels[0])), "{title}");
            detailed += 1;
        }
    }
    assert!(detailed >= 5, "{detailed}");
}
