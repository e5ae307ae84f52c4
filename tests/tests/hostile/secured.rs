//! A broker whose clients log in, or speak TLS, or both; and a client for its doors that stops where it likes.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use millrace_tests::certs::Authority;
use millrace_tests::harness::{Broker, Peer, Spec, free_port};
use millrace_tests::raw::{Conn, frame, key};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

const PATIENCE: Duration = Duration::from_secs(20);
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM_USER: &str = "SCRAM-SHA-256=[name=carol,password=builder]";

/// Where clients come in.
pub struct Doors {
    /// SASL without TLS.
    pub sasl: u16,
    /// SASL over TLS.
    pub sasl_ssl: u16,
    /// TLS, with a certificate for who has one.
    pub ssl: u16,
    pub authority: Authority,
}

/// Users are alice, with PLAIN, and carol, with SCRAM-SHA-256; the harness comes in without a word.
pub fn guarded() -> (Spec, Doors) {
    let spec = Spec::new(Peer::Millrace).unwrap();
    let authority = Authority::new(&spec.dir.path().join("certs"), "authority");
    let [sasl, sasl_ssl, ssl] = [(); 3].map(|()| free_port().unwrap());
    let listeners = format!(
        "PLAINTEXT://{},SASL_PLAINTEXT://127.0.0.1:{sasl},SASL_SSL://127.0.0.1:{sasl_ssl},SSL://127.0.0.1:{ssl}",
        spec.addr()
    );
    let mut spec = spec
        .set("listeners", &listeners)
        // Who comes in a crowd is not left waiting by the kernel.
        .set("socket.listen.backlog.size", "4000")
        .set("ssl.keystore.location", &authority.issue("broker"))
        .set("ssl.truststore.location", &authority.file)
        .set("listener.name.ssl.ssl.client.auth", "requested")
        .set("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256")
        .wrap(["sh", "-c", &format!("exec \"$@\" --add-scram '{SCRAM_USER}'"), "sh"]);
    for listener in ["sasl_plaintext", "sasl_ssl"] {
        let key = format!("listener.name.{listener}.plain.sasl.jaas.config");
        spec = spec.set(&key, &format!("{PLAIN} user_alice=\"wonder\";"));
    }
    (spec, Doors { sasl, sasl_ssl, ssl, authority })
}

impl Doors {
    /// A client that is in.
    pub fn friend(&self) -> Conn {
        Conn::open(self.sasl).unwrap().log_in("alice", "wonder").unwrap()
    }

    /// What a TLS client trusts and, if it has one, the file of its certificate.
    pub fn client(&self, shows: Option<&str>) -> Arc<ClientConfig> {
        #[expect(deprecated, reason = "for its want of post-quantum key exchange, which is not what is attacked")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(&self.authority.file).unwrap()).unwrap();
        let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let config = config.with_root_certificates(roots);
        Arc::new(match shows {
            None => config.with_no_client_auth(),
            Some(file) => {
                let chain = CertificateDer::pem_file_iter(file).unwrap().map(Result::unwrap).collect();
                config.with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(file).unwrap()).unwrap()
            }
        })
    }
}

/// A connection with TLS, whose handshake begins with the first byte that is sent.
pub type Secure = StreamOwned<ClientConnection, TcpStream>;

pub fn secure(port: u16, config: &Arc<ClientConfig>) -> Secure {
    let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let name = ServerName::try_from("localhost").unwrap();
    StreamOwned::new(ClientConnection::new(config.clone(), name).unwrap(), stream)
}

/// Asks for the API versions, which everybody may, and reads the answer to its end.
pub fn speaks(stream: &mut (impl Read + Write)) -> io::Result<()> {
    stream.write_all(&frame(key::API_VERSIONS, 0, 7, &[]))?;
    stream.flush()?;
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let mut answer = vec![0; i32::from_be_bytes(size) as usize];
    stream.read_exact(&mut answer)?;
    assert_eq!(answer[..4], 7i32.to_be_bytes());
    Ok(())
}

/// Whether a client that logs in now is served, over TLS too.
pub fn serves(broker: &Broker, doors: &Doors) {
    assert_eq!(doors.friend().broker_count().unwrap(), 1);
    speaks(&mut secure(doors.ssl, &doors.client(None))).unwrap();
    assert_eq!(Conn::open(broker.port()).unwrap().broker_count().unwrap(), 1);
}
