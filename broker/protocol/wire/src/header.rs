//! Parses request headers. `kafka-protocol`'s parser panics on short frames and rejects unknown API keys, which the
//! broker must still be able to report.

use crate::declare::Api;
use crate::kp::messages::ApiKey;
use crate::read::{Reader, WireError};
use crate::{extensions, messages};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestHeader {
    pub api_key: i16,
    pub api_version: i16,
    /// Echoed in the response.
    pub correlation_id: i32,
    pub client_id: Option<String>,
}

impl RequestHeader {
    /// Parses a header and returns it with its length in bytes. For an unknown API or version, parsing stops after the
    /// correlation id and `client_id` is `None`.
    pub fn parse(frame: &[u8]) -> Result<(Self, usize), WireError> {
        let mut reader = Reader::new(frame);
        let mut header =
            Self { api_key: reader.i16()?, api_version: reader.i16()?, correlation_id: reader.i32()?, client_id: None };
        let Some(version) = request_header_version(header.api_key, header.api_version) else {
            return Ok((header, reader.position()));
        };

        if version >= 1 {
            header.client_id = reader.nullable_string()?.map(str::to_owned);
        }
        if version >= 2 {
            reader.skip_tagged_fields()?;
        }
        Ok((header, reader.position()))
    }
}

/// The request header version for an API version, or `None` if that is unknown.
pub fn request_header_version(api_key: i16, version: i16) -> Option<i16> {
    // Produce 0 to 2 are advertised for the sake of librdkafka but never served.
    let known = |key: &ApiKey| (key.valid_versions().min..=key.valid_versions().max).contains(&version);
    let of_library = ApiKey::try_from(api_key).ok().filter(known).map(|key| key.request_header_version(version));
    of_library.or_else(|| {
        let api = declared_apis().find(|api| api.schema.api_key == api_key)?;
        let flexible = version >= api.schema.flexible_from;
        (api.versions.min..=api.versions.max).contains(&version).then_some(1 + i16::from(flexible))
    })
}

pub(crate) fn declared_apis() -> impl Iterator<Item = &'static Api> {
    messages::APIS.iter().chain(extensions::APIS)
}

/// The name of a Kafka API or an extension API.
pub fn api_name(api_key: i16) -> Option<String> {
    let declared = || declared_apis().find(|api| api.schema.api_key == api_key).map(|api| api.name.to_owned());
    ApiKey::try_from(api_key).ok().map(|key| format!("{key:?}")).or_else(declared)
}

/// The response header version; 1 has tagged fields. ApiVersions always uses 0, so that any client can read it
/// (KIP-511).
pub fn response_header_version(api_key: i16, version: i16) -> i16 {
    match ApiKey::try_from(api_key) {
        Err(()) => i16::from(request_header_version(api_key, version) == Some(2)),
        Ok(ApiKey::ApiVersions) => 0,
        Ok(key) => key.response_header_version(version),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kp::messages::RequestHeader as CrateHeader;
    use crate::kp::protocol::{Encodable, StrBytes};
    use bytes::BytesMut;

    #[test]
    fn parses_old_and_flexible_headers() {
        for (api_version, header_version) in [(7, 1), (9, 2)] {
            let mut buf = BytesMut::new();
            CrateHeader::default()
                .with_request_api_key(3)
                .with_request_api_version(api_version)
                .with_correlation_id(77)
                .with_client_id(Some(StrBytes::from_static_str("kcat")))
                .encode(&mut buf, header_version)
                .unwrap();
            let (header, len) = RequestHeader::parse(&buf).unwrap();
            assert_eq!(len, buf.len());
            assert_eq!(header.correlation_id, 77);
            assert_eq!(header.client_id.as_deref(), Some("kcat"));
            for truncated_len in 0..buf.len() {
                assert!(RequestHeader::parse(&buf[..truncated_len]).is_err());
            }
        }
    }

    #[test]
    fn unknown_api_key_is_parsed() {
        let (header, len) = RequestHeader::parse(&[1, 0, 0, 0, 0, 0, 0, 9]).unwrap();
        assert_eq!((header.api_key, header.correlation_id, len), (256, 9, 8));
    }
}
