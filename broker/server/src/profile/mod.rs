//! CPU profiles from `rpprof`, as a flame graph or for `go tool pprof`.

mod flame;

use prost::Message;
use rpprof::{Frames, ProfilerGuard, ProfilerGuardBuilder, Report};

/// Samples per second of CPU time.
const FREQUENCY: i32 = 100;

/// Samples stacks until dropped. Only one can exist at a time.
pub struct Sampler(ProfilerGuard<'static>);

/// Symbolized samples.
pub struct Profile(Report);

#[derive(Debug, thiserror::Error)]
pub enum SamplerError {
    #[error("another profile is being taken; try again when it is done")]
    Busy,
    #[error("cannot start the profiler: {0}; restart with TMPDIR set to a writable directory")]
    Failed(rpprof::Error),
}

impl Sampler {
    /// # Errors
    /// The cause and its remedy.
    pub fn start() -> Result<Sampler, SamplerError> {
        // The signal handler calls libgcc, so it must not interrupt it. Some kernels have wrong unwind information for
        // the vDSO.
        let builder = ProfilerGuardBuilder::default().frequency(FREQUENCY).blocklist(&["libgcc", "vdso"]);
        builder.build().map(Sampler).map_err(|error| match error {
            rpprof::Error::Running => SamplerError::Busy,
            error => SamplerError::Failed(error),
        })
    }

    /// Stops and symbolizes. This can take seconds, so do not call it on a thread that serves clients.
    ///
    /// # Errors
    /// The profiler's temporary file cannot be read.
    pub fn finish(self) -> rpprof::Result<Profile> {
        let report = self.0.report().frames_post_processor(qualify_names).build();
        // The cache holds tens of megabytes of symbols.
        backtrace::clear_symbol_cache();
        report.map(Profile)
    }
}

impl Profile {
    /// Renders an SVG.
    pub fn flame_graph(&self) -> String {
        flame::draw(&self.0)
    }

    /// Encodes the profile for `go tool pprof`.
    ///
    /// # Errors
    /// As `rpprof` reports them.
    pub fn pprof(&self) -> rpprof::Result<Vec<u8>> {
        Ok(self.0.pprof()?.encode_to_vec())
    }
}

fn qualify_names(stack: &mut Frames) {
    for symbol in stack.frames.iter_mut().flatten() {
        if let Some(name) = qualified_name(&symbol.name(), &symbol.filename()) {
            symbol.name = Some(name.into_bytes());
        }
    }
}

/// Release builds keep line tables and unqualified names, so the module is derived from the file. Generic arguments are
/// dropped to merge a function's instances. `None` keeps the name.
fn qualified_name(name: &str, file: &str) -> Option<String> {
    let short = name.split('<').next().filter(|short| !short.is_empty() && !short.contains("::"))?;
    let (library, path) = file.strip_suffix(".rs")?.rsplit_once("/src/")?;
    let library = library.rsplit('/').next()?;
    // A dependency's directory name ends with its version.
    let is_version = |dash: &usize| library[dash + 1..].starts_with(|first: char| first.is_ascii_digit());
    let version = library.match_indices('-').map(|(at, _)| at).find(is_version);
    let library = &library[..version.unwrap_or(library.len())];
    let modules = path.split('/').filter(|part| !matches!(*part, "mod" | "lib" | "main"));
    Some([library].into_iter().chain(modules).chain([short]).collect::<Vec<_>>().join("::"))
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;
    use std::time::Duration;

    use rustix::time::{ClockId, clock_gettime};

    use super::*;

    /// Consumes this much CPU time, which is what drives the sampler.
    #[inline(never)]
    fn busy_with_sums(long: Duration) -> u64 {
        let cpu_time = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap();
        let (began, mut sum) = (cpu_time(), 0u64);
        while cpu_time() - began < long {
            sum = (0..100_000u64).fold(sum, |sum, n| black_box(sum.wrapping_mul(31) ^ n));
        }
        sum
    }

    #[test]
    fn both_formats_name_the_busy_function() {
        let sampler = Sampler::start().unwrap();
        assert!(matches!(Sampler::start(), Err(SamplerError::Busy)));
        black_box(busy_with_sums(Duration::from_millis(500)));
        let profile = sampler.finish().unwrap();
        assert!(profile.flame_graph().contains("::busy_with_sums"));
        let file = rpprof::protos::Profile::decode(profile.pprof().unwrap().as_slice()).unwrap();
        assert!(file.function.iter().any(|f| file.string_table[f.name as usize].ends_with("busy_with_sums")));
    }

    #[test]
    fn short_names_get_their_module() {
        let tokio = "/registry/tokio-util-0.10.0-alpha.3/src/runtime/mod.rs";
        for (name, file, qualified) in [
            ("run<a::B<C>>", tokio, Some("tokio-util::runtime::run")),
            ("poll_all", "broker/protocol/net/src/connection.rs", Some("net::connection::poll_all")),
            ("{closure#0}", "/rustc/1/library/core/src/lib.rs", Some("core::{closure#0}")),
            ("<a::B as c::D>::e", tokio, None),
            ("rocksdb::DB::Get", "", None),
            ("malloc", "/build/src/jemalloc.c", None),
        ] {
            assert_eq!(qualified_name(name, file).as_deref(), qualified);
        }
    }
}
