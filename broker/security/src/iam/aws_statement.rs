//! A policy statement as the AWS APIs other than Kafka's evaluate it: action and resource patterns.

use serde_json::Value;

use super::wildcard::Pattern;

#[derive(Debug)]
pub struct AwsStatement {
    pub allows: bool,
    /// In lower case.
    actions: Vec<Pattern>,
    resources: Vec<Pattern>,
}

impl AwsStatement {
    /// Never widens access: what it does not understand makes an Allow match nothing, and a Deny match everything.
    pub fn read(statement: &Value) -> AwsStatement {
        let allows = statement["Effect"] == "Allow";
        let is_exact = ["Condition", "NotAction", "NotResource"].iter().all(|name| statement.get(name).is_none());
        let patterns = |field: &str, is_valid: fn(&str) -> bool, normalize: fn(&str) -> String| {
            let value = &statement[field];
            let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
            let pattern = |item: &Value| match item.as_str().filter(|text| *text == "*" || is_valid(text)) {
                Some(text) if is_exact || !allows => Some(Pattern::new(&normalize(text))),
                _ => (!allows).then(|| Pattern::new("*")),
            };
            items.iter().filter_map(pattern).collect()
        };

        AwsStatement {
            allows,
            actions: patterns("Action", |action| action.contains(':'), str::to_ascii_lowercase),
            resources: patterns("Resource", |arn| arn.starts_with("arn:") && !arn.contains("${"), str::to_owned),
        }
    }

    /// `action` is in lower case.
    pub fn matches(&self, action: &str, arn: &str) -> bool {
        self.actions.iter().any(|pattern| pattern.matches(action))
            && self.resources.iter().any(|pattern| pattern.matches(arn))
    }
}
