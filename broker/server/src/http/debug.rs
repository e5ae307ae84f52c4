//! `/debug/…`: what the program is doing, for whoever wants to know why it is slow or large. Only programs on the same
//! machine are answered.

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

use super::{Caller, Shown, loggers, profile};

const NANOS: f64 = 1e9;

pub fn routes() -> Router<Shown> {
    Router::new()
        .route("/debug/heap", get(heap))
        .route("/debug/tasks", get(tasks))
        .merge(loggers::routes())
        .merge(profile::routes())
        .layer(middleware::from_fn(neighbours_only))
}

async fn neighbours_only(ConnectInfo(Caller(peer)): ConnectInfo<Caller>, request: Request, next: Next) -> Response {
    if is_here(peer.ip()) && is_direct(request.headers()) {
        next.run(request).await
    } else {
        (StatusCode::FORBIDDEN, "only for direct requests to localhost from the broker's own machine\n").into_response()
    }
}

fn is_here(peer: IpAddr) -> bool {
    peer.to_canonical().is_loopback()
}

/// Local proxies, and browsers that show a foreign page, also connect from loopback. Their headers give them away.
fn is_direct(headers: &HeaderMap) -> bool {
    let is_loopback = |host: &HeaderValue| {
        let Ok(authority) = Authority::try_from(host.as_bytes()) else { return false };
        let host = authority.host().trim_matches(['[', ']']);
        host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(is_here)
    };
    let is_relayed =
        |name: &str| name.starts_with("x-forwarded-") || ["forwarded", "origin", "via", "x-real-ip"].contains(&name);
    headers.get_all(header::HOST).iter().all(is_loopback)
        && !headers.keys().any(|name| is_relayed(name.as_str()))
        && headers.get("sec-fetch-site").is_none_or(|site| site == "none" || site == "same-origin")
}

/// What the allocator holds, in bytes.
async fn heap() -> Response {
    match held() {
        Ok(page) => page.into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response(),
    }
}

fn held() -> tikv_jemalloc_ctl::Result<String> {
    // The numbers are those of the last epoch.
    epoch::advance()?;
    let rows = [
        ("in use by the program", stats::allocated::read()?),
        ("in pages with something in use", stats::active::read()?),
        ("of the allocator itself", stats::metadata::read()?),
        ("in memory", stats::resident::read()?),
        ("mapped", stats::mapped::read()?),
        ("given back, addresses kept", stats::retained::read()?),
    ];
    Ok(rows.iter().map(|(what, bytes)| format!("{bytes:>14}  {what}\n")).collect())
}

/// Tasks, the threads that run them, and all other threads.
async fn tasks() -> String {
    let metrics = Handle::current().metrics();
    let mut page = format!(
        "tasks: {}\nthat wait for a thread: {}\n\nworker  busy s    slept\n",
        metrics.num_alive_tasks(),
        metrics.global_queue_depth()
    );
    for worker in 0..metrics.num_workers() {
        let busy = metrics.worker_total_busy_duration(worker).as_secs_f64();
        // Writing into a string does not fail.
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
    /// As in `ps`: R runs, S sleeps, D waits for the disk.
    state: char,
    cpu_s: f64,
}

/// The threads of this process, the busiest first; those that end meanwhile are left out.
fn threads() -> Vec<Thread> {
    let look = |dir: std::path::PathBuf| {
        let read = |file: &str| std::fs::read_to_string(dir.join(file)).ok();
        let state = read("stat")?.rsplit_once(") ")?.1.chars().next()?;
        let nanos: f64 = read("schedstat")?.split(' ').next()?.parse().ok()?;
        Some(Thread { name: read("comm")?.trim_end().to_owned(), state, cpu_s: nanos / NANOS })
    };
    let all = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let mut threads: Vec<Thread> = all.filter_map(|entry| look(entry.path())).collect();
    threads.sort_by(|a, b| b.cpu_s.total_cmp(&a.cpu_s));
    threads
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_are_not_answered() {
        let here = |ip: &str| is_here(ip.parse().unwrap());
        assert!(here("127.0.0.1") && here("127.9.0.1") && here("::1") && here("::ffff:127.0.0.1"));
        assert!(!here("10.0.0.1") && !here("::ffff:10.0.0.1") && !here("fe80::1") && !here("0.0.0.0"));
    }
}
