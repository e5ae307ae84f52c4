//! `/debug/…`: CPU, memory and task diagnostics, served only to local clients.

use std::fmt::Write;
use std::net::IpAddr;

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use tikv_jemalloc_ctl::{epoch, stats};
use tokio::runtime::Handle;

use super::{HttpState, PeerAddr, loggers, profile};

const NANOS: f64 = 1e9;

pub fn routes() -> Router<HttpState> {
    Router::new()
        .route("/debug/heap", get(heap))
        .route("/debug/tasks", get(tasks))
        .merge(loggers::routes())
        .merge(profile::routes())
        .layer(middleware::from_fn(require_local_client))
}

async fn require_local_client(
    ConnectInfo(PeerAddr(peer, _)): ConnectInfo<PeerAddr>,
    request: Request,
    next: Next,
) -> Response {
    if is_local(peer.ip()) && is_direct(request.headers()) {
        next.run(request).await
    } else {
        (StatusCode::FORBIDDEN, "only for direct requests to localhost from the broker's own machine\n").into_response()
    }
}

fn is_local(peer: IpAddr) -> bool {
    peer.to_canonical().is_loopback()
}

/// Local proxies, and browsers running another site's page, also connect from loopback. Their headers identify them.
fn is_direct(headers: &HeaderMap) -> bool {
    let is_loopback = |host: &HeaderValue| {
        let Ok(authority) = Authority::try_from(host.as_bytes()) else { return false };
        let host = authority.host().trim_matches(['[', ']']);
        host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(is_local)
    };
    let is_relayed =
        |name: &str| name.starts_with("x-forwarded-") || ["forwarded", "origin", "via", "x-real-ip"].contains(&name);
    headers.get_all(header::HOST).iter().all(is_loopback)
        && !headers.keys().any(|name| is_relayed(name.as_str()))
        && headers.get("sec-fetch-site").is_none_or(|site| site == "none" || site == "same-origin")
}

/// Allocator statistics, in bytes.
async fn heap() -> Response {
    match heap_stats() {
        Ok(page) => page.into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response(),
    }
}

fn heap_stats() -> tikv_jemalloc_ctl::Result<String> {
    // jemalloc refreshes its statistics only when the epoch advances.
    epoch::advance()?;
    let rows = [
        ("in use by the program", stats::allocated::read()?),
        ("in active pages", stats::active::read()?),
        ("allocator metadata", stats::metadata::read()?),
        ("resident", stats::resident::read()?),
        ("mapped", stats::mapped::read()?),
        ("released to the OS, address space retained", stats::retained::read()?),
    ];
    Ok(rows.iter().map(|(what, bytes)| format!("{bytes:>14}  {what}\n")).collect())
}

/// Runtime task and worker statistics, and the CPU time of every thread.
async fn tasks() -> String {
    let metrics = Handle::current().metrics();
    let mut page = format!(
        "tasks: {}\nin the global queue: {}\n\nworker  busy s    parks\n",
        metrics.num_alive_tasks(),
        metrics.global_queue_depth()
    );
    for worker in 0..metrics.num_workers() {
        let busy = metrics.worker_total_busy_duration(worker).as_secs_f64();
        // Writing to a string cannot fail.
        let _ = writeln!(page, "{worker:<6}{busy:>8.1}{:>9}", metrics.worker_park_count(worker));
    }
    page += "\nthread            state     CPU s\n";
    for Thread { name, state, cpu_s } in threads() {
        let _ = writeln!(page, "{name:<18}{state:<5}{cpu_s:>10.2}");
    }
    page
}

struct Thread {
    name: String,
    /// As in `ps`: R running, S sleeping, D waiting for disk I/O.
    state: char,
    cpu_s: f64,
}

/// The process's threads, busiest first. Skips threads that exit during the scan.
fn threads() -> Vec<Thread> {
    let read_thread = |dir: std::path::PathBuf| {
        let read = |file: &str| std::fs::read_to_string(dir.join(file)).ok();
        let state = read("stat")?.rsplit_once(") ")?.1.chars().next()?;
        let nanos: f64 = read("schedstat")?.split(' ').next()?.parse().ok()?;
        Some(Thread { name: read("comm")?.trim_end().to_owned(), state, cpu_s: nanos / NANOS })
    };
    let all = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let mut threads: Vec<Thread> = all.filter_map(|entry| read_thread(entry.path())).collect();
    threads.sort_by(|a, b| b.cpu_s.total_cmp(&a.cpu_s));
    threads
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_addresses_are_local() {
        let local = |ip: &str| is_local(ip.parse().unwrap());
        assert!(local("127.0.0.1") && local("127.9.0.1") && local("::1") && local("::ffff:127.0.0.1"));
        assert!(!local("10.0.0.1") && !local("::ffff:10.0.0.1") && !local("fe80::1") && !local("0.0.0.0"));
    }
}
