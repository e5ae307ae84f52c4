//! The pprof protobuf format. Every string is an index into `string_table`.

use std::collections::HashMap;
use std::time::{Duration, UNIX_EPOCH};

use prost::Message;

use super::{Profile, stacks};

#[derive(Clone, PartialEq, Message)]
pub struct File {
    #[prost(message, repeated, tag = "1")]
    pub sample_type: Vec<ValueType>,
    #[prost(message, repeated, tag = "2")]
    pub sample: Vec<Sample>,
    #[prost(message, repeated, tag = "4")]
    pub location: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    pub function: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    pub string_table: Vec<String>,
    #[prost(int64, tag = "9")]
    pub time_nanos: i64,
    #[prost(int64, tag = "10")]
    pub duration_nanos: i64,
    #[prost(message, optional, tag = "11")]
    pub period_type: Option<ValueType>,
    #[prost(int64, tag = "12")]
    pub period: i64,
}

/// The type and unit of a sample value.
#[derive(Clone, PartialEq, Message)]
pub struct ValueType {
    #[prost(int64, tag = "1")]
    pub kind: i64,
    #[prost(int64, tag = "2")]
    pub unit: i64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Sample {
    /// The innermost first.
    #[prost(uint64, repeated, tag = "1")]
    pub location_id: Vec<u64>,
    #[prost(int64, repeated, tag = "2")]
    pub value: Vec<i64>,
    #[prost(message, repeated, tag = "3")]
    pub label: Vec<Label>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Label {
    #[prost(int64, tag = "1")]
    pub key: i64,
    #[prost(int64, tag = "2")]
    pub text: i64,
}

/// An address.
#[derive(Clone, PartialEq, Message)]
pub struct Location {
    /// The 1-based position in the list.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(uint64, tag = "3")]
    pub address: u64,
    /// The innermost first.
    #[prost(message, repeated, tag = "4")]
    pub line: Vec<Line>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Line {
    #[prost(uint64, tag = "1")]
    pub function_id: u64,
    #[prost(int64, tag = "2")]
    pub line: i64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Function {
    /// The 1-based position in the list.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(int64, tag = "2")]
    pub name: i64,
    #[prost(int64, tag = "3")]
    pub system_name: i64,
    #[prost(int64, tag = "4")]
    pub filename: i64,
}

fn nanos(time: Duration) -> i64 {
    i64::try_from(time.as_nanos()).unwrap_or(i64::MAX)
}

pub fn encode(profile: &Profile) -> Vec<u8> {
    let mut out = Writer::default();
    // Index 0 is the empty string.
    out.text("");
    let samples = ValueType { kind: out.text("samples"), unit: out.text("count") };
    let cpu = ValueType { kind: out.text("cpu"), unit: out.text("nanoseconds") };
    let thread = out.text("thread");
    for stack in &profile.stacks {
        let locations = stack.addresses.iter().map(|address| out.location(*address, profile.functions.at(*address)));
        let location_id = locations.collect();
        let count = i64::try_from(stack.count).unwrap_or(i64::MAX);
        let label = vec![Label { key: thread, text: out.text(&stack.thread) }];
        let value = vec![count, count.saturating_mul(nanos(profile.period))];
        out.file.sample.push(Sample { location_id, value, label });
    }
    out.file.sample_type = vec![samples, cpu.clone()];
    out.file.period_type = Some(cpu);
    out.file.period = nanos(profile.period);
    out.file.time_nanos = nanos(profile.began.duration_since(UNIX_EPOCH).unwrap_or_default());
    out.file.duration_nanos = nanos(profile.took);
    out.file.encode_to_vec()
}

/// The profile under construction, with the ids of its entries.
#[derive(Default)]
struct Writer<'a> {
    file: File,
    texts: HashMap<&'a str, i64>,
    /// By name and file.
    functions: HashMap<(i64, i64), u64>,
    locations: HashMap<usize, u64>,
}

impl<'a> Writer<'a> {
    fn text(&mut self, text: &'a str) -> i64 {
        let all = &mut self.file.string_table;
        *self.texts.entry(text).or_insert_with(|| {
            all.push(text.to_owned());
            all.len() as i64 - 1
        })
    }

    fn function(&mut self, name: &'a str, file: &'a str) -> u64 {
        let (name, filename) = (self.text(name), self.text(file));
        let all = &mut self.file.function;
        *self.functions.entry((name, filename)).or_insert_with(|| {
            let id = all.len() as u64 + 1;
            all.push(Function { id, name, system_name: name, filename });
            id
        })
    }

    fn location(&mut self, address: usize, functions: &'a [stacks::Function]) -> u64 {
        if let Some(id) = self.locations.get(&address) {
            return *id;
        }
        let mut line = |function: &'a stacks::Function| Line {
            function_id: self.function(&function.name, &function.file),
            line: function.line.into(),
        };
        let line = functions.iter().map(&mut line).collect();
        let id = self.file.location.len() as u64 + 1;
        self.file.location.push(Location { id, address: address as u64, line });
        self.locations.insert(address, id);
        id
    }
}
