//! `Expected` and `AttributeUpdates`, which preceded expressions. Every KCL uses them.

use std::collections::BTreeMap;

use millrace_aws::Error;
use millrace_aws_model::dynamodb::{
    AttributeAction, AttributeValueUpdate, ComparisonOperator, ConditionalOperator, ExpectedAttributeValue,
};
use millrace_leases::{Action, Comparator, Condition, Update};

use crate::values::value;

pub type Expected = BTreeMap<String, ExpectedAttributeValue>;

pub fn condition(expected: Expected, operator: Option<ConditionalOperator>) -> Result<Condition, Error> {
    let all: Vec<_> = expected.into_iter().map(|(name, one)| expectation(name, one)).collect::<Result<_, _>>()?;
    Ok(if operator == Some(ConditionalOperator::Or) && !all.is_empty() {
        Condition::Any(all)
    } else {
        Condition::All(all)
    })
}

fn expectation(name: String, expected: ExpectedAttributeValue) -> Result<Condition, Error> {
    let invalid = |why: &str| Error::validation(format!("Expected is invalid for attribute {name:.100}: {why}"));
    let mut operands = expected.value.into_iter().chain(expected.attribute_value_list.into_iter().flatten());
    let operand = operands.next().map(value).transpose()?;

    let operator = match (expected.comparison_operator, expected.exists) {
        (Some(_), Some(_)) => return Err(invalid("Exists and ComparisonOperator cannot be used together")),
        (Some(operator), None) => operator,
        (None, Some(false)) => ComparisonOperator::Null,
        (None, Some(true) | None) => ComparisonOperator::Eq,
    };
    let comparator = match operator {
        ComparisonOperator::Null | ComparisonOperator::NotNull if operand.is_some() => {
            return Err(invalid("a value cannot be used with a test for existence"));
        }
        ComparisonOperator::Null => return Ok(Condition::absent(name)),
        ComparisonOperator::NotNull => return Ok(Condition::Exists(name)),
        ComparisonOperator::Eq => Comparator::Equal,
        ComparisonOperator::Ne => Comparator::NotEqual,
        ComparisonOperator::Lt => Comparator::Less,
        ComparisonOperator::Le => Comparator::LessOrEqual,
        ComparisonOperator::Gt => Comparator::Greater,
        ComparisonOperator::Ge => Comparator::GreaterOrEqual,
        ComparisonOperator::In
        | ComparisonOperator::Between
        | ComparisonOperator::Contains
        | ComparisonOperator::NotContains
        | ComparisonOperator::BeginsWith => return Err(invalid(&format!("{operator} needs a ConditionExpression"))),
    };

    match operand.filter(|_| operands.next().is_none()) {
        Some(operand) => Ok(Condition::Compare(name, comparator, operand)),
        None => Err(invalid("exactly one value must be provided")),
    }
}

pub fn action(updates: BTreeMap<String, AttributeValueUpdate>) -> Result<Action, Error> {
    let mut all = BTreeMap::new();
    for (name, update) in updates {
        let invalid =
            |why: &str| Error::validation(format!("AttributeUpdates is invalid for attribute {name:.100}: {why}"));
        let update = match (update.action.unwrap_or(AttributeAction::Put), update.value.map(value).transpose()?) {
            _ if name.is_empty() => return Err(invalid("its name is empty")),
            (AttributeAction::Put, Some(value)) => Update::Set(value),
            (AttributeAction::Add, Some(value)) => Update::Add(value),
            (AttributeAction::Delete, None) => Update::Remove,
            (AttributeAction::Delete, Some(_)) => return Err(invalid("DELETE from a set needs an UpdateExpression")),
            (AttributeAction::Put | AttributeAction::Add, None) => {
                return Err(invalid("only DELETE may omit the value"));
            }
        };
        all.insert(name, update);
    }

    let only_deletes = !all.is_empty() && all.values().all(|update| *update == Update::Remove);
    Ok(if only_deletes { Action::Amend(all) } else { Action::Update(all) })
}

#[cfg(test)]
mod tests {
    use millrace_leases::Value;

    use super::*;

    fn text() -> Value {
        Value::Text("x".to_owned())
    }

    #[test]
    fn an_expectation_tests_for_existence_or_compares_with_one_value() {
        let compare = |comparator| Some(Condition::Compare("a".to_owned(), comparator, text()));
        let cases = [
            (r#"{"Value": {"S": "x"}}"#, compare(Comparator::Equal)),
            (r#"{"Exists": true, "Value": {"S": "x"}}"#, compare(Comparator::Equal)),
            (r#"{"ComparisonOperator": "LE", "AttributeValueList": [{"S": "x"}]}"#, compare(Comparator::LessOrEqual)),
            (r#"{"Exists": false}"#, Some(Condition::absent("a".to_owned()))),
            (r#"{"ComparisonOperator": "NOT_NULL"}"#, Some(Condition::Exists("a".to_owned()))),
            (r#"{"Exists": true}"#, None),
            (r#"{"Exists": false, "Value": {"S": "x"}}"#, None),
            (r#"{"Exists": false, "ComparisonOperator": "NULL"}"#, None),
            (r#"{"ComparisonOperator": "EQ", "AttributeValueList": [{"S": "x"}, {"S": "y"}]}"#, None),
            (r#"{"ComparisonOperator": "BEGINS_WITH", "AttributeValueList": [{"S": "x"}]}"#, None),
        ];

        for (given, expected) in cases {
            let found = expectation("a".to_owned(), serde_json::from_str(given).unwrap());
            assert_eq!(found.map_err(|error| error.code), expected.ok_or("ValidationException"), "{given}");
        }
    }

    #[test]
    fn an_update_that_only_deletes_creates_no_item() {
        let only = |update| BTreeMap::from([("a".to_owned(), update)]);
        let cases = [
            ("{}", Some(Action::Update(BTreeMap::new()))),
            (r#"{"a": {"Value": {"S": "x"}}}"#, Some(Action::Update(only(Update::Set(text()))))),
            (r#"{"a": {"Action": "DELETE"}}"#, Some(Action::Amend(only(Update::Remove)))),
            (r#"{"a": {"Action": "DELETE", "Value": {"SS": ["x"]}}}"#, None),
            (r#"{"a": {"Action": "ADD"}}"#, None),
            (r#"{"": {"Value": {"S": "x"}}}"#, None),
        ];

        for (given, expected) in cases {
            let found = action(serde_json::from_str(given).unwrap());
            assert_eq!(found.map_err(|error| error.code), expected.ok_or("ValidationException"), "{given}");
        }
    }
}
