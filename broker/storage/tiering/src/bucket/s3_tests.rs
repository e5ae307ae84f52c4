//! Each test plays an S3 server on loopback.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_config::{LiveConfig, Settings};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinHandle;

use super::{Bucket, RequestError, open_with};

const MIB: usize = 1 << 20;
const BODY: &str = "123456789";
/// The check value of CRC-64/NVME, 0xae8b14860a799888. Amazon S3 returns this header.
const CRC: &str = "x-amz-checksum-crc64nvme: rosUhgp5mIg=";
const MD5: &str = "content-md5: JfnnlDI7RTiF9RgfG2JNCw==";
/// SeaweedFS 4.18 returns only this.
const MD5_ETAG: &str = "etag: \"25f9e794323b453885f5181f1b624d0b\"";
const OPAQUE_ETAG: &str = "etag: \"1\"";

struct Server {
    listener: TcpListener,
    bucket: Arc<dyn Bucket>,
}

struct Request {
    head: String,
    stream: BufReader<TcpStream>,
    unread: usize,
}

impl Server {
    fn start(settings: &[&str]) -> Server {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(256 << 10).unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();

        let base = [
            "remote.log.storage.system.enable=true",
            "rsm.config.url=s3://b/p",
            &format!("rsm.config.s3.endpoint.url=http://{}", socket.local_addr().unwrap()),
            "rsm.config.s3.region=us-east-1",
            "rsm.config.aws.access.key.id=dummy",
            "rsm.config.aws.secret.access.key=dummy",
        ];
        let settings: Vec<_> = base.iter().chain(settings).map(ToString::to_string).collect();
        let config = LiveConfig::new(Settings::load(None, std::iter::empty(), &settings).unwrap()).unwrap();
        let bucket = open_with(config.current().tiering.bucket.as_ref().unwrap(), &config.s3_options()).unwrap();
        Server { listener: socket.listen(64).unwrap(), bucket }
    }

    async fn expect(&self, method: &str) -> Request {
        let accepted = tokio::time::timeout(Duration::from_secs(20), self.listener.accept()).await.expect(method);
        let mut request = Request { head: String::new(), stream: BufReader::new(accepted.unwrap().0), unread: 0 };
        while request.stream.read_line(&mut request.head).await.unwrap() > "\r\n".len() {}

        assert!(request.head.starts_with(&format!("{method} /b/p/a ")), "{}", request.head);
        request.unread = request.header("content-length").map_or(0, |length| length.parse().unwrap());
        request
    }

    async fn put(&self, body: impl Into<Bytes>) -> (JoinHandle<Result<(), RequestError>>, Request) {
        let bucket = self.bucket.clone();
        let parts = vec![body.into()];
        (tokio::spawn(async move { bucket.put_object("a", parts).await }), self.expect("PUT").await)
    }

    /// To the client, the whole body might be in socket buffers. Alone, this PUT has 26 s.
    async fn buffered_put(&self) -> (JoinHandle<Result<(), RequestError>>, Request) {
        let (put, mut request) = self.put(vec![0; 4 * MIB]).await;
        request.read(4 * MIB).await;
        (put, request)
    }
}

impl Request {
    fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    async fn read(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        self.unread -= self.stream.read_exact(&mut bytes).await.unwrap();
        bytes
    }

    async fn send_head(&mut self, status: u16, headers: &str, length: usize) {
        let head = format!("HTTP/1.1 {status} \r\n{headers}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n");
        self.stream.write_all(head.as_bytes()).await.unwrap();
    }

    /// Returns once the client has the response.
    async fn respond(mut self, status: u16, headers: &str, body: &str) {
        self.read(self.unread).await;
        self.send_head(status, headers, body.len()).await;
        self.stream.write_all(body.as_bytes()).await.unwrap();
        assert!(self.stream.read_u8().await.is_err());
    }

    async fn confirm_crc(self) {
        let crc = self.head.lines().find(|line| line.starts_with("x-amz-checksum-crc64nvme")).unwrap();
        let headers = format!("{OPAQUE_ETAG}\r\n{crc}");
        self.respond(200, &headers, "").await;
    }
}

/// The clock is paused only here, because it would also jump while a test waits for a socket.
async fn skip_seconds(seconds: u64) {
    tokio::time::pause();
    for _ in 0..seconds * 10 {
        tokio::time::advance(Duration::from_millis(100)).await;
    }
    tokio::time::resume();
}

