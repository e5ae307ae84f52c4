//! The process: its memory, its threads, and what the kernel knows of it.

use std::num::NonZero;
use std::time::{Duration, Instant};

use millrace_config::Level;
use prometheus::core::Collector;
use prometheus::process_collector::ProcessCollector;
use prometheus::proto::{Counter, MetricFamily};
use rustix::time::{ClockId, clock_gettime};
use tikv_jemalloc_ctl::{epoch, stats};
use tokio::runtime::Handle;

use super::exposition::Page;
use super::series::Series;

/// Shares of idle time are those of at least so long.
const WINDOW: Duration = Duration::from_secs(15);

const IDLE: Series = Series::gauge(
    "millrace_worker_idle_ratio",
    "Share of the last seconds in which the threads that serve clients had nothing to do.",
)
.bean("kafka.server", "KafkaRequestHandlerPool", "RequestHandlerAvgIdlePercent")
.also("kafka.network", "SocketServer", "NetworkProcessorAvgIdlePercent");
const CPUS: Series = Series::gauge("millrace_cpus", "Processors that the node may use.");
const LIMIT: Series = Series::gauge("millrace_memory_limit_bytes", "What memory.limit allows.");
const ALLOCATED: Series = Series::gauge("millrace_memory_allocated_bytes", "Memory that the program uses.");
const RESIDENT: Series =
    Series::gauge("millrace_memory_resident_bytes", "Memory that the allocator holds for it.").at(Level::PerBroker);

const READ: Series = Series::foreign("kafka.server", "KafkaServer", "linux-disk-read-bytes");
const WRITTEN: Series = Series::foreign("kafka.server", "KafkaServer", "linux-disk-write-bytes");

const NANOS: f64 = 1e9;

/// What is remembered between scrapes.
pub struct Process {
    kernel: ProcessCollector,
    /// When the threads were last looked at, how long they had been busy, and what share was idle.
    looked: Instant,
    busy: Duration,
    idle: f64,
}

impl Default for Process {
    fn default() -> Self {
        Self { kernel: ProcessCollector::for_self(), looked: Instant::now(), busy: Duration::ZERO, idle: 1.0 }
    }
}

impl Process {
    /// Adds the series of the process, to which the settings give so much memory.
    pub fn collect(&mut self, page: &mut Page<'_>, memory_limit: u64) {
        page.foreign(self.kernel.collect().into_iter().map(with_exact_cpu).collect());
        page.one(&CPUS, std::thread::available_parallelism().map_or(1, NonZero::get));
        page.one(&LIMIT, memory_limit);
        if let Ok(runtime) = Handle::try_current() {
            page.one(&IDLE, self.idle(&runtime));
        }
        page.many(&READ, |out| out.put(&[], disk_bytes("read_bytes")));
        page.many(&WRITTEN, |out| out.put(&[], disk_bytes("write_bytes")));
        // The allocator's numbers are those of the last epoch.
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
        let passed = self.looked.elapsed();
        if passed >= WINDOW || self.busy.is_zero() {
            let busy: Duration = (0..workers).map(|worker| metrics.worker_total_busy_duration(worker)).sum();
            let share = (busy - self.busy.min(busy)).as_secs_f64() / (passed.as_secs_f64() * workers.max(1) as f64);
            self.idle = (1.0 - share).clamp(0.0, 1.0);
            (self.looked, self.busy) = (Instant::now(), busy);
        }
        self.idle
    }
}

/// The library counts whole seconds, of which the rate of a short time says nothing.
fn with_exact_cpu(mut family: MetricFamily) -> MetricFamily {
    if family.name() == "process_cpu_seconds_total" {
        let spent = clock_gettime(ClockId::ProcessCPUTime);
        let seconds = spent.tv_sec as f64 + spent.tv_nsec as f64 / NANOS;
        let mut counter = Counter::default();
        counter.set_value(seconds);
        family.mut_metric().iter_mut().for_each(|metric| metric.set_counter(counter.clone()));
    }
    family
}

/// What the kernel counts for this process (`LinuxIoMetricsCollector.java`); 0 where it does not tell.
fn disk_bytes(name: &str) -> u64 {
    let text = std::fs::read_to_string("/proc/self/io").unwrap_or_default();
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.and_then(|value| value.trim().parse().ok()).unwrap_or(0)
}
