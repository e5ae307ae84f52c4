//! A broker with SASL and TLS listeners, and a low-level client for them.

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

const TIMEOUT: Duration = Duration::from_secs(20);
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM_USER: &str = "SCRAM-SHA-256=[name=carol,password=builder]";

/// The listeners' ports, and their CA.
pub struct Listeners {
    /// SASL without TLS.
    pub sasl: u16,
    /// SASL over TLS.
    pub sasl_ssl: u16,
    /// TLS with optional client certificates.
    pub ssl: u16,
    pub authority: Authority,
}

/// alice authenticates with PLAIN, and carol with SCRAM-SHA-256. The harness uses the plaintext listener.
pub fn secured_spec() -> (Spec, Listeners) {
    let spec = Spec::new(Peer::Millrace).unwrap();
    let authority = Authority::new(&spec.dir.path().join("certs"), "authority");
    let [sasl, sasl_ssl, ssl] = [(); 3].map(|()| free_port().unwrap());
    let listeners = format!(
        "PLAINTEXT://{},SASL_PLAINTEXT://127.0.0.1:{sasl},SASL_SSL://127.0.0.1:{sasl_ssl},SSL://127.0.0.1:{ssl}",
        spec.addr()
    );
    let mut spec = spec
        .set("listeners", &listeners)
        // A large backlog, so that the kernel does not delay bursts of connections.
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
    (spec, Listeners { sasl, sasl_ssl, ssl, authority })
}

impl Listeners {
    pub fn authenticated(&self) -> Conn {
        Conn::open(self.sasl).unwrap().log_in("alice", "wonder").unwrap()
    }

    /// A TLS client configuration that trusts the CA, optionally with the client certificate in the file `certificate`.
    pub fn client(&self, certificate: Option<&str>) -> Arc<ClientConfig> {
        #[expect(
            deprecated,
            reason = "deprecated for lacking post-quantum key exchange, which these tests do not need"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(&self.authority.file).unwrap()).unwrap();
        let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let config = config.with_root_certificates(roots);
        Arc::new(match certificate {
            None => config.with_no_client_auth(),
            Some(file) => {
                let chain = CertificateDer::pem_file_iter(file).unwrap().map(Result::unwrap).collect();
                config.with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(file).unwrap()).unwrap()
            }
        })
    }
}

/// A TLS connection whose handshake starts with the first write.
pub type Secure = StreamOwned<ClientConnection, TcpStream>;

pub fn secure(port: u16, config: &Arc<ClientConfig>) -> Secure {
    let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let name = ServerName::try_from("localhost").unwrap();
    StreamOwned::new(ClientConnection::new(config.clone(), name).unwrap(), stream)
}

/// Sends ApiVersions, which needs no authentication, and reads the whole response.
pub fn api_versions(stream: &mut (impl Read + Write)) -> io::Result<()> {
    stream.write_all(&frame(key::API_VERSIONS, 0, 7, &[]))?;
    stream.flush()?;
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let mut response = vec![0; i32::from_be_bytes(size) as usize];
    stream.read_exact(&mut response)?;
    assert_eq!(response[..4], 7i32.to_be_bytes());
    Ok(())
}

/// Asserts that the broker still serves new SASL, TLS and plaintext clients.
pub fn assert_serving(broker: &Broker, listeners: &Listeners) {
    assert_eq!(listeners.authenticated().broker_count().unwrap(), 1);
    api_versions(&mut secure(listeners.ssl, &listeners.client(None))).unwrap();
    assert_eq!(Conn::open(broker.port()).unwrap().broker_count().unwrap(), 1);
}
