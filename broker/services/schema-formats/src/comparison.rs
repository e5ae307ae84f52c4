//! Compares two graphs of types, which may have cycles, in a bounded number of steps.
//!
//! A pair of types counts as compatible while it is being compared. If it fails, every result that may rest on that
//! assumption is forgotten. A failure rests on no assumption, and is kept.

use std::collections::HashSet;
use std::fmt;
use std::hash::Hash;

use indexmap::IndexSet;
use serde::{Deserialize, Serialize};

use crate::error::{SchemaError, excerpt};
use crate::limits::{MAX_COMPARISON_DEPTH, MAX_STEPS};

/// Further differences are not described.
const MAX_DIFFERENCES: usize = 20;
/// A remembered pair costs memory too.
const PAIR_STEPS: usize = 10;
const BYTES_PER_STEP: usize = 4;

/// The steps that one request has left.
#[derive(Debug)]
pub struct Effort(u64);

impl Default for Effort {
    fn default() -> Effort {
        Effort(MAX_STEPS)
    }
}

impl Effort {
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), SchemaError> {
        self.0 = self.0.checked_sub(steps as u64).ok_or(SchemaError::TooComplex)?;
        Ok(())
    }

    /// # Errors
    /// [`SchemaError::TooComplex`] if too few steps are left to parse that much.
    pub fn spend_on_bytes(&mut self, bytes: usize) -> Result<(), SchemaError> {
        self.spend(bytes.div_ceil(BYTES_PER_STEP))
    }
}

/// What the descriptions call the two schemas, such as `the new schema` and `version 3`.
#[derive(Debug, Clone, Copy)]
pub struct Sides<'a> {
    pub reader: &'a str,
    pub writer: &'a str,
}

/// The registry's `compatibilityPolicy`. Only JSON Schema has two.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Policy {
    #[default]
    Strict,
    /// Optional properties may be added and removed, whatever additional ones the object allows.
    Lenient,
}

/// A reason why a reader cannot read what a writer has written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// The `errorType` of other registries.
    pub kind: &'static str,
    pub path: String,
    pub description: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}: {}", self.kind, self.path, self.description)
    }
}

pub(crate) type Outcome = Result<(), SchemaError>;

/// `K` identifies a pair of types.
pub(crate) struct Comparison<'a, K> {
    sides: Sides<'a>,
    effort: &'a mut Effort,
    path: Vec<String>,
    depth: usize,
    /// In the order in which their comparisons began.
    compatible: IndexSet<K>,
    failed: HashSet<K>,
    /// The failed pairs whose differences are in `found`.
    described: HashSet<K>,
    failures: usize,
    /// Whether only the verdict matters at the moment.
    is_trial: bool,
    found: Vec<Difference>,
}

impl<'a, K: Hash + Eq + Clone> Comparison<'a, K> {
    pub fn new(sides: Sides<'a>, effort: &'a mut Effort) -> Comparison<'a, K> {
        Comparison {
            sides,
            effort,
            path: Vec::new(),
            depth: 0,
            compatible: IndexSet::new(),
            failed: HashSet::new(),
            described: HashSet::new(),
            failures: 0,
            is_trial: false,
            found: Vec::new(),
        }
    }

    /// Empty only if the schemas are compatible.
    pub fn finish(self) -> Vec<Difference> {
        self.found
    }

    pub fn effort(&mut self) -> &mut Effort {
        self.effort
    }

    pub fn spend(&mut self, steps: usize) -> Outcome {
        self.effort.spend(steps)
    }

    /// `describe` gets the names of the reader and the writer.
    pub fn report(&mut self, kind: &'static str, describe: impl FnOnce(&str, &str) -> String) {
        self.failures += 1;
        if !self.is_trial && self.found.len() < MAX_DIFFERENCES {
            let description = describe(self.sides.reader, self.sides.writer);
            self.found.push(Difference { kind, path: format!("/{}", self.path.join("/")), description });
        }
    }

    /// Compares a part of the current types.
    pub fn at(&mut self, segment: &str, compare: impl FnOnce(&mut Self) -> Outcome) -> Outcome {
        self.spend(1)?;
        if self.is_trial {
            return compare(self);
        }

        self.path.push(excerpt(segment));
        compare(self)?;
        self.path.pop();
        Ok(())
    }

    /// [`Comparison::report`] for a part of the current types.
    pub fn report_at(&mut self, segment: &str, kind: &'static str, describe: impl FnOnce(&str, &str) -> String) {
        self.path.push(excerpt(segment));
        self.report(kind, describe);
        self.path.pop();
    }

    /// Compares a pair, unless the result is known.
    pub fn pair(&mut self, pair: K, compare: impl FnOnce(&mut Self) -> Outcome) -> Outcome {
        self.spend(PAIR_STEPS)?;
        if self.compatible.contains(&pair) {
            return Ok(());
        }
        if self.failed.contains(&pair) && (self.is_trial || self.described.contains(&pair)) {
            self.failures += 1;
            return Ok(());
        }
        if self.depth == MAX_COMPARISON_DEPTH {
            return Err(SchemaError::TooComplex);
        }

        let assumptions = self.compatible.len();
        let failures = self.failures;
        self.compatible.insert(pair.clone());
        self.depth += 1;
        compare(self)?;
        self.depth -= 1;

        if self.failures > failures {
            self.compatible.truncate(assumptions);
            self.described.extend((!self.is_trial).then(|| pair.clone()));
            self.failed.insert(pair);
        }
        Ok(())
    }

    /// Whether `compare` finds no difference. It reports none.
    pub fn passes(&mut self, compare: impl FnOnce(&mut Self) -> Outcome) -> Result<bool, SchemaError> {
        let was_trial = std::mem::replace(&mut self.is_trial, true);
        let failures = self.failures;
        compare(self)?;

        self.is_trial = was_trial;
        Ok(std::mem::replace(&mut self.failures, failures) == failures)
    }
}
