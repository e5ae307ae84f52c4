//! Counter values from one or two minutes ago. Dashboards expect the rates and quantiles under Kafka's metric names to
//! cover a recent window, not the whole uptime. Kept only while those names are enabled.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

use prometheus::proto::Metric;

/// The minimum interval between retained readings.
const WINDOW: Duration = Duration::from_secs(60);

/// Readings of earlier scrapes.
#[derive(Debug, Default)]
pub struct History {
    /// The baseline: at least [`WINDOW`] old, or from startup, when all values were 0.
    baseline: Reading,
    recent: Reading,
    current: Reading,
}

#[derive(Debug)]
struct Reading {
    at: Instant,
    values: HashMap<u64, Vec<f64>>,
}

impl Default for Reading {
    fn default() -> Reading {
        Reading { at: Instant::now(), values: HashMap::new() }
    }
}

impl History {
    /// Starts a scrape.
    pub fn begin(&mut self) {
        self.current = Reading::default();
    }

    /// Ends a scrape. One that read no counter cannot become the baseline.
    pub fn end(&mut self) {
        let current = std::mem::take(&mut self.current);
        if !current.values.is_empty() && current.at - self.recent.at >= WINDOW {
            self.baseline = std::mem::replace(&mut self.recent, current);
        }
    }

    pub fn counter(&mut self, series: &str, metric: &Metric) -> Change {
        Change { values: self.since(series, metric, vec![metric.get_counter().get_value()]), ..self.change() }
    }

    pub fn histogram(&mut self, series: &str, metric: &Metric) -> Change {
        let histogram = metric.get_histogram();
        let buckets = histogram.get_bucket().iter();
        let values = buckets.clone().map(|bucket| bucket.cumulative_count() as f64);
        let values = values.chain([histogram.get_sample_count() as f64, histogram.get_sample_sum()]).collect();
        let bounds = buckets.map(|bucket| bucket.upper_bound()).collect();
        Change { values: self.since(series, metric, values), bounds, ..self.change() }
    }

    fn change(&self) -> Change {
        Change { seconds: (self.current.at - self.baseline.at).as_secs_f64(), ..Change::default() }
    }

    /// The increase of each value since the baseline.
    fn since(&mut self, series: &str, metric: &Metric, values: Vec<f64>) -> Vec<f64> {
        let mut hasher = DefaultHasher::new();
        series.hash(&mut hasher);
        for pair in metric.get_label().iter() {
            (pair.name(), pair.value()).hash(&mut hasher);
        }
        let key = hasher.finish();
        let baseline = self.baseline.values.get(&key);
        let before = |at: usize| baseline.and_then(|values| values.get(at)).copied().unwrap_or(0.0);
        let increase = values.iter().enumerate().map(|(at, value)| (value - before(at)).max(0.0)).collect();
        self.current.values.insert(key, values);
        increase
    }
}

/// The difference between two readings.
#[derive(Debug, Default)]
pub struct Change {
    seconds: f64,
    /// Upper bounds of a histogram's buckets.
    bounds: Vec<f64>,
    /// A counter's value, or a histogram's cumulative buckets followed by count and sum.
    values: Vec<f64>,
}

impl Change {
    pub fn per_second(&self) -> f64 {
        self.values.first().map_or(0.0, |increase| increase / self.seconds.max(1.0))
    }

    pub fn mean(&self) -> f64 {
        match self.values.as_slice() {
            [.., count, sum] if *count > 0.0 => sum / count,
            _ => 0.0,
        }
    }

    /// Interpolates linearly within the bucket, as Prometheus does.
    pub fn quantile(&self, quantile: f64) -> f64 {
        let [buckets @ .., count, _sum] = self.values.as_slice() else { return 0.0 };
        if *count <= 0.0 {
            return 0.0;
        }

        let rank = quantile * count;
        let mut lower = 0.0;
        let mut below = 0.0;
        for (bound, reached) in self.bounds.iter().zip(buckets) {
            if *reached >= rank {
                return lower + (bound - lower) * (rank - below) / (reached - below).max(f64::MIN_POSITIVE);
            }
            lower = *bound;
            below = *reached;
        }
        lower
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scrapes_without_counters_do_not_move_the_baseline() {
        let mut history = History::default();
        let start = history.baseline.at;
        let mut scrape = |reads_counter: bool| {
            // Let a full window pass.
            history.recent.at -= WINDOW;
            history.begin();
            if reads_counter {
                history.current.values.insert(1, vec![5.0]);
            }
            history.end();
            (history.baseline.at, history.baseline.values.len())
        };
        assert_eq!([scrape(false), scrape(false), scrape(false)], [(start, 0); 3]);
        assert_eq!([scrape(true).1, scrape(true).1], [0, 1]);
    }

    #[test]
    fn quantiles_lie_in_their_buckets() {
        let change =
            Change { seconds: 10.0, bounds: vec![1.0, 2.0, 4.0], values: vec![50.0, 90.0, 90.0, 100.0, 300.0] };
        assert_eq!(change.quantile(0.5), 1.0);
        assert_eq!(change.quantile(0.7), 1.5);
        assert_eq!(change.quantile(0.99), 4.0, "beyond the last bound");
        assert_eq!(change.mean(), 3.0);
        assert_eq!(Change::default().quantile(0.5), 0.0);
        assert_eq!(Change { seconds: 10.0, values: vec![50.0], ..Change::default() }.per_second(), 5.0);
    }
}
