//! The series that clients have put on this broker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_aws::Error;
use millrace_aws_model::cloudwatch::{MetricDatum, PutMetricDataInput, StandardUnit};
use parking_lot::Mutex;

const MAX_SERIES: usize = 4000;
/// So that one user cannot take them all.
const MAX_SERIES_PER_USER: usize = MAX_SERIES / 2;
/// The names and values that identify a series.
const MAX_KEY_BYTES: usize = 1024;
/// A series without data for this long is removed.
const LIFETIME: Duration = Duration::from_secs(600);
const LABEL_PREFIX: &str = "dimension_";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub namespace: String,
    pub metric: String,
    pub unit: &'static str,
    /// By a valid Prometheus label name.
    pub dimensions: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Statistics {
    pub samples: f64,
    pub sum: f64,
    /// In a series, those of the latest datum.
    pub minimum: f64,
    pub maximum: f64,
}

struct Series {
    statistics: Statistics,
    /// Who created it.
    user: Arc<str>,
    updated: Instant,
}

#[derive(Default)]
struct State {
    series: BTreeMap<Arc<Key>, Series>,
    dropped: u64,
}

#[derive(Default)]
pub struct CloudWatch(Mutex<State>);

fn invalid(why: impl Into<String>) -> Error {
    Error::new("InvalidParameterValue", why)
}

impl CloudWatch {
    /// Stores nothing of an invalid request. At the limit, it stores the data of existing series, and then fails.
    pub(crate) fn put(&self, user: &str, input: PutMetricDataInput, now: Instant) -> Result<(), Error> {
        let mut data = Vec::new();
        for datum in input.metric_data.unwrap_or_default() {
            data.push((key(&input.namespace, &datum)?, statistics(&datum)?));
        }

        let user: Arc<str> = user.into();
        let mut state = self.0.lock();
        state.expire(now);
        let own = state.series.values().filter(|series| series.user == user).count();
        let mut room = MAX_SERIES_PER_USER.saturating_sub(own).min(MAX_SERIES - state.series.len());

        let mut dropped = 0;
        for (key, statistics) in data {
            if let Some(series) = state.series.get_mut(&key) {
                let Statistics { samples, sum, .. } = series.statistics;
                series.statistics =
                    Statistics { samples: samples + statistics.samples, sum: sum + statistics.sum, ..statistics };
                series.updated = now;
            } else if room > 0 {
                room -= 1;
                state.series.insert(Arc::new(key), Series { statistics, user: user.clone(), updated: now });
            } else {
                dropped += 1;
            }
        }

        state.dropped += dropped;
        if dropped == 0 {
            return Ok(());
        }
        // SDKs would retry LimitExceededException, and add the other data points again.
        Err(invalid(format!(
            "{dropped} data points were dropped, because a broker keeps {MAX_SERIES} metrics, and {MAX_SERIES_PER_USER} \
             for one user; lower the client's metrics level, or use fewer dimensions."
        )))
    }

    pub fn series(&self, now: Instant) -> Vec<(Arc<Key>, Statistics)> {
        let mut state = self.0.lock();
        state.expire(now);
        state.series.iter().map(|(key, series)| (key.clone(), series.statistics)).collect()
    }

    /// The data points that exceeded a limit.
    pub fn dropped(&self) -> u64 {
        self.0.lock().dropped
    }
}

impl State {
    fn expire(&mut self, now: Instant) {
        self.series.retain(|_, series| now.duration_since(series.updated) < LIFETIME);
    }
}

fn key(namespace: &str, datum: &MetricDatum) -> Result<Key, Error> {
    let metric = &datum.metric_name;
    let mut dimensions = BTreeMap::new();
    let mut bytes = namespace.len() + metric.len();

    for dimension in datum.dimensions.iter().flatten() {
        let name = dimension.name.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        bytes += name.len() + dimension.value.len();
        if dimensions.insert(format!("{LABEL_PREFIX}{name}"), dimension.value.clone()).is_some() {
            return Err(invalid(format!("Two dimensions of {metric} have the name {name}; rename one.")));
        }
    }
    if bytes > MAX_KEY_BYTES {
        return Err(invalid(format!("The namespace, name and dimensions of {metric} exceed {MAX_KEY_BYTES} bytes.")));
    }

    let unit = datum.unit.unwrap_or(StandardUnit::None).as_str();
    Ok(Key { namespace: namespace.to_owned(), metric: metric.clone(), unit, dimensions })
}

fn statistics(datum: &MetricDatum) -> Result<Statistics, Error> {
    let values = datum.values.as_deref().filter(|values| !values.is_empty());
    let counts = datum.counts.as_deref().unwrap_or_default();
    let statistics = match (datum.value, values, &datum.statistic_values) {
        (Some(value), None, None) => of_values(&[value], &[]),
        (None, Some(values), None) if counts.is_empty() || counts.len() == values.len() => of_values(values, counts),
        (None, None, Some(set)) => {
            Statistics { samples: set.sample_count, sum: set.sum, minimum: set.minimum, maximum: set.maximum }
        }
        _ => {
            let why =
                format!("{} needs one of Value, StatisticValues, and Values with as many Counts.", datum.metric_name);
            return Err(Error::new("InvalidParameterCombination", why));
        }
    };

    let Statistics { samples, sum, minimum, maximum } = statistics;
    if samples < 0.0 || ![samples, sum, minimum, maximum].into_iter().all(f64::is_finite) {
        return Err(invalid(format!(
            "The values of {} must be finite, and their count not negative.",
            datum.metric_name
        )));
    }
    Ok(statistics)
}

fn of_values(values: &[f64], counts: &[f64]) -> Statistics {
    let mut all = Statistics { samples: 0.0, sum: 0.0, minimum: f64::MAX, maximum: f64::MIN };
    for (value, count) in values.iter().zip(counts.iter().chain(std::iter::repeat(&1.0))) {
        all.samples += count;
        all.sum += value * count;
        all.minimum = all.minimum.min(*value);
        all.maximum = all.maximum.max(*value);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn input(names: std::ops::Range<usize>) -> PutMetricDataInput {
        let datum = |name: usize| MetricDatum { metric_name: name.to_string(), value: Some(2.0), ..Default::default() };
        PutMetricDataInput { namespace: "n".to_owned(), metric_data: Some(names.map(datum).collect()) }
    }

    #[test]
    fn series_are_bounded_until_they_expire() {
        let service = CloudWatch::default();
        let start = Instant::now();
        assert!(service.put("a", input(0..2001), start).is_err());
        service.put("b", input(2000..4000), start).unwrap();
        assert!(service.put("c", input(3999..4001), start + LIFETIME / 2).is_err());
        assert_eq!((service.series(start).len(), service.dropped()), (MAX_SERIES, 2));

        let left = service.series(start + LIFETIME);
        assert_eq!(left.iter().map(|(key, it)| (key.metric.as_str(), it.sum)).collect::<Vec<_>>(), [("3999", 4.0)]);
        service.put("a", input(5000..6000), start + LIFETIME).unwrap();
    }
}
