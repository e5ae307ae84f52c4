//! Process metrics: memory, threads and kernel counters.

use std::num::NonZero;
use std::time::{Duration, Instant};

use millrace_config::Level;
use prometheus::core::Collector;
use prometheus::process_collector::ProcessCollector;
use prometheus::proto::{MetricFamily, MetricType};
use rustix::time::{ClockId, clock_gettime};
use tikv_jemalloc_ctl::{epoch, stats};
use tokio::runtime::Handle;

use super::exposition::Page;
use super::series::{Series, set_value};

/// The minimum window of the idle ratio.
const WINDOW: Duration = Duration::from_secs(15);

const IDLE: Series =
    Series::gauge("millrace_worker_idle_ratio", "Recent idle ratio of the threads that serve clients.")
        .bean("kafka.server", "KafkaRequestHandlerPool", "RequestHandlerAvgIdlePercent")
        .also("kafka.network", "SocketServer", "NetworkProcessorAvgIdlePercent");
const CPUS: Series = Series::gauge("millrace_cpus", "CPUs available to the node.");
const LIMIT: Series = Series::gauge("millrace_memory_limit_bytes", "The value of memory.limit.");
const ALLOCATED: Series = Series::gauge("millrace_memory_allocated_bytes", "Memory allocated by the process.");
const RESIDENT: Series =
    Series::gauge("millrace_memory_resident_bytes", "Resident memory held by the allocator.").at(Level::PerBroker);
const PANICS: Series = Series::counter("millrace_panics_total", "Panics in any task or thread. Each one is a bug.");

const READ: Series = Series::foreign("kafka.server", "KafkaServer", "linux-disk-read-bytes");
const WRITTEN: Series = Series::foreign("kafka.server", "KafkaServer", "linux-disk-write-bytes");

const NANOS: f64 = 1e9;

/// State kept between scrapes.
pub struct Process {
    kernel: ProcessCollector,
    /// The last sample of the workers: its time, their total busy time and the idle ratio.
    sampled_at: Instant,
    busy: Duration,
    idle: f64,
}

impl Default for Process {
    fn default() -> Self {
        Self { kernel: ProcessCollector::for_self(), sampled_at: Instant::now(), busy: Duration::ZERO, idle: 1.0 }
    }
}

impl Process {
    /// Adds the process's series. `memory_limit` is `memory.limit` in bytes.
    pub fn collect(&mut self, page: &mut Page<'_>, memory_limit: u64) {
        page.foreign(self.kernel.collect().into_iter().map(with_exact_cpu).collect());
        page.one(&CPUS, std::thread::available_parallelism().map_or(1, NonZero::get));
        page.one(&PANICS, millrace_tasks::panic_count());
        page.one(&LIMIT, memory_limit);
        if let Ok(runtime) = Handle::try_current() {
            page.one(&IDLE, self.idle(&runtime));
        }
        page.many(&READ, |out| out.put(&[], disk_bytes("read_bytes")));
        page.many(&WRITTEN, |out| out.put(&[], disk_bytes("write_bytes")));

        // jemalloc refreshes its statistics only when the epoch advances.
        if epoch::advance().is_ok()
            && let (Ok(allocated), Ok(resident)) = (stats::allocated::read(), stats::resident::read())
        {
            page.one(&ALLOCATED, allocated);
            page.one(&RESIDENT, resident);
        }
    }

    fn idle(&mut self, runtime: &Handle) -> f64 {
        let metrics = runtime.metrics();
        let workers = metrics.num_workers();
        let elapsed = self.sampled_at.elapsed();
        if elapsed >= WINDOW || self.busy.is_zero() {
            let busy: Duration = (0..workers).map(|worker| metrics.worker_total_busy_duration(worker)).sum();
            let share = (busy - self.busy.min(busy)).as_secs_f64() / (elapsed.as_secs_f64() * workers.max(1) as f64);
            self.idle = (1.0 - share).clamp(0.0, 1.0);
            self.sampled_at = Instant::now();
            self.busy = busy;
        }
        self.idle
    }
}

/// The library reports whole seconds, too coarse for a rate over a short window.
fn with_exact_cpu(mut family: MetricFamily) -> MetricFamily {
    if family.name() == "process_cpu_seconds_total" {
        let spent = clock_gettime(ClockId::ProcessCPUTime);
        let seconds = spent.tv_sec as f64 + spent.tv_nsec as f64 / NANOS;
        for metric in family.mut_metric().iter_mut() {
            set_value(metric, MetricType::COUNTER, seconds);
        }
    }
    family
}

/// A counter from `/proc/self/io` (Kafka's `LinuxIoMetricsCollector.java`), or 0 if it is unavailable.
fn disk_bytes(name: &str) -> u64 {
    let text = std::fs::read_to_string("/proc/self/io").unwrap_or_default();
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.and_then(|value| value.trim().parse().ok()).unwrap_or(0)
}
