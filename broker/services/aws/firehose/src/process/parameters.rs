//! The parameters of one processor.

use std::ops::RangeInclusive;

use millrace_aws_model::firehose::{Processor, ProcessorParameter, ProcessorParameterName};

pub struct Parameters<'a>(&'a [ProcessorParameter]);

impl<'a> Parameters<'a> {
    pub fn of(processor: &'a Processor) -> Parameters<'a> {
        Parameters(processor.parameters.as_deref().unwrap_or_default())
    }

    pub fn get(&self, name: ProcessorParameterName) -> Option<&'a str> {
        Some(&self.0.iter().find(|parameter| parameter.parameter_name == name)?.parameter_value)
    }

    pub fn required(&self, name: ProcessorParameterName) -> Result<&'a str, String> {
        self.get(name).ok_or_else(|| format!("the parameter {name} is required"))
    }

    /// The first choice is the default.
    pub fn choice(&self, name: ProcessorParameterName, choices: &[&'static str]) -> Result<&'static str, String> {
        let matches = |choice: &&str| self.get(name).is_none_or(|given| given.eq_ignore_ascii_case(choice));
        choices.iter().copied().find(matches).ok_or_else(|| format!("{name} must be {}", choices.join(" or ")))
    }

    pub fn number(
        &self,
        name: ProcessorParameterName,
        range: RangeInclusive<f64>,
        default: f64,
    ) -> Result<f64, String> {
        let value = self.get(name).map_or(Some(default), |text| text.parse().ok());
        let invalid = || format!("{name} must be a number from {} to {}", range.start(), range.end());
        value.filter(|value| range.contains(value)).ok_or_else(invalid)
    }
}
