//! Builds a scrape response in the Prometheus or OpenMetrics text format.

use millrace_config::{Level, MetricsConfig};
use millrace_core::metrics::HistogramSnapshot;
use prometheus::proto::{Bucket, Histogram, Metric, MetricFamily, MetricType};
use prometheus::{Encoder, TextEncoder};

use super::jmx_names::Aliases;
use super::series::{Budget, Kind, Series, family, label, set_value};

/// Label names and values.
pub type Labels<'a> = &'a [(&'a str, &'a str)];

/// A histogram's lines besides its bounded buckets: `+Inf`, sum and count.
const HISTOGRAM_EXTRA_LINES: usize = 3;

/// Collects series within the configured limits.
pub struct Page<'a> {
    config: &'a MetricsConfig,
    aliases: Aliases<'a>,
    families: Vec<MetricFamily>,
    budget: Budget,
}

impl<'a> Page<'a> {
    pub fn new(config: &'a MetricsConfig, aliases: Aliases<'a>) -> Page<'a> {
        Page { config, aliases, families: Vec::new(), budget: Budget { remaining: config.max_series, left_out: 0 } }
    }

    /// Whether series of this level are enabled.
    pub fn shows(&self, level: Level) -> bool {
        self.config.level >= level
    }

    /// Whether per-topic series are enabled for the topic.
    pub fn shows_topic(&self, topic: &str) -> bool {
        let names = |item: &String| match item.strip_suffix('*') {
            Some(prefix) => topic.starts_with(prefix),
            None => item == topic,
        };
        !self.config.excluded.iter().any(names)
    }

    /// How many series exceeded `metrics.max.series`.
    pub fn left_out(&self) -> usize {
        self.budget.left_out
    }

    /// Adds a series without labels.
    pub fn one(&mut self, series: &Series, value: impl Into<Value>) {
        let value = value.into();
        self.many(series, |out| out.put(&[], value));
    }

    /// Like [`Page::one`], but exempt from the series limit.
    pub fn always(&mut self, series: &Series, value: impl Into<Value>) {
        self.budget.remaining += 1;
        self.one(series, value);
    }

    /// Counts one line of a [`foreign`](Page::foreign) series against the limit, and returns whether it fits.
    pub fn reserve_line(&mut self) -> bool {
        self.budget.take(1)
    }

    /// Adds series collected by a library.
    pub fn foreign(&mut self, families: Vec<MetricFamily>) {
        self.families.extend(families.into_iter().filter(|family| !family.get_metric().is_empty()));
    }

    /// Adds a series with labels. `fill` is not called if the series is disabled.
    pub fn many(&mut self, series: &Series, fill: impl FnOnce(&mut Samples<'_>)) {
        let is_own = self.config.names.millrace && !series.name.is_empty();
        if !self.shows(series.level) || !(is_own || self.config.names.has_kafka_names()) {
            return;
        }

        let before = self.budget;
        let mut samples = Samples { kind: series.kind, metrics: Vec::new(), budget: &mut self.budget };
        fill(&mut samples);

        let metrics = samples.metrics;
        if !is_own {
            // Only series in the response count against the limit.
            self.budget = before;
        }
        if metrics.is_empty() {
            return;
        }

        self.aliases.add(series, &metrics, &mut self.budget);
        if is_own {
            self.families.push(family(series.name, series.help, kind(series.kind), metrics));
        }
    }

    /// All metric families. None is empty.
    pub fn families(mut self) -> Vec<MetricFamily> {
        self.families.extend(self.aliases.into_families());
        self.families
    }

    /// Encodes the response.
    pub fn text(self, open_metrics: bool) -> String {
        let mut text = Vec::new();
        // Writing to memory cannot fail.
        if let Err(error) = TextEncoder::new().encode(&self.families(), &mut text) {
            tracing::error!(%error, "failed to encode metrics");
        }
        let text = String::from_utf8(text).unwrap_or_default();
        if open_metrics { to_open_metrics(&text) } else { text }
    }
}

/// A sample value.
#[derive(Debug, Clone, Copy)]
pub struct Value(pub f64);

macro_rules! numbers {
    ($($number:ty)*) => {
        $(impl From<$number> for Value {
            fn from(value: $number) -> Value {
                Value(value as f64)
            }
        })*
    };
}

numbers!(f64 u64 i64 usize);

/// Samples of one series.
pub struct Samples<'a> {
    kind: Kind,
    metrics: Vec<Metric>,
    budget: &'a mut Budget,
}

