//! A mock OAuth issuer: a JWKS server over HTTP or HTTPS that can misbehave, and a token signer.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

/// How the server responds.
#[derive(Clone)]
pub enum Reply {
    Keys(String),
    /// Redirects to another path, which serves the keys.
    Moved(String),
    /// A response that never ends.
    Endless,
    /// No response.
    Silence,
}

/// Stops on drop.
pub struct Server {
    pub port: u16,
    reply: Arc<Mutex<Reply>>,
    connections: Arc<AtomicUsize>,
    stopped: Arc<AtomicBool>,
    accepting: Option<JoinHandle<()>>,
}

impl Server {
    /// Listens on `port`. Uses TLS if `certificate` names a file with a certificate and its key.
    pub fn start(port: u16, certificate: Option<&str>, reply: Reply) -> anyhow::Result<Server> {
        let tls = certificate.map(tls).transpose()?;
        let listener = TcpListener::bind(("127.0.0.1", port))?;
        let (reply, connections, stopped) = (Arc::new(Mutex::new(reply)), Arc::default(), Arc::default());
        let mut server = Server { port, reply, connections, stopped, accepting: None };
        let (reply, connections, stopped) = (server.reply.clone(), server.connections.clone(), server.stopped.clone());
        server.accepting = Some(std::thread::spawn(move || {
            while let Ok((stream, _)) = listener.accept() {
                if stopped.load(Ordering::Relaxed) {
                    return;
                }
                connections.fetch_add(1, Ordering::Relaxed);
                let (reply, tls) = (reply.clone(), tls.clone());
                // The thread ends when the client disconnects.
                std::thread::spawn(move || match tls {
                    None => respond(stream, &reply),
                    Some(tls) => respond(StreamOwned::new(ServerConnection::new(tls)?, stream), &reply),
                });
            }
        }));
        Ok(server)
    }

    pub fn set(&self, reply: Reply) {
        *self.reply.lock().unwrap() = reply;
    }

    /// The number of accepted connections.
    pub fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::Relaxed);
        let _ = TcpStream::connect(("127.0.0.1", self.port));
        let _ = self.accepting.take().map(JoinHandle::join);
    }
}

#[expect(deprecated, reason = "there is one provider, and it is the right one")]
fn tls(file: &str) -> anyhow::Result<Arc<ServerConfig>> {
    let chain = CertificateDer::pem_file_iter(file)?.collect::<Result<_, _>>()?;
    let key = PrivateKeyDer::from_pem_file(file)?;
    Ok(Arc::new(ServerConfig::builder().with_no_client_auth().with_single_cert(chain, key)?))
}

fn respond(stream: impl Read + Write, reply: &Mutex<Reply>) -> anyhow::Result<()> {
    let mut stream = BufReader::new(stream);
    let (mut request, mut line) = (String::new(), String::new());
    while stream.read_line(&mut line)? > 2 {
        request.push_str(&std::mem::take(&mut line));
    }
    let reply = reply.lock().unwrap().clone();
    let stream = stream.get_mut();
    match reply {
        Reply::Moved(_) if !request.contains("/moved") => {
            write!(stream, "HTTP/1.1 302 Found\r\nLocation: /moved\r\nContent-Length: 0\r\n\r\n")?;
        }
        Reply::Keys(text) | Reply::Moved(text) => {
            write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{text}", text.len())?;
        }
        Reply::Endless => {
            write!(stream, "HTTP/1.1 200 OK\r\n\r\n{{\"keys\":[")?;
            loop {
                stream.write_all(&[b' '; 64 << 10])?;
            }
        }
        Reply::Silence => while stream.read(&mut [0; 100])? > 0 {},
    }
    stream.flush()?;
    Ok(())
}

/// Signs tokens with one key.
pub struct Signer {
    id: &'static str,
    key: EcdsaKeyPair,
}

impl Signer {
    pub fn new(id: &'static str) -> Signer {
        let (kind, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let key = EcdsaKeyPair::generate_pkcs8(kind, &random).unwrap();
        Signer { id, key: EcdsaKeyPair::from_pkcs8(kind, key.as_ref(), &random).unwrap() }
    }

    /// The public key as a JWK.
    fn public(&self) -> String {
        let point = self.key.public_key().as_ref();
        let (x, y) = (URL_SAFE_NO_PAD.encode(&point[1..33]), URL_SAFE_NO_PAD.encode(&point[33..]));
        format!(r#"{{"kty":"EC","crv":"P-256","use":"sig","kid":"{}","x":"{x}","y":"{y}"}}"#, self.id)
    }

    /// A token for alice whose header claims the key `id`.
    pub fn token_as(&self, id: &str) -> String {
        self.sign(id, "")
    }

    pub fn token_for(&self, audience: &str) -> String {
        self.sign(self.id, &format!(r#","aud":"{audience}""#))
    }

    fn sign(&self, id: &str, more_claims: &str) -> String {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or(Duration::ZERO).as_secs();
        let header = URL_SAFE_NO_PAD.encode(format!(r#"{{"alg":"ES256","kid":"{id}"}}"#));
        let claims = format!(r#"{{"sub":"alice","iat":{now},"exp":{}{more_claims}}}"#, now + 3600);
        let signed = format!("{header}.{}", URL_SAFE_NO_PAD.encode(claims));
        let signature = self.key.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    pub fn token(&self) -> String {
        self.token_as(self.id)
    }
}

/// A JWK Set.
pub fn keys(of: &[&Signer]) -> String {
    let keys: Vec<String> = of.iter().map(|signer| signer.public()).collect();
    format!("{{\"keys\":[{}]}}", keys.join(","))
}
