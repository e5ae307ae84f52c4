//! Decodes PutMetricData from the query protocol, whose fields have names like `MetricData.member.1.Value`.

use std::collections::BTreeMap;

use millrace_aws::{Encoding, Error};
use millrace_aws_model::cloudwatch::{Dimension, MetricDatum, PutMetricDataInput, StandardUnit};

const MAX_DATA: usize = 1000;

/// The lists of a datum, by index.
#[derive(Default)]
struct Datum {
    datum: MetricDatum,
    dimensions: BTreeMap<u16, Dimension>,
    values: BTreeMap<u16, f64>,
    counts: BTreeMap<u16, f64>,
}

pub(crate) fn other_action() -> Error {
    Error::new("InvalidAction", "Of CloudWatch, only PutMetricData is served. Read the values from /metrics.")
}

pub fn decode(body: &[u8]) -> Result<PutMetricDataInput, Error> {
    if !form_urlencoded::parse(body).any(|(name, value)| name == "Action" && value == "PutMetricData") {
        return Err(other_action());
    }

    let mut namespace = String::new();
    let mut data: BTreeMap<u16, Datum> = BTreeMap::new();
    for (name, value) in form_urlencoded::parse(body) {
        let invalid =
            || Error::new("InvalidParameterValue", format!("The parameter {name:.100} is invalid or not supported."));
        match name.splitn(4, '.').collect::<Vec<_>>()[..] {
            ["Namespace"] => namespace = value.into_owned(),
            // An empty list is a field without a value.
            ["Action" | "Version" | "StrictEntityValidation" | "MetricData" | "EntityMetricData"] => {}
            ["MetricData", "member", index, field] => {
                let index = index.parse().ok().filter(|index| usize::from(*index) <= MAX_DATA).ok_or_else(invalid)?;
                data.entry(index).or_default().set(field, &value).ok_or_else(invalid)?;
            }
            _ => return Err(invalid()),
        }
    }

    // The generated decoder checks the bounds.
    let input = PutMetricDataInput { namespace, metric_data: Some(data.into_values().map(Datum::finish).collect()) };
    Ok(Encoding::Json.decode_input(&Encoding::Json.encode(&input)?)?)
}

impl Datum {
    /// `None` for an unknown field or an invalid value.
    fn set(&mut self, field: &str, text: &str) -> Option<()> {
        let datum = &mut self.datum;
        let number = || text.parse().ok().filter(|number: &f64| number.is_finite());

        match field.splitn(4, '.').collect::<Vec<_>>()[..] {
            ["MetricName"] => text.clone_into(&mut datum.metric_name),
            ["Unit"] => datum.unit = Some(StandardUnit::parse(text)?),
            ["Value"] => datum.value = Some(number()?),
            ["Timestamp" | "StorageResolution" | "Dimensions" | "Values" | "Counts"] => {}
            ["Values", "member", index] => _ = self.values.insert(index.parse().ok()?, number()?),
            ["Counts", "member", index] => _ = self.counts.insert(index.parse().ok()?, number()?),
            ["Dimensions", "member", index, part @ ("Name" | "Value")] => {
                let dimension = self.dimensions.entry(index.parse().ok()?).or_default();
                text.clone_into(if part == "Name" { &mut dimension.name } else { &mut dimension.value });
            }
            ["StatisticValues", part] => {
                let set = datum.statistic_values.get_or_insert_default();
                *match part {
                    "SampleCount" => &mut set.sample_count,
                    "Sum" => &mut set.sum,
                    "Minimum" => &mut set.minimum,
                    "Maximum" => &mut set.maximum,
                    _ => return None,
                } = number()?;
            }
            _ => return None,
        }
        Some(())
    }

    fn finish(self) -> MetricDatum {
        let list = |numbers: BTreeMap<u16, f64>| (!numbers.is_empty()).then(|| numbers.into_values().collect());
        MetricDatum {
            dimensions: Some(self.dimensions.into_values().collect()),
            values: list(self.values),
            counts: list(self.counts),
            ..self.datum
        }
    }
}
