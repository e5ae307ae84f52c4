//! Authenticates a user of an HTTP port as a Kafka client.

use millrace_admin::error::{Error, Exit};
use millrace_client::{Client, ClientConfig};
use millrace_security::Principal;
use millrace_security::sasl::{Credentials, Mechanism, Secret};

pub struct UserClient {
    pub config: ClientConfig,
    /// Whom this broker has authenticated on a connection of that client. Only the broker can tell that of a token.
    pub principal: Box<dyn Fn() -> Option<Principal> + Send + Sync>,
}

pub struct SignedIn {
    pub principal: Principal,
    /// With the credentials, and the mechanism that accepted them.
    pub config: ClientConfig,
    pub client: Client,
}

impl UserClient {
    /// Tries each mechanism that applies. Without `user`, `secret` is a token. Returns `None` if all of them refuse.
    ///
    /// # Errors
    /// Any failure other than wrong credentials.
    pub async fn sign_in(
        &self,
        mechanisms: &[Mechanism],
        user: Option<&str>,
        secret: &Secret,
    ) -> Result<Option<SignedIn>, Error> {
        let applies = |mechanism: &&Mechanism| match mechanism {
            Mechanism::Plain | Mechanism::Scram(_) => user.is_some(),
            Mechanism::OauthBearer => user.is_none(),
            Mechanism::AwsMskIam => false,
        };

        for mechanism in mechanisms.iter().filter(applies) {
            let credentials = Credentials { user: user.unwrap_or_default().to_owned(), password: secret.clone() };
            let mut config = self.config.clone();
            config.security.sasl = Some((*mechanism, credentials));

            match Client::connect(config.clone()).await.map_err(Error::from) {
                Err(error) if error.exit() == Exit::NotPermitted => {}
                Err(error) => return Err(error),
                Ok(client) => {
                    let unknown =
                        || Error::failed("This broker did not authenticate the connection.", "Sign in again.");
                    return Ok(Some(SignedIn { principal: (self.principal)().ok_or_else(unknown)?, config, client }));
                }
            }
        }
        Ok(None)
    }
}
