//! `/debug/pprof` profiles a broker under load.

use std::sync::atomic::{AtomicBool, Ordering};

use millrace_tests::harness::{http_get, proc, require};
use millrace_tests::raw::Conn;

use super::{TIMEOUT, produce, start};

#[test]
fn a_profile_of_a_busy_broker_names_its_functions() {
    let (broker, http) = start(&[]);
    let mut conn = Conn::open(broker.port()).unwrap();
    conn.create_and_wait("t", 1, &[]).unwrap();
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                produce(&mut conn, "t", 0, 1, 0);
            }
        });
        let graph = || {
            let (status, page) = http_get(http, "/debug/pprof?seconds=1", "*/*")?;
            anyhow::ensure!(status == 200 && page.starts_with("<svg") && page.trim_end().ends_with("</svg>"), "{page}");
            Ok(page.contains("net::connection::").then_some(()))
        };
        // pprof's standard path, as in its documentation.
        let top = || {
            let address = format!("http://127.0.0.1:{http}/debug/pprof/profile?seconds=1");
            let output = require::command("go").args(["tool", "pprof", "-top", "-cum", &address]).output()?;
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            Ok((text.contains("Type: cpu") && text.contains("net::connection::")).then_some(()))
        };
        let named = proc::wait_for("a flame graph with connections", TIMEOUT, graph)
            .and_then(|()| proc::wait_for("a profile with connections", TIMEOUT, top));
        done.store(true, Ordering::Relaxed);
        named.unwrap();
    });
    let (status, why) = http_get(http, "/debug/pprof?seconds=600", "*/*").unwrap();
    assert_eq!((status, why.as_str()), (400, "seconds must be a number from 1 to 60\n"));
    broker.stop().unwrap();
}
