//! The registry's errors as those of the console and the `millrace` command.

use millrace_admin::error::{Error, Exit};
use millrace_admin::text::visible;

use crate::error::{Code, RegistryError};

/// Names the registry in an [`Error::Handshake`].
pub const SERVER: &str = "schema registry";

impl From<RegistryError> for Error {
    fn from(error: RegistryError) -> Error {
        let what = visible(error.message);
        let refused = |remedy: &str, exit| Error::Handshake {
            server: SERVER.to_owned(),
            why: what.clone(),
            remedy: remedy.to_owned(),
            exit,
        };

        match (error.code, error.code.status()) {
            (Code::UNREACHABLE, _) => refused(
                "Check schema.registry.url. For HTTPS, name the registry's CA in schema.registry.ssl.truststore.location.",
                Exit::Unreachable,
            ),
            (_, 401) => refused("Set basic.auth.user.info=USER:PASSWORD or bearer.auth.token.", Exit::NotPermitted),
            (_, 403) => refused("An administrator grants rights with `millrace acl add`.", Exit::NotPermitted),
            (Code::SUBJECT_NOT_FOUND | Code::VERSION_NOT_FOUND, _) => {
                Error::failed(what, "`millrace schema list` lists the subjects and their latest versions.")
            }
            _ => Error::failed(what, ""),
        }
    }
}
