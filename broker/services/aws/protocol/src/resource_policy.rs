//! Resource policies. They name the principals of other AWS accounts, so they are stored, and grant nothing.

use serde::Deserialize;

use crate::error::Error;

/// AWS's limit.
const MAX_BYTES: usize = 20 << 10;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Policy {
    statement: Statements,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Statements {
    Many(Vec<Statement>),
    One(Statement),
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Statement {
    effect: String,
}

/// Refuses a policy that denies anything, because ignoring it would leave access open.
pub fn check(text: &str) -> Result<(), Error> {
    if text.len() > MAX_BYTES {
        let why = format!("The policy has {} bytes, and the limit is {MAX_BYTES}; shorten it.", text.len());
        return Err(Error::invalid_argument(why));
    }

    let invalid = |_| Error::invalid_argument("The policy must be JSON with a Statement, and an Effect in each.");
    let statements = match serde_json::from_str::<Policy>(text).map_err(invalid)?.statement {
        Statements::Many(all) => all,
        Statements::One(one) => vec![one],
    };

    if statements.iter().any(|statement| statement.effect != "Allow") {
        return Err(Error::invalid_argument(
            "Resource policies are not evaluated, so every Effect must be Allow. Put a Deny into the user's policy in the \
             access key file.",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_policies_that_deny_nothing_are_accepted() {
        assert!(check(r#"{"Statement": {"Effect": "Allow"}}"#).is_ok());
        assert!(check(r#"{"Statement": [{"Effect": "Allow"}]}"#).is_ok());

        for text in [
            r#"{"Statement": [{"Effect": "Allow"}, {"Effect": "Deny"}]}"#,
            r#"{"Statement": {"Effect": "deny"}}"#,
            r#"{"Statement": {"Effect": "Deny", "Effect": "Allow"}}"#,
            r#"{"Statement": [{}]}"#,
            "",
        ] {
            assert!(check(text).is_err(), "{text}");
        }
    }
}
