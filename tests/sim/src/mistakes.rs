//! Mutation test of the checker: it must detect every injected bug within a bounded number of seeds.

use crate::mutation::ALL;
use crate::run::run;

/// A mutation that survives this many seeds counts as undetected.
const SEEDS: u64 = 2_000;

#[test]
fn every_mutation_is_detected() {
    let mut missed = Vec::new();
    for mutation in ALL {
        let failure = (1..=SEEDS).find_map(|seed| run(seed, Some(mutation), false).err());
        match failure.filter(|f| f.rule != "nothing panics") {
            Some(failure) => println!("{mutation:?}: seed {}: {}", failure.seed, failure.rule),
            None => missed.push(mutation),
        }
    }
    assert!(missed.is_empty(), "not detected in {SEEDS} seeds: {missed:?}");
}
