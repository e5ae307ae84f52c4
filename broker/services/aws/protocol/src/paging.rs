//! Pages, and the opaque tokens that continue them.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use millrace_aws_model::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encoding::Encoding;
use crate::error::Error;

const TOKEN_LIFETIME_MS: i64 = 300_000;
const MAX_TOKEN_LEN: usize = 2048;

/// The first `limit` items, and whether more follow.
pub fn page<T>(mut items: impl Iterator<Item = T>, limit: usize) -> (Vec<T>, bool) {
    (items.by_ref().take(limit).collect(), items.next().is_some())
}

/// Encodes a position and the time. A token is not signed: the request that presents it is authorized anew.
pub fn token(position: &impl Serialize) -> String {
    let mut bytes = Encoding::Cbor.encode(&(Timestamp::now().0, position)).unwrap_or_default();
    bytes.extend(crc_fast::crc32_iso_hdlc(&bytes).to_be_bytes());
    URL_SAFE_NO_PAD.encode(bytes)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenError {
    Invalid,
    /// Older than five minutes.
    Expired,
}

pub fn parse_token<T: DeserializeOwned>(token: &str) -> Result<T, TokenError> {
    let bytes =
        Some(token).filter(|token| token.len() <= MAX_TOKEN_LEN).and_then(|token| URL_SAFE_NO_PAD.decode(token).ok());
    let (bytes, checksum) = bytes.as_deref().and_then(<[u8]>::split_last_chunk).ok_or(TokenError::Invalid)?;
    let decoded =
        Encoding::Cbor.decode(bytes).ok().filter(|_| crc_fast::crc32_iso_hdlc(bytes).to_be_bytes() == *checksum);
    let (issued, position): (i64, T) = decoded.ok_or(TokenError::Invalid)?;
    if Timestamp::now().0.saturating_sub(issued) > TOKEN_LIFETIME_MS { Err(TokenError::Expired) } else { Ok(position) }
}

/// The error for a `NextToken`.
impl From<TokenError> for Error {
    fn from(error: TokenError) -> Error {
        match error {
            TokenError::Invalid => Error::invalid_argument("NextToken is not a token that this operation returned."),
            TokenError::Expired => {
                Error::new("ExpiredNextTokenException", "NextToken is older than 300 seconds; restart the listing.")
            }
        }
    }
}
