//! A cluster's listeners for clients, and what `ConnectivityInfo` says about them.

use serde::Deserialize;
use serde_json::Value;

use crate::error::{Error, Result, ensure};

const PUBLIC: &str = "SERVICE_PROVIDED_EIPS";

/// A listener for clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listener {
    Plaintext,
    Tls,
    Scram,
    Iam,
}

impl Listener {
    pub const ALL: [Listener; 4] = [Listener::Plaintext, Listener::Tls, Listener::Scram, Listener::Iam];
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Connectivity {
    public_access: PublicAccess,
    vpc_connectivity: VpcConnectivity,
    network_type: Option<String>,
}

#[derive(Default, Deserialize)]
struct PublicAccess {
    #[serde(rename = "type")]
    kind: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct VpcConnectivity {
    client_authentication: Mechanisms,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Mechanisms {
    tls: Mechanism,
    sasl: Sasl,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Sasl {
    scram: Mechanism,
    iam: Mechanism,
}

#[derive(Default, Deserialize)]
struct Mechanism {
    enabled: Option<bool>,
}

impl Connectivity {
    /// # Errors
    /// [`Error::Invalid`] if it cannot be honoured.
    pub fn read(info: &Value) -> Result<Connectivity> {
        let read = Connectivity::deserialize(info);
        let read = read.map_err(|error| Error::Invalid(format!("invalid ConnectivityInfo: {error}")))?;

        ensure!(
            read.is_public() || read.public_access.kind.as_deref().is_none_or(|kind| kind == "DISABLED"),
            "the Type of PublicAccess must be DISABLED or {PUBLIC}"
        );
        ensure!(read.network_type.as_deref() != Some("DUAL"), "ConnectivityInfo cannot enable IPv6; use IPV4");
        Ok(read)
    }

    pub fn is_public(&self) -> bool {
        self.public_access.kind.as_deref() == Some(PUBLIC)
    }

    /// The listeners that VPC connections may use, each with its name in CreateVpcConnection.
    pub fn vpc_listeners(&self) -> impl Iterator<Item = (&'static str, Listener)> + use<> {
        let Mechanisms { tls, sasl } = &self.vpc_connectivity.client_authentication;
        let all = [
            (tls.enabled, ("TLS", Listener::Tls)),
            (sasl.scram.enabled, ("SASL_SCRAM", Listener::Scram)),
            (sasl.iam.enabled, ("SASL_IAM", Listener::Iam)),
        ];
        all.into_iter().filter(|(enabled, _)| *enabled == Some(true)).map(|(_, listener)| listener)
    }
}