#[tokio::test]
async fn a_server_that_confirms_the_crc_gets_nothing_else() {
    let server = Server::start(&[]);
    for _ in 0..2 {
        let (put, request) = server.put(BODY).await;
        assert!(request.head.contains(CRC) && request.head.contains("UNSIGNED-PAYLOAD") && !request.head.contains(MD5));
        request.confirm_crc().await;
        put.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn a_server_that_ignores_the_crc_gets_a_signed_md5() {
    let server = Server::start(&[]);
    for checksum in [CRC, MD5] {
        let (put, request) = server.put(BODY).await;
        assert!(request.head.contains(checksum), "{}", request.head);
        assert_eq!(request.header("authorization").unwrap().contains("content-md5"), checksum == MD5);
        request.respond(200, MD5_ETAG, "").await;
        put.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn a_conditional_write_has_an_md5_from_the_start() {
    let server = Server::start(&[]);
    for status in [200, 412] {
        let (created, ()) = tokio::join!(server.bucket.create_object("a", BODY.into()), async {
            let request = server.expect("PUT").await;
            assert!(request.head.contains(MD5) && request.head.contains("if-none-match: *"));
            request.respond(status, MD5_ETAG, "").await;
        });
        assert_eq!(created.unwrap(), status == 200);
    }
}

#[tokio::test]
async fn an_unconfirmed_object_is_read_back_and_deleted_if_it_differs() {
    let server = Server::start(&["rsm.config.s3.bulk.delete.enable=false"]);
    for (status, stored) in [(200, "123456780"), (200, BODY), (200, "1234"), (404, "")] {
        let (put, request) = server.put(BODY).await;
        request.respond(200, &format!("{OPAQUE_ETAG}\r\nx-amz-checksum-crc64nvme: AAAAAAAAAAA="), "").await;
        server.expect("GET").await.respond(status, OPAQUE_ETAG, stored).await;
        if status == 200 && stored != BODY {
            server.expect("DELETE").await.respond(204, OPAQUE_ETAG, "").await;
        }
        assert_eq!(put.await.unwrap().is_ok(), stored == BODY);
    }
}

#[tokio::test]
async fn uploads_with_either_checksum_ask_for_the_configured_encryption() {
    let server = Server::start(&["rsm.config.s3.sse.type=aws:kms", "rsm.config.s3.sse.kms.key.id=alias/k"]);
    for _ in 0..2 {
        let (put, request) = server.put(BODY).await;
        assert_eq!(request.header("x-amz-server-side-encryption"), Some("aws:kms"));
        assert_eq!(request.header("x-amz-server-side-encryption-aws-kms-key-id"), Some("alias/k"));
        request.respond(200, MD5_ETAG, "").await;
        put.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn an_upload_is_repeated_after_a_closed_connection_but_not_after_a_denial() {
    let server = Server::start(&[]);
    let (put, request) = server.put(BODY).await;
    drop(request);

    let mut request = server.expect("PUT").await;
    assert_eq!(request.read(BODY.len()).await, BODY.as_bytes());
    request.respond(403, OPAQUE_ETAG, "AccessDenied").await;
    assert!(matches!(put.await.unwrap(), Err(RequestError::Denied(message)) if message.contains("AccessDenied")));
}

#[tokio::test]
async fn an_unusable_kms_key_is_a_denial() {
    let server = Server::start(&[]);
    for (code, is_denied) in [
        ("KMS.DisabledException", true),
        ("KMS.NotFoundException", true),
        ("KMS.KMSInvalidStateException", true),
        ("KMS.ThrottlingException", false),
        ("RequestTimeout", false),
    ] {
        let (read, ()) = tokio::join!(server.bucket.get_object("a", None), async {
            server.expect("GET").await.respond(400, OPAQUE_ETAG, &format!("<Error><Code>{code}</Code></Error>")).await;
        });
        assert_eq!(matches!(read.unwrap_err(), RequestError::Denied(_)), is_denied, "{code}");
    }
}

#[tokio::test]
async fn a_slow_upload_continues_while_it_makes_progress() {
    let server = Server::start(&[]);
    let (put, mut request) = server.put(vec![0; 32 * MIB]).await;
    for _ in 0..4 {
        skip_seconds(40).await;
        request.read(8 * MIB).await;
    }
    assert!(!put.is_finished());
    request.confirm_crc().await;
    put.await.unwrap().unwrap();
}

#[tokio::test]
async fn concurrent_uploads_have_time_to_drain_their_buffers() {
    let server = Server::start(&[]);
    let puts = futures::future::join_all((0..3).map(|_| server.buffered_put())).await;
    skip_seconds(27).await;
    for _ in &puts {
        server.expect("HEAD").await.respond(404, OPAQUE_ETAG, "").await;
    }
    skip_seconds(11).await;

    let (puts, requests): (Vec<_>, Vec<_>) = puts.into_iter().unzip();
    futures::future::join_all(requests.into_iter().map(Request::confirm_crc)).await;
    for put in puts {
        put.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn uploads_to_a_server_that_hangs_fail_however_many_they_are() {
    for (count, seconds) in [(1, 30), (8, 40)] {
        let server = Server::start(&[]);
        let puts = futures::future::join_all((0..count).map(|_| server.buffered_put())).await;
        skip_seconds(seconds).await;

        for (put, _request) in puts {
            assert!(put.is_finished());
            assert!(put.await.unwrap().unwrap_err().to_string().contains("did not respond"));
        }
    }
}

#[tokio::test]
async fn a_download_fails_only_without_progress() {
    let server = Server::start(&[]);
    for sent in [BODY, "123"] {
        let bucket = server.bucket.clone();
        let get = tokio::spawn(async move { bucket.get_object("a", None).await });
        let mut request = server.expect("GET").await;
        request.stream.get_ref().set_nodelay(true).unwrap();
        request.send_head(200, OPAQUE_ETAG, BODY.len()).await;

        for byte in sent.bytes() {
            skip_seconds(2).await;
            request.stream.write_u8(byte).await.unwrap();
        }
        skip_seconds(15).await;
        assert!(get.is_finished());
        assert_eq!(get.await.unwrap().ok().flatten(), (sent == BODY).then(|| BODY.into()));
    }
}
