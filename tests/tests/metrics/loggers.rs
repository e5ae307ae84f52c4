//! Log levels change at runtime, also on nodes without a Kafka listener.

use std::io::{Read, Write};
use std::net::TcpStream;

use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, free_port, http_get, http_put};

use super::{TIMEOUT, start};

#[test]
fn log_levels_of_a_controller_only_node_change_over_http() {
    let http = free_port().unwrap();
    let mut plan = Plan::split(Peer::Millrace, 1, 1);
    let controller = *plan.prepare().unwrap().ids().iter().max().unwrap();
    plan = plan.set_on(controller, "http.listeners", &format!("127.0.0.1:{http}"));
    let mut cluster = Cluster::start(&plan).unwrap();
    let level = || {
        let (_, page) = http_get(http, "/debug/loggers", "*/*").unwrap();
        let line = page.lines().find_map(|line| line.strip_prefix("openraft ")).unwrap_or_default();
        line.trim().to_owned()
    };
    assert_eq!(level(), "ERROR");
    assert!(!cluster.log_text(controller).contains("DEBUG"));
    let put = |name: &str, level: &str| http_put(http, &format!("/debug/loggers/{name}"), level).unwrap();
    assert_eq!(put("openraft", "debug"), (200, "openraft DEBUG\n".to_owned()));
    cluster.wait("a DEBUG line", TIMEOUT, |c| Ok(c.log_text(controller).contains("DEBUG").then_some(()))).unwrap();
    assert_eq!(put("openraft", ""), (200, "openraft ERROR\n".to_owned()));
    assert_eq!(level(), "ERROR");
    assert_eq!(put("openraft", "LOUD").0, 400);
    assert_eq!(put("kafka", "INFO").0, 404);
}

#[test]
fn debug_routes_refuse_proxies_and_foreign_pages() {
    let (broker, http) = start(&[]);
    let status = |headers: &str| {
        let mut stream = TcpStream::connect(("127.0.0.1", http)).unwrap();
        write!(stream, "PUT /debug/loggers/root HTTP/1.0\r\n{headers}\r\ncontent-length: 4\r\n\r\nINFO").unwrap();
        let mut head = [0; 12];
        stream.read_exact(&mut head).unwrap();
        String::from_utf8_lossy(&head[9..]).into_owned()
    };
    for headers in ["host: localhost:9644", "host: 127.0.0.1", "host: [::1]:9644", "sec-fetch-site: none"] {
        assert_eq!(status(headers), "200", "{headers}");
    }
    for headers in [
        "host: other.example",
        "host: localhost.other.example",
        "origin: http://other.example",
        "sec-fetch-site: cross-site",
        "x-forwarded-for: 192.0.2.1",
        "forwarded: for=192.0.2.1",
    ] {
        assert_eq!(status(headers), "403", "{headers}");
    }
    broker.stop().unwrap();
}
