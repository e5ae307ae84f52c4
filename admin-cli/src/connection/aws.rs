//! IAM authentication with the `AWS_*` variables.

use millrace_security::sasl::{AwsCredentials, Secret};

/// The package of Amazon's login module and callback handlers, whose behaviour is built in here.
pub const PACKAGE: &str = "software.amazon.msk.auth.iam.";
/// Options of Amazon's login module that select other credentials.
const OTHER_CREDENTIALS: [&str; 2] = ["awsProfileName", "awsRoleArn"];

/// `jaas` is the value of `sasl.jaas.config`. Reads no profile, and never contacts AWS.
pub fn credentials(jaas: &str, bootstrap: &str) -> Result<AwsCredentials, String> {
    const EXPORT: &str = "`aws configure export-credentials --format env` prints the variables";
    if let Some(option) = OTHER_CREDENTIALS.iter().find(|option| jaas.contains(**option)) {
        return Err(format!(
            "sasl.jaas.config: {option} is not supported; remove it and use the AWS_* variables. {EXPORT}"
        ));
    }

    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let required = |name: &str| variable(name).ok_or_else(|| format!("IAM authentication needs {name}; {EXPORT}"));
    // An MSK broker's name ends in `.kafka.REGION.amazonaws.com`. Millrace accepts any region.
    let of_broker =
        bootstrap.split_once(".amazonaws.com").and_then(|(host, _)| host.rsplit('.').next()).map(str::to_owned);
    let region = of_broker.or_else(|| variable("AWS_REGION")).or_else(|| variable("AWS_DEFAULT_REGION"));
    Ok(AwsCredentials {
        key_id: required("AWS_ACCESS_KEY_ID")?,
        secret: Secret::new(required("AWS_SECRET_ACCESS_KEY")?),
        session_token: variable("AWS_SESSION_TOKEN").map(Secret::new),
        region: region.unwrap_or_else(|| "us-east-1".to_owned()),
    })
}
