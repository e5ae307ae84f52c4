//! A sampling CPU profiler, with flame graph and `go tool pprof` output.

mod flame;
mod pprof;
mod sampler;
mod stacks;

use std::time::{Duration, SystemTime};

pub use sampler::Sampler;
use stacks::{Functions, Stack};

/// A CPU profile.
pub struct Profile {
    began: SystemTime,
    /// The sampling duration.
    took: Duration,
    /// CPU time per sample.
    period: Duration,
    stacks: Vec<Stack>,
    functions: Functions,
}

impl Profile {
    /// Symbolizes the samples. This can take seconds, so do not call it on a thread that serves clients.
    pub fn of(sampler: Sampler) -> Profile {
        let (took, period) = (sampler.elapsed(), sampler.period());
        let stacks = stacks::gather(&sampler.finish());
        let functions = Functions::of(&stacks);
        Profile { began: SystemTime::now() - took, took, period, stacks, functions }
    }

    /// Renders an SVG.
    pub fn flame_graph(&self) -> String {
        flame::draw(self)
    }

    /// Encodes the profile for `go tool pprof`.
    pub fn pprof(&self) -> Vec<u8> {
        pprof::encode(self)
    }
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    use prost::Message;
    use rustix::time::{ClockId, clock_gettime};

    use super::sampler::Busy;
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
    fn who_uses_the_cpu_is_named_in_both_forms() {
        let sampler = Sampler::start(Duration::from_secs(1)).unwrap();
        assert!(matches!(Sampler::start(Duration::from_secs(1)), Err(Busy::Profiled)), "one at a time");
        black_box(busy_with_sums(Duration::from_millis(500)));
        let profile = Profile::of(sampler);
        assert!(profile.flame_graph().contains("::busy_with_sums"));

        let file = pprof::File::decode(profile.pprof().as_slice()).unwrap();
        let text = |number: i64| file.string_table[number as usize].as_str();
        let busy = file.function.iter().find(|f| text(f.name).ends_with("busy_with_sums")).unwrap();
        // Only the release profile has line tables.
        #[cfg(not(debug_assertions))]
        assert!(text(busy.filename).ends_with("profile/mod.rs"));
        let within = |id: &u64| file.location[*id as usize - 1].line.iter().any(|line| line.function_id == busy.id);
        let samples = file.sample.iter().filter(|sample| sample.location_id.iter().any(within));
        let (count, cpu_ns) = samples.fold((0, 0), |(count, ns), s| (count + s.value[0], ns + s.value[1]));
        assert!(count > 0 && cpu_ns == count * file.period, "{count} samples, {cpu_ns} ns");
    }
}
