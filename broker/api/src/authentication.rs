//! What a request means to the SASL session of its connection, and how long a client that is turned away has to wait.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};
use millrace_core::Broker;
use millrace_net::{Conn, Outcome};
use millrace_security::sasl::{Admission, Call, Refusal, Session, Welcome, random_text};
use millrace_wire::Frame;

use crate::{Answer, Cx};

/// The APIs that a log-in consists of.
const HANDSHAKE: i16 = 17;
const VERSIONS: i16 = 18;
const AUTHENTICATE: i16 = 36;

/// Whether the API is served to the client now.
pub fn admission(conn: &Conn, api_key: i16) -> Admission {
    let Some(session) = conn.login() else { return Admission::Served };
    let call = match api_key {
        HANDSHAKE => Call::Handshake,
        VERSIONS => Call::Versions,
        AUTHENTICATE => Call::Authenticate,
        _ => Call::Other,
    };
    session.lock().admits(call, Instant::now())
}

/// Runs `ask` on the connection's session.
///
/// # Errors
/// Those of `ask`; `ILLEGAL_SASL_STATE` on a listener where nobody logs in.
fn with_session<T>(
    conn: &Conn,
    request: &str,
    ask: impl FnOnce(&mut Session) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    match conn.login() {
        Some(session) => ask(&mut session.lock()),
        None => Err(Refusal::late(request)),
    }
}

/// SaslHandshake.
///
/// # Errors
/// See [`Session::handshake`].
pub fn shake_hands(conn: &Conn, mechanism: &str, framed: bool) -> Result<(), Refusal> {
    let nonce = random_text(rand::random());
    with_session(conn, "SaslHandshake", |session| session.handshake(mechanism, framed, Instant::now(), nonce))
}

/// A client's token. With the last one the connection is the user's.
///
/// # Errors
/// See [`Session::token`].
pub fn take_token(broker: &Broker, conn: &Conn, token: &[u8]) -> Result<Welcome, Refusal> {
    let welcome = with_session(conn, "SaslAuthenticate", |session| session.token(token, Instant::now()))?;
    if let Some(user) = &welcome.user {
        conn.authenticated(user.clone());
        broker.metrics.logins.succeeded.fetch_add(1, Ordering::Relaxed);
        tracing::debug!(conn = conn.id, peer = %conn.peer_addr, %user, "authenticated");
    }
    Ok(welcome)
}

/// Counts a failure and lets time pass, so that guessing is slow (`connection.failed.authentication.delay.ms`).
async fn linger(broker: &Broker) {
    broker.metrics.logins.failed.fetch_add(1, Ordering::Relaxed);
    tokio::time::sleep(Duration::from_millis(broker.config.current().sasl.failure_delay_ms)).await;
}

/// Answers a client that is turned away, and hangs up where that is due.
pub async fn turn_away<T>(cx: Cx, response: T, refusal: Refusal) -> Answer<T> {
    if refusal.stays {
        return Answer::Send(response);
    }
    linger(&cx.broker).await;
    Answer::Last(response, refusal.why)
}

/// A token without a header, as clients from before SaslAuthenticate send it. Who fails is told nothing, as in Kafka.
pub async fn raw_token(broker: &Broker, conn: &Conn, token: &[u8]) -> Outcome {
    match take_token(broker, conn, token) {
        Ok(welcome) => Outcome::Send(sized(&welcome.token)),
        Err(refusal) => {
            linger(broker).await;
            Outcome::Close(refusal.why)
        }
    }
}

fn sized(token: &[u8]) -> Frame {
    let mut frame = BytesMut::with_capacity(token.len() + 4);
    // Tokens of ours are short.
    frame.put_i32(token.len() as i32);
    frame.put_slice(token);
    Frame::single(Bytes::from(frame))
}
