//! Samples stacks, at most 100 times per second of CPU time.
//!
//! The kernel sends SIGPROF to the running thread. The handler may interrupt anything, so it must not allocate or
//! block: it unwinds the stack into a preallocated buffer.

use std::ffi::{c_int, c_void};
use std::io;
use std::num::NonZero;
use std::ops::Range;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// The shortest sampling period, limited by the kernel's resolution.
const LEAST_PERIOD: Duration = Duration::from_millis(10);
/// Samples per profile. The period grows for long profiles on many CPUs.
const LOOKS: usize = 16_384;
/// The average sample size: its frames and two header words.
const WORDS: usize = 64;
/// Deeper stacks are truncated.
const MAX_DEPTH: usize = 128;

/// The handler's buffer while a profile is running.
static TARGET: AtomicPtr<Looks> = AtomicPtr::new(null_mut());
/// The number of running handlers.
static WRITING: AtomicUsize = AtomicUsize::new(0);

/// Why sampling cannot start.
#[derive(Debug, thiserror::Error)]
pub enum Busy {
    #[error("another profile is being taken; try again when it is done")]
    Profiled,
    #[error("the kernel sends no signals for it: {0}")]
    Signals(#[from] io::Error),
}

/// One stack sample.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Look {
    /// The kernel thread id.
    pub thread: usize,
    /// Instruction addresses, innermost first.
    pub stack: Vec<usize>,
}

/// Per sample: the address count plus one, the thread id, the addresses. Zeros follow the last sample.
#[derive(Debug)]
struct Looks {
    words: Box<[AtomicUsize]>,
    used: AtomicUsize,
    /// The vDSO. Some kernels have wrong unwind information for it, so it is not unwound.
    kernel: Range<usize>,
}

/// Samples stacks until dropped. Only one can exist at a time.
#[derive(Debug)]
pub struct Sampler {
    looks: Arc<Looks>,
    began: Instant,
    period: Duration,
}

impl Sampler {
    /// Starts sampling, sized for about `long`.
    ///
    /// # Errors
    /// Another sampler is running, or a system call failed.
    pub fn start(long: Duration) -> Result<Sampler, Busy> {
        handle_signals()?;
        // Initialize the unwinder now; the handler cannot.
        backtrace::trace(|_| false);
        let looks = Arc::new(Looks {
            words: (0..LOOKS * WORDS).map(|_| AtomicUsize::new(0)).collect(),
            used: AtomicUsize::new(0),
            kernel: code_of_the_kernel(),
        });
        let target = Arc::as_ptr(&looks).cast_mut();
        if TARGET.compare_exchange(null_mut(), target, Ordering::SeqCst, Ordering::SeqCst).is_err() {
            return Err(Busy::Profiled);
        }
        let cpus = std::thread::available_parallelism().map_or(1, NonZero::get);
        let most = long * u32::try_from(cpus).unwrap_or(u32::MAX);
        let period = LEAST_PERIOD.max(most / LOOKS as u32);
        // From here on, `Drop` cleans up.
        let sampler = Sampler { looks, began: Instant::now(), period };
        set_timer(period)?;
        Ok(sampler)
    }

    /// The time since sampling started.
    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// CPU time between samples.
    pub fn period(&self) -> Duration {
        self.period
    }

    /// Stops and returns the samples.
    pub fn finish(self) -> Vec<Look> {
        let looks = self.looks.clone();
        drop(self);
        looks.read()
    }
}

impl Drop for Sampler {
    fn drop(&mut self) {
        if let Err(error) = set_timer(Duration::ZERO) {
            tracing::warn!(%error, "the kernel goes on sending SIGPROF");
        }
        TARGET.store(null_mut(), Ordering::SeqCst);
        // A handler takes some microseconds.
        while WRITING.load(Ordering::SeqCst) > 0 {
            std::thread::yield_now();
        }
    }
}

impl Looks {
    /// Records the interrupted thread's stack. Runs in the signal handler.
    fn take(&self, interrupted: usize) {
        let (mut stack, mut depth) = ([0; MAX_DEPTH], 0);
        let follow = |frame: &backtrace::Frame| {
            let at = frame.ip() as usize;
            if at == 0 {
                // Below the first function of a thread.
                return false;
            }
            // Skip the handler's own frames.
            if depth > 0 || at == interrupted {
                stack[depth] = at;
                depth += 1;
            }
            depth < MAX_DEPTH && !self.kernel.contains(&at)
        };
        // SAFETY: the unwinder's shared state was initialized earlier and is only read.
        #[allow(unsafe_code)]
        unsafe {
            backtrace::trace_unsynchronized(follow);
        }
        if depth == 0 {
            (stack[0], depth) = (interrupted, 1);
        }
        let thread = rustix::thread::gettid().as_raw_nonzero().get() as usize;
        let place = self.used.fetch_add(depth + 2, Ordering::Relaxed);
        // Once a sample does not fit, no later one does.
        if let Some(words) = self.words.get(place..place + depth + 2) {
            let values = [depth + 1, thread].into_iter().chain(stack);
            words.iter().zip(values).for_each(|(word, value)| word.store(value, Ordering::Relaxed));
        }
    }

