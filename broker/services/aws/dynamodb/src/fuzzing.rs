//! Entry points for `tests/fuzz`. Each panics if an invariant does not hold.

use millrace_aws_model::dynamodb::AttributeValue;
use millrace_leases::{Condition, Item, Number, codec};

use crate::expression::Placeholders;

/// The input as a condition, an update, a projection and a number. What is accepted
/// reaches the coordinator unchanged.
pub fn expression(input: &str) {
    let values = [(":v".to_owned(), AttributeValue { n: Some("1".to_owned()), ..Default::default() })];
    let names = [("#n".to_owned(), "name".to_owned())];
    let Ok(mut placeholders) = Placeholders::new(Some(names.into()), Some(values.into())) else { unreachable!() };

    drop(placeholders.projection(input));
    if let Ok(action) = placeholders.updates(input) {
        assert_eq!(codec::decode(&codec::encode(&action)), Ok(action));
    }
    if let Ok(condition) = placeholders.condition("", input) {
        condition.holds(&Item::new());
        assert_eq!(codec::decode::<Condition>(&codec::encode(&condition)), Ok(condition));
    }
    if let Ok(number) = input.parse::<Number>() {
        assert_eq!(number.to_string().parse(), Ok(number));
        assert!(number.checked_add(number).ok().is_none_or(|sum| sum.cmp(&number) == number.cmp(&Number::default())));
    }
}
