//! Child processes of this program, for work whose memory and CPU time only the kernel can limit.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};

use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};
use tokio::process::{Child, Command};

const MEMORY_BYTES: u64 = 192 << 20;
/// For each record. The kernel counts whole seconds, so a record may get one more.
const CPU_SECONDS: u64 = 2;
/// This binary, even if an upgrade has replaced its file.
const PROGRAM: &str = "/proc/self/exe";

/// With pipes for its input and output. Dropping it kills the process.
pub fn spawn(flag: &str) -> io::Result<Child> {
    let mut command = Command::new(PROGRAM);
    command.arg0("millrace-broker").arg(flag).kill_on_drop(true);
    command.env_clear().env("TZ", "UTC");
    command.envs(std::env::var_os("LD_LIBRARY_PATH").map(|path| ("LD_LIBRARY_PATH", path)));

    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()
}

/// Fails if no limit has ended the process, as when an operator has killed it.
pub fn exceeded_limit(status: ExitStatus) -> io::Result<String> {
    match status.signal().and_then(Signal::from_named_raw) {
        Some(Signal::XCPU) => Ok(format!("{CPU_SECONDS} s of CPU time")),
        // A failed allocation aborts.
        Some(Signal::ABORT | Signal::SEGV) => Ok(format!("{} MiB of memory", MEMORY_BYTES >> 20)),
        _ => Err(io::Error::other(status.to_string())),
    }
}

/// The limits that a child sets for itself.
pub struct Limits {
    cpu_seconds: u64,
}

impl Limits {
    pub fn apply() -> io::Result<Limits> {
        // If the machine runs out of memory, the kernel should end this process and not the broker.
        let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
        set_limit(Resource::Core, 0)?;
        set_limit(Resource::Data, MEMORY_BYTES)?;

        Ok(Limits { cpu_seconds: 0 })
    }

    /// Grants the CPU time for one more record.
    pub fn begin_record(&mut self) -> io::Result<()> {
        let needed = clock_gettime(ClockId::ProcessCPUTime).tv_sec.unsigned_abs() + 1 + CPU_SECONDS;
        if needed > self.cpu_seconds {
            self.cpu_seconds = needed;
            set_limit(Resource::Cpu, needed)?;
        }
        Ok(())
    }
}

fn set_limit(resource: Resource, limit: u64) -> io::Result<()> {
    let maximum = getrlimit(resource).maximum;
    Ok(setrlimit(resource, Rlimit { current: Some(limit.min(maximum.unwrap_or(u64::MAX))), maximum })?)
}