impl Samples<'_> {
    pub fn put(&mut self, labels: Labels<'_>, value: impl Into<Value>) {
        let Some(mut metric) = self.next(1, labels) else { return };
        set_value(&mut metric, kind(self.kind), value.into().0);
        self.metrics.push(metric);
    }

    pub fn spread(&mut self, labels: Labels<'_>, spread: &HistogramSnapshot) {
        let Some(mut metric) = self.next(spread.buckets.len() + HISTOGRAM_EXTRA_LINES, labels) else { return };
        let mut seen = 0;
        let bucket = |(bound, count): &(f64, u64)| {
            seen += count;
            let mut bucket = Bucket::default();
            bucket.set_upper_bound(*bound);
            bucket.set_cumulative_count(seen);
            bucket
        };

        let buckets = spread.buckets.iter().map(bucket).collect();
        let mut histogram = Histogram::default();
        histogram.set_bucket(buckets);
        histogram.set_sample_count(seen + spread.above);
        histogram.set_sample_sum(spread.sum);
        metric.set_histogram(histogram);
        self.metrics.push(metric);
    }

    fn next(&mut self, lines: usize, labels: Labels<'_>) -> Option<Metric> {
        let labels = || labels.iter().map(|(name, value)| label(name, value)).collect();
        self.budget.take(lines).then(|| Metric::from_label(labels()))
    }
}

fn kind(kind: Kind) -> MetricType {
    match kind {
        Kind::Counter => MetricType::COUNTER,
        Kind::Gauge => MetricType::GAUGE,
        Kind::Histogram => MetricType::HISTOGRAM,
    }
}

/// OpenMetrics drops `_total` from a counter's family name and ends with `# EOF`.
fn to_open_metrics(text: &str) -> String {
    const COUNTER: &str = "_total counter";
    let mut out = String::with_capacity(text.len() + 8);
    let mut lines = text.split_inclusive('\n').peekable();
    while let Some(line) = lines.next() {
        let counts = |line: &str| line.starts_with("# TYPE ") && line.trim_end().ends_with(COUNTER);
        let heads_counter = line.starts_with("# HELP ") && lines.peek().is_some_and(|next| counts(next));
        if heads_counter || counts(line) {
            out += &line.replacen("_total ", " ", 1);
        } else {
            out += line;
        }
    }

    out + "# EOF\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::history::History;
    use millrace_config::Names;

    const BYTES: Series = Series::counter("millrace_bytes_total", "Bytes_total of everything.");
    const FINE: Series = Series::gauge("millrace_fine", "Fine.").at(Level::PerTopicPerBroker);

    fn config(level: Level, max_series: usize) -> MetricsConfig {
        let names = Names { millrace: true, jmx: false, msk: false };
        MetricsConfig { level, names, excluded: vec!["secret".into(), "tmp-*".into()], max_series }
    }

    fn page(config: &MetricsConfig, fill: impl FnOnce(&mut Page<'_>), open_metrics: bool) -> (String, usize) {
        let mut history = History::default();
        let mut page = Page::new(config, Aliases::new(config.names, &mut history));
        fill(&mut page);
        let left_out = page.left_out();
        (page.text(open_metrics), left_out)
    }

    #[test]
    fn both_formats_have_the_same_samples() {
        let config = config(Level::Default, 10);
        let fill = |page: &mut Page<'_>| {
            page.many(&BYTES, |out| out.put(&[("topic", "a\"b\\c\nd")], 3u64));
            page.one(&FINE, 1u64);
        };
        let sample = "millrace_bytes_total{topic=\"a\\\"b\\\\c\\nd\"} 3\n";
        let help = "Bytes_total of everything.\n";
        assert_eq!(
            page(&config, fill, false).0,
            format!("# HELP millrace_bytes_total {help}# TYPE millrace_bytes_total counter\n{sample}")
        );
        assert_eq!(
            page(&config, fill, true).0,
            format!("# HELP millrace_bytes {help}# TYPE millrace_bytes counter\n{sample}# EOF\n")
        );
    }

    #[test]
    fn series_over_the_limit_are_counted() {
        let config = config(Level::PerTopicPerPartition, 3);
        let fill = |page: &mut Page<'_>| page.many(&FINE, |out| (0..5u64).for_each(|n| out.put(&[], n)));
        let (text, left_out) = page(&config, fill, false);
        assert_eq!((text.matches("\nmillrace_fine ").count(), left_out), (3, 2));
    }

    #[test]
    fn topics_are_excluded_by_name_or_prefix() {
        let config = config(Level::Default, 10);
        let mut history = History::default();
        let page = Page::new(&config, Aliases::new(config.names, &mut history));
        let shown: Vec<bool> = ["a", "secret", "secrets", "tmp-1", "tmp"].map(|t| page.shows_topic(t)).to_vec();
        assert_eq!(shown, [true, false, true, false, true]);
    }
}
