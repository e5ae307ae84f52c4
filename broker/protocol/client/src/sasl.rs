//! The client side of SASL authentication and re-authentication (KIP-368).

use std::time::Duration;

use bytes::Bytes;
use millrace_metadata::ErrorCode;
use millrace_security::sasl::{Credentials, Login, LoginStep, Mechanism, random_text};
use millrace_wire::client::is_tls_alert;
use millrace_wire::sasl as codec;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::error::ConnectError;

const MAX_RESPONSE_BYTES: usize = 64 * 1024;
/// Part of the session lifetime after which the client re-authenticates (`ReauthenticationContext`: 85 to 95).
const REAUTHENTICATE_PERCENT: u32 = 85;

/// Authenticates on a stream with no request in flight. Returns the time after which to re-authenticate, if the
/// session expires. The caller applies the timeout.
pub async fn authenticate<S>(
    stream: &mut S,
    client_id: &str,
    sasl: &(Mechanism, Credentials),
) -> Result<Option<Duration>, ConnectError>
where
    S: AsyncRead + AsyncWrite + Unpin + ?Sized,
{
    let (mechanism, credentials) = sasl;
    let mut id = 0;
    stream.write_all(&codec::handshake(mechanism.name(), id, client_id)?).await?;
    stream.flush().await?;

    let (response_id, response) = codec::decode_handshake(read_frame(stream).await?)?;
    if response.error != 0 {
        let message = match response.mechanisms.join(", ") {
            none if none.is_empty() => "the listener does not use SASL".to_owned(),
            enabled => format!("{mechanism} is not enabled on the listener; enabled mechanisms: {enabled}"),
        };
        return Err(rejected(response.error, message));
    }

    let mut login = Login::new(*mechanism, credentials.clone(), random_text(rand::random()));
    let mut challenge = Bytes::new();
    let mut id_matches = response_id == id;
    let mut lifetime_ms = 0;

    loop {
        if !id_matches {
            return Err(ConnectError::Correlation);
        }

        // SCRAM key derivation blocks for milliseconds.
        let stepped = tokio::task::spawn_blocking(move || {
            let step = login.step(&challenge);
            (login, step)
        });
        let (same, step) = stepped.await.map_err(std::io::Error::other)?;
        login = same;

        let LoginStep::Send(token) = step.map_err(|error| aborted(error.to_string()))? else {
            let lifetime = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
            return Ok(lifetime.map(|lifetime| lifetime * REAUTHENTICATE_PERCENT / 100));
        };

        id += 1;
        stream.write_all(&codec::authenticate(token, id, client_id)?).await?;
        stream.flush().await?;

        let (response_id, response) = codec::decode_authenticate(read_frame(stream).await?)?;
        if response.error != 0 {
            return Err(rejected(response.error, response.message));
        }

        challenge = response.token;
        id_matches = response_id == id;
        lifetime_ms = response.lifetime_ms;
    }
}

fn rejected(error: i16, message: String) -> ConnectError {
    let code = ErrorCode::from_code(error).unwrap_or(ErrorCode::UnknownServerError);
    ConnectError::Sasl { code: error, text: format!("{message} ({})", code.name()) }
}

fn aborted(text: String) -> ConnectError {
    ConnectError::Sasl { code: 0, text }
}

async fn read_frame<S: AsyncRead + Unpin + ?Sized>(stream: &mut S) -> Result<Bytes, ConnectError> {
    let size = stream.read_i32().await?;
    if is_tls_alert(size) {
        return Err(ConnectError::TlsRequired);
    }
    let size = usize::try_from(size).unwrap_or(usize::MAX);
    if size > MAX_RESPONSE_BYTES {
        return Err(aborted(format!("the response has {size} bytes; is this a Kafka listener?")));
    }
    let mut frame = vec![0; size];
    stream.read_exact(&mut frame).await?;
    Ok(frame.into())
}