    fn read(&self) -> Vec<Look> {
        let mut words = self.words.iter().map(|word| word.load(Ordering::Relaxed));
        let mut looks = Vec::new();
        while let (Some(depth), Some(thread)) = (words.next().and_then(|count| count.checked_sub(1)), words.next()) {
            looks.push(Look { thread, stack: words.by_ref().take(depth).collect() });
        }
        looks
    }
}

/// The address range of the vDSO.
fn code_of_the_kernel() -> Range<usize> {
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap_or_default();
    let range = || {
        let line = maps.lines().find(|line| line.ends_with("[vdso]"))?;
        let (from, to) = line.split(' ').next()?.split_once('-')?;
        Some(usize::from_str_radix(from, 16).ok()?..usize::from_str_radix(to, 16).ok()?)
    };
    range().unwrap_or_default()
}

/// Installs the handler once and for good: a late signal would otherwise kill the process.
fn handle_signals() -> io::Result<()> {
    static INSTALLED: OnceLock<Option<i32>> = OnceLock::new();
    let install = || {
        // SAFETY: all zeros is a valid value, and `look` is async-signal-safe.
        #[allow(unsafe_code)]
        let answer = unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            action.sa_sigaction = look as extern "C" fn(c_int, *mut libc::siginfo_t, *mut c_void) as usize;
            // Restart interrupted system calls.
            action.sa_flags = libc::SA_SIGINFO | libc::SA_RESTART;
            libc::sigaction(libc::SIGPROF, &raw const action, null_mut())
        };
        (answer != 0).then(|| io::Error::last_os_error().raw_os_error().unwrap_or_default())
    };
    INSTALLED.get_or_init(install).map_or(Ok(()), |code| Err(io::Error::from_raw_os_error(code)))
}

extern "C" fn look(_signal: c_int, _info: *mut libc::siginfo_t, context: *mut c_void) {
    WRITING.fetch_add(1, Ordering::SeqCst);
    // SAFETY: the target is freed only after all handlers have finished, and the kernel supplies the context.
    #[allow(unsafe_code)]
    if let (Some(looks), Some(context)) =
        unsafe { (TARGET.load(Ordering::SeqCst).as_ref(), context.cast::<libc::ucontext_t>().as_ref()) }
    {
        looks.take(interrupted(context));
    }
    WRITING.fetch_sub(1, Ordering::SeqCst);
}

/// The interrupted instruction's address.
#[cfg(target_arch = "x86_64")]
fn interrupted(context: &libc::ucontext_t) -> usize {
    context.uc_mcontext.gregs[libc::REG_RIP as usize] as usize
}

/// The interrupted instruction's address.
#[cfg(target_arch = "aarch64")]
fn interrupted(context: &libc::ucontext_t) -> usize {
    context.uc_mcontext.pc as usize
}

/// Sets the CPU time between signals. Zero disables them.
fn set_timer(period: Duration) -> io::Result<()> {
    let period = libc::timeval { tv_sec: period.as_secs() as i64, tv_usec: period.subsec_micros().into() };
    let timer = libc::itimerval { it_interval: period, it_value: period };
    // SAFETY: the first pointer is valid for the call, and the second may be null.
    #[allow(unsafe_code)]
    let answer = unsafe { libc::setitimer(libc::ITIMER_PROF, &raw const timer, null_mut()) };
    if answer == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_finds_no_room_is_left_out() {
        let words = (0..3 * 10 + 2).map(|_| AtomicUsize::new(0)).collect();
        let looks = Looks { words, used: AtomicUsize::new(0), kernel: 0..0 };
        // An address that is on no stack stands alone.
        (1..=20).for_each(|address| looks.take(address));
        let read = looks.read();
        assert_eq!(read.iter().flat_map(|look| &look.stack).copied().collect::<Vec<_>>(), (1..=10).collect::<Vec<_>>());
        assert_eq!(read[0].thread, rustix::thread::gettid().as_raw_nonzero().get() as usize);
    }
}
