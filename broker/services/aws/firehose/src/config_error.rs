//! Why a configuration is refused. No message repeats a secret.

use millrace_aws::Error;
use millrace_aws_model::{InputError, Problem};
use millrace_delivery::failure::Failure;

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// It does not match the service model.
    #[error(transparent)]
    Model(#[from] InputError),
    /// It breaks a rule that the model cannot express.
    #[error("{0}")]
    Rule(String),
}

impl From<String> for ConfigError {
    fn from(message: String) -> ConfigError {
        ConfigError::Rule(message)
    }
}

impl From<&str> for ConfigError {
    fn from(message: &str) -> ConfigError {
        ConfigError::Rule(message.to_owned())
    }
}

/// A member's violation has the plain wording, and a wrong type is a `ValidationException` too.
impl From<ConfigError> for Error {
    fn from(error: ConfigError) -> Error {
        match error {
            ConfigError::Model(InputError::Violation(violation))
                if !violation.path.is_empty() && !matches!(violation.problem, Problem::Unsupported(_)) =>
            {
                Error::validation(violation.to_string())
            }
            ConfigError::Model(error) => error.into(),
            ConfigError::Rule(message) => Error::invalid_argument(message),
        }
    }
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Failure {
        Failure::new("InvalidConfiguration", error)
    }
}
