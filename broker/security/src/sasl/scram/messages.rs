//! SCRAM message formats (`ScramMessages`, RFC 5802, section 7).
//!
//! ```text
//! client first   n,[a=authzid],n=user,r=nonce[,extensions]
//! server first   r=combined nonce,s=salt,i=iterations
//! client final   c=channel binding,r=combined nonce[,extensions],p=proof
//! server final   v=signature   or   e=error
//! ```
//! Proofs cover the messages exactly as sent. User names may be UTF-8, whereas Kafka's brokers accept only ASCII.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

#[derive(Debug, PartialEq, Eq)]
pub struct ClientFirst<'a> {
    /// The authorization id, if the client sent one.
    pub authzid: Option<String>,
    pub user: String,
    pub nonce: &'a str,
    /// Authenticate with a delegation token, whose id is `user`.
    pub token_auth: bool,
    /// The message without its GS2 header.
    pub bare: &'a str,
}

#[derive(Debug, PartialEq, Eq)]
pub struct ClientFinal<'a> {
    pub nonce: &'a str,
    pub proof: Vec<u8>,
    pub without_proof: &'a str,
}

#[derive(Debug, PartialEq, Eq)]
pub struct ServerFirst<'a> {
    pub nonce: &'a str,
    pub salt: Vec<u8>,
    pub iterations: i32,
}

/// Printable ASCII without commas.
fn is_nonce(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| (0x21..=0x7e).contains(&b) && b != b',')
}

/// Standard Base64 with padding.
pub fn encoded(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

fn base64(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}

/// Parses `name=value` extensions with alphabetic names. Rejects `m`, because no mandatory extension is supported.
fn extensions(text: Option<&str>) -> Option<Vec<(&str, &str)>> {
    let one = |part| {
        let (name, value) = str::split_once(part, '=')?;
        let is_name = !name.is_empty() && name != "m" && name.bytes().all(|b| b.is_ascii_alphabetic());
        (is_name && !value.is_empty()).then_some((name, value))
    };
    text.map_or_else(|| Some(Vec::new()), |text| text.split(',').map(one).collect())
}

/// Escapes `=` and the field separator `,` in a user name.
pub fn escaped(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

/// `None` for an invalid escape, an empty name or a name with NUL.
pub fn unescaped(text: &str) -> Option<String> {
    let mut name = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('=') {
        name.push_str(&rest[..at]);
        name.push(match rest.get(at..at + 3)? {
            "=2C" => ',',
            "=3D" => '=',
            _ => return None,
        });
        rest = &rest[at + 3..];
    }

    name.push_str(rest);
    (!name.is_empty() && !name.contains('\0')).then_some(name)
}

/// Returns the authorization id of the GS2 header, and the rest of the message. Rejects channel binding.
pub fn split_gs2_header(message: &str) -> Option<(Option<String>, &str)> {
    match message.strip_prefix("n,")?.split_once(',')? {
        ("", rest) => Some((None, rest)),
        (authzid, rest) => Some((Some(unescaped(authzid.strip_prefix("a=")?)?), rest)),
    }
}

impl<'a> ClientFirst<'a> {
    /// `None` if the message is malformed or requests channel binding.
    pub fn read(message: &'a str) -> Option<Self> {
        let (authzid, bare) = split_gs2_header(message)?;
        let mut parts = bare.splitn(3, ',');
        let user = unescaped(parts.next()?.strip_prefix("n=")?)?;
        let nonce = parts.next()?.strip_prefix("r=").filter(|nonce| is_nonce(nonce))?;
        let token_auth = extensions(parts.next())?
            .iter()
            .any(|(name, value)| *name == "tokenauth" && value.eq_ignore_ascii_case("true"));
        Some(Self { authzid, user, nonce, token_auth, bare })
    }
}

impl<'a> ClientFinal<'a> {
    /// `None` if the message is malformed. The channel binding must be present, but as in Kafka its value is not
    /// checked.
    pub fn read(message: &'a str) -> Option<Self> {
        let (without_proof, proof) = message.rsplit_once(",p=")?;
        let mut parts = without_proof.splitn(3, ',');
        base64(parts.next()?.strip_prefix("c=")?)?;
        let nonce = parts.next()?.strip_prefix("r=").filter(|nonce| is_nonce(nonce))?;
        extensions(parts.next())?;
        Some(Self { nonce, proof: base64(proof)?, without_proof })
    }
}

impl<'a> ServerFirst<'a> {
    /// `None` if the message is malformed.
    pub fn read(message: &'a str) -> Option<Self> {
        let mut parts = message.splitn(4, ',');
        let nonce = parts.next()?.strip_prefix("r=").filter(|nonce| is_nonce(nonce))?;
        let salt = base64(parts.next()?.strip_prefix("s=")?)?;
        let iterations = parts.next()?.strip_prefix("i=")?.parse().ok()?;
        Some(Self { nonce, salt, iterations })
    }
}

/// The client-first message without its GS2 header.
pub fn client_first_bare(user: &str, nonce: &str) -> String {
    format!("n={},r={nonce}", escaped(user))
}

pub fn server_first(nonce: &str, salt: &[u8], iterations: i32) -> String {
    format!("r={nonce},s={},i={iterations}", encoded(salt))
}

/// The client-final message without its proof, for the GS2 header `n,,`.
pub fn client_final_bare(nonce: &str) -> String {
    format!("c=biws,r={nonce}")
}

/// Extracts the signature from the server-final message.
pub fn server_signature_of(message: &str) -> Option<Vec<u8>> {
    base64(message.strip_prefix("v=")?.split(',').next()?)
}

/// The text that both sides sign.
pub fn auth_message(client_first_bare: &str, server_first: &str, without_proof: &str) -> String {
    format!("{client_first_bare},{server_first},{without_proof}")
}
