//! Collects the measurements by row and broker, and formats them.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::workload::Percentiles;
use super::{Options, Variant};

/// One run's end-to-end latency at a rate that the brokers sustained.
pub struct CurvePoint {
    pub variant: Variant,
    /// Records per second.
    pub rate: u32,
    pub latency_ms: Percentiles,
}

/// Rows keep the order of their first measurement.
#[derive(Default)]
pub struct Report {
    order: Vec<String>,
    values: BTreeMap<(String, Variant), Vec<f64>>,
    /// Measurements disturbed by other processes.
    pub noisy: Vec<String>,
    /// Rows that ended with an error.
    pub failed: Vec<String>,
    /// See [`super::disk::synced_rate`]. One per round of the first row.
    pub disk_rates: Vec<f64>,
    pub curve: Vec<CurvePoint>,
}

impl Report {
    /// Adds one measurement. The row's name includes the unit.
    pub fn add(&mut self, row: &str, variant: Variant, value: f64) {
        if !self.order.iter().any(|r| r == row) {
            self.order.push(row.to_owned());
        }
        self.values.entry((row.to_owned(), variant)).or_default().push(value);
        eprintln!("{row} | {} | {}", variant.name(), figure(value));
    }

    /// A Markdown table with each broker's median (min–max), and the ratio of Millrace to Kafka.
    pub fn table(&self, options: &Options) -> String {
        let mut out = String::from("| figure |");
        for v in &options.variants {
            out += &format!(" {} |", v.name());
        }
        out += " millrace / kafka |\n|---|";
        out += &"---|".repeat(options.variants.len() + 1);
        for row in &self.order {
            out += &format!("\n| {row} |");
            for v in &options.variants {
                out += &self.values.get(&(row.clone(), *v)).map_or(" |".to_owned(), |x| format!(" {} |", cell(x)));
            }
            out += &self.ratio(row).map_or(" |".to_owned(), |r| format!(" {r:.2} × |"));
        }
        if !self.disk_rates.is_empty() {
            out += &format!("\n\nThe disk, with fio's synced 1 MiB writes: {} MB/s", cell(&self.disk_rates));
        }
        for line in &self.noisy {
            out += &format!("\n\nNoisy: {line}");
        }
        for line in &self.failed {
            out += &format!("\n\nFailed: {line}");
        }
        out
    }

    /// The rows that both Millrace and Kafka have, with the ratio of their medians.
    pub fn ratios(&self) -> impl Iterator<Item = (&str, f64)> {
        self.order.iter().filter_map(|row| Some((row.as_str(), self.ratio(row)?)))
    }

    fn ratio(&self, row: &str) -> Option<f64> {
        let ours = self.values.get(&(row.to_owned(), Variant::Millrace))?;
        let theirs = self.values.get(&(row.to_owned(), Variant::Kafka))?;
        let theirs = median(theirs);
        (theirs != 0.0).then(|| median(ours) / theirs)
    }

    pub fn json(&self) -> Value {
        let rows: Vec<Value> = self
            .values
            .iter()
            .map(|((row, v), x)| json!({ "row": row, "broker": v.name(), "median": median(x), "values": x }))
            .collect();
        json!({ "rows": rows, "noisy": self.noisy, "failed": self.failed, "disk_mb_per_s": self.disk_rates })
    }
}

pub fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    match sorted.len() {
        0 => 0.0,
        n if n % 2 == 1 => sorted[n / 2],
        n => (sorted[n / 2 - 1] + sorted[n / 2]) / 2.0,
    }
}

fn cell(values: &[f64]) -> String {
    let low = values.iter().copied().fold(f64::INFINITY, f64::min);
    let high = values.iter().copied().fold(f64::NEG_INFINITY, f64::max);
    match values.len() {
        1 => figure(values[0]),
        _ => format!("{} ({}–{})", figure(median(values)), figure(low), figure(high)),
    }
}

/// Three significant digits.
fn figure(value: f64) -> String {
    match value.abs() {
        x if x >= 100.0 => format!("{value:.0}"),
        x if x >= 10.0 => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn medians_and_cells() {
        assert_eq!(median(&[3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(&[4.0, 1.0]), 2.5);
        assert_eq!(cell(&[100.4, 50.0, 200.0]), "100 (50.0–200)");
    }
}
