//! The paths and signatures of earlier releases.

pub use crate::{AclCache as Allowed, AuthorizerConfig as Policy, Decision as Grounds, LogRateLimit as LogLimit};

pub(crate) mod in_iam {
    pub use crate::iam::AccessKeysError as KeysError;
}

pub(crate) mod in_quota {
    pub use crate::quota::MeterCache as Remembered;
}

pub(crate) mod in_sasl {
    pub use crate::sasl::{
        AuthError as Refusal, AuthProgress as Welcome, DelegationTokenCache as TokenDirectory, JwksError as KeyError,
        JwtValidator as TokenRules, RequestKind as Call, SaslConfig as Entrance,
        ScramCredentialCache as ScramDirectory,
    };
}

pub(crate) mod in_sigv4 {
    use std::time::Duration;

    use http::header::InvalidHeaderValue;
    use http::{HeaderMap, Method, Uri};

    use crate::sigv4::{AwsCredentials, Unsigned, sign_request};

    pub fn sign(
        (credentials, service): (&AwsCredentials, &str),
        (method, uri): (&Method, &Uri),
        headers: &mut HeaderMap,
        body: &[u8],
        now: Duration,
    ) -> Result<(), InvalidHeaderValue> {
        sign_request(Unsigned { method, uri, headers, body }, credentials, service, now)
    }
}

pub(crate) mod in_tls {
    pub use crate::tls::{
        CertificateProbe as Glance, NodeAuth as Proof, NodeCertError as NotTheNode, PrincipalError as NoPrincipal,
    };
}
