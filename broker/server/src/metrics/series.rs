//! What a series is called, what it means, and from which level on it is shown.

use millrace_config::Level;
use prometheus::proto::{LabelPair, Metric, MetricFamily, MetricType};

/// How a series behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Only rises, until the next start. Its name ends with `_total`.
    Counter,
    Gauge,
    /// Of seconds.
    Histogram,
}

/// A series.
#[derive(Debug, Clone, Copy)]
pub struct Series {
    /// Empty if only Kafka has one for it.
    pub name: &'static str,
    pub kind: Kind,
    pub level: Level,
    pub help: &'static str,
    /// What Kafka has for it.
    pub bean: Option<Bean>,
    /// Where Kafka tells two things apart that are one here.
    pub also: Option<Bean>,
}

/// A bean of Kafka, `kafka.server:type=ReplicaManager,name=LeaderCount`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bean {
    pub domain: &'static str,
    pub kind: &'static str,
    pub name: &'static str,
}

impl Series {
    pub const fn counter(name: &'static str, help: &'static str) -> Series {
        Series { name, kind: Kind::Counter, level: Level::Default, help, bean: None, also: None }
    }

    pub const fn gauge(name: &'static str, help: &'static str) -> Series {
        Series { kind: Kind::Gauge, ..Series::counter(name, help) }
    }

    /// A gauge without a name of its own: only dashboards for Kafka want it.
    pub const fn foreign(domain: &'static str, kind: &'static str, name: &'static str) -> Series {
        Series::gauge("", "").bean(domain, kind, name)
    }

    pub const fn histogram(name: &'static str, help: &'static str) -> Series {
        Series { kind: Kind::Histogram, ..Series::counter(name, help) }
    }

    /// Shown from this level on.
    pub const fn at(self, level: Level) -> Series {
        Series { level, ..self }
    }

    /// With what Kafka has for it.
    pub const fn bean(self, domain: &'static str, kind: &'static str, name: &'static str) -> Series {
        Series { bean: Some(Bean { domain, kind, name }), ..self }
    }

    /// With a second one.
    pub const fn also(self, domain: &'static str, kind: &'static str, name: &'static str) -> Series {
        Series { also: Some(Bean { domain, kind, name }), ..self }
    }
}

/// How many series still fit, and how many did not; one for each line of the answer.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    pub room: usize,
    pub left_out: usize,
}

impl Budget {
    /// Takes the room for so many lines, if it is there.
    pub fn take(&mut self, lines: usize) -> bool {
        let room = self.room.checked_sub(lines);
        match room {
            Some(room) => self.room = room,
            None => self.left_out += lines,
        }
        room.is_some()
    }
}

pub fn label(name: &str, value: &str) -> LabelPair {
    let mut pair = LabelPair::default();
    pair.set_name(name.to_owned());
    pair.set_value(value.to_owned());
    pair
}

pub fn family(name: &str, help: &str, kind: MetricType, metrics: Vec<Metric>) -> MetricFamily {
    let mut family = MetricFamily::default();
    family.set_name(name.to_owned());
    family.set_help(help.to_owned());
    family.set_field_type(kind);
    family.set_metric(metrics);
    family
}
