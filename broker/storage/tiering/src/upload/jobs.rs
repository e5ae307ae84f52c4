//! The generations in which running compactions and replacements write their objects.

use millrace_metadata::tiering::Generation;
use parking_lot::Mutex;

#[derive(Default)]
pub struct Jobs(Mutex<Vec<Generation>>);

/// Counts as running until it is dropped.
pub struct Job<'a> {
    jobs: &'a Jobs,
    generation: Generation,
}

impl Jobs {
    pub fn begin(&self, generation: Generation) -> Job<'_> {
        self.0.lock().push(generation);
        Job { jobs: self, generation }
    }

    pub fn contains(&self, generation: Generation) -> bool {
        self.0.lock().contains(&generation)
    }
}

impl Drop for Job<'_> {
    fn drop(&mut self) {
        let mut running = self.jobs.0.lock();
        if let Some(at) = running.iter().position(|generation| *generation == self.generation) {
            running.swap_remove(at);
        }
    }
}
