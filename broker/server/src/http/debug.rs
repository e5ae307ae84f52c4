//! `/debug/…`: CPU, memory and task diagnostics, served only to local clients.

use std::fmt::Write;
use std::sync::Weak;

use axum::Router;
use axum::extract::{Extension, Request, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use millrace_http::Peer;
use millrace_http::origin::{self, Host};
use millrace_security::Principal;
use millrace_security::audit::{self, Entry, Event, Outcome};
use tikv_jemalloc_ctl::{epoch, stats};
use tokio::runtime::Handle;

use super::{HttpState, loggers, profile};

const NANOS: f64 = 1e9;

pub fn routes() -> Router<HttpState> {
    Router::new()
        .route("/debug/heap", get(heap))
        .route("/debug/services", get(services))
        .route("/debug/tasks", get(tasks))
        .merge(loggers::routes())
        .merge(profile::routes())
        .layer(middleware::from_fn(require_local_client))
}

async fn services(State(state): State<HttpState>) -> String {
    match state.services.get().and_then(Weak::upgrade) {
        Some(services) => services.to_string(),
        None => "no service runs\n".to_owned(),
    }
}

async fn require_local_client(Extension(peer): Extension<Peer>, request: Request, next: Next) -> Response {
    const REFUSAL: &str = "only for direct requests to localhost from the broker's own machine\n";
    let (request, body) = request.into_parts();
    let address = peer.address.ip();
    let path = request.uri.path().to_owned();
    let entry = |event, outcome| Entry::new(event, "Debug", address, outcome).by(&Principal::anonymous()).on(&path);

    if !origin::is_unforwarded_loopback(&request, address) || is_from_other_site(&request) {
        audit::record(|| entry(Event::Denial, Outcome::Denied).because(REFUSAL.trim_end()));
        return (StatusCode::FORBIDDEN, REFUSAL).into_response();
    }

    let is_change = !request.method.is_safe();
    let response = next.run(Request::from_parts(request, body)).await;
    if is_change {
        audit::record(|| {
            entry(Event::Change, if response.status().is_success() { Outcome::Success } else { Outcome::Failure })
        });
    }
    response
}

/// A browser that runs another site's page also connects from loopback.
fn is_from_other_site(request: &Parts) -> bool {
    let headers = &request.headers;
    (headers.contains_key(header::HOST) && Host::of(request) != Host::Loopback)
        || headers.contains_key(header::ORIGIN)
        || headers.get("sec-fetch-site").is_some_and(|site| site != "none" && site != "same-origin")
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
