//! SCRAM credentials (KIP-554).

use std::collections::BTreeMap;

use bytes::Bytes;
use millrace_metadata::ErrorCode;
use millrace_metadata::scram::ScramMechanism;
use millrace_security::sasl::{Secret, random_text, salted_password};
use millrace_wire::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use millrace_wire::messages::describe_user_scram_credentials_request::UserName;
use millrace_wire::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};

use crate::client::Client;
use crate::error::{Error, check};
use crate::protocol::str_bytes;

/// A user's iteration count by mechanism.
pub type ScramCredentials = BTreeMap<ScramMechanism, i32>;

impl Client {
    /// All users, or those of `names` that exist.
    pub async fn describe_scram_users(
        &self,
        names: Option<&[String]>,
    ) -> Result<BTreeMap<String, ScramCredentials>, Error> {
        let names =
            names.map(|names| names.iter().map(|name| UserName::default().with_name(str_bytes(name))).collect());
        let response = self.send(&DescribeUserScramCredentialsRequest::default().with_users(names)).await?;
        check("users", response.error_code, response.error_message.as_deref())?;

        let mut users = BTreeMap::new();
        for user in &response.results {
            if user.error_code == ErrorCode::ResourceNotFound.code() {
                continue;
            }
            check(&format!("user {}", &*user.user), user.error_code, user.error_message.as_deref())?;
            let known = user.credential_infos.iter();
            let known = known.filter_map(|info| Some((ScramMechanism::from_code(info.mechanism)?, info.iterations)));
            users.insert(user.user.to_string(), known.collect());
        }

        Ok(users)
    }

    /// Sets a password for these mechanisms. Only the salted password is sent. A request may name a user only once, so
    /// each mechanism has its own request, and a failure leaves the earlier ones applied.
    pub async fn set_scram_password(
        &self,
        name: &str,
        credentials: &ScramCredentials,
        password: &Secret,
    ) -> Result<(), Error> {
        for (mechanism, iterations) in credentials {
            let salt = random_text(rand::random());
            let salted = salted_password(*mechanism, password.expose(), salt.as_bytes(), *iterations);
            let upsertion = ScramCredentialUpsertion::default()
                .with_name(str_bytes(name))
                .with_mechanism(mechanism.code())
                .with_iterations(*iterations)
                .with_salt(Bytes::from(salt))
                .with_salted_password(Bytes::from(salted));
            self.alter_scram_credentials(AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]))
                .await?;
        }

        Ok(())
    }

    /// Deletes these mechanisms, one request each. A user without credentials no longer exists.
    pub async fn delete_scram_credentials(&self, name: &str, credentials: &ScramCredentials) -> Result<(), Error> {
        for mechanism in credentials.keys() {
            let deletion =
                ScramCredentialDeletion::default().with_name(str_bytes(name)).with_mechanism(mechanism.code());
            self.alter_scram_credentials(AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]))
                .await?;
        }
        Ok(())
    }

    async fn alter_scram_credentials(&self, request: AlterUserScramCredentialsRequest) -> Result<(), Error> {
        let response = self.mutate(&request).await?;
        let mut results = response.results.iter();
        results.try_for_each(|result| {
            check(&format!("user {}", &*result.user), result.error_code, result.error_message.as_deref())
        })
    }
}
