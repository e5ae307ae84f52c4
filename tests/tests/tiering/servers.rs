//! S3 servers that check less than Amazon S3.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::Result;
use memchr::memmem;
use millrace_tests::cluster::Cluster;
use millrace_tests::cluster::tiering::S3Bucket;
use millrace_tests::harness::{Dir, conda_package, require};

use super::fixture::{EVICTED, TIMEOUT, TOPIC, check, fast, single_node, write};

static IS_CHANGED: AtomicBool = AtomicBool::new(false);

/// Changes a byte of the first record that any connection uploads.
fn relay(mut client: &TcpStream, address: &str) -> io::Result<()> {
    let mut server = TcpStream::connect(address)?;
    let mut responses = server.try_clone()?;
    let mut receiver = client.try_clone()?;
    thread::spawn(move || (io::copy(&mut responses, &mut receiver), receiver.shutdown(Shutdown::Both)));

    let mut buffer = vec![0; 64 << 10];
    while let length @ 1.. = client.read(&mut buffer)? {
        if let Some(position) = memmem::find(&buffer[..length], b"<record ")
            && !IS_CHANGED.swap(true, Ordering::Relaxed)
        {
            buffer[position] ^= 1;
        }
        server.write_all(&buffer[..length])?;
    }
    server.shutdown(Shutdown::Both)
}

/// SeaweedFS accepts any CRC.
#[test]
fn a_byte_that_changes_on_its_way_to_seaweedfs_loses_no_record() -> Result<()> {
    conda_package("seaweedfs")?;
    require::loopback_only();
    let bucket = S3Bucket::start(Dir::temp()?)?;

    let listener = TcpListener::bind("127.0.0.1:0")?;
    let endpoint = format!("http://{}", listener.local_addr()?);
    let address = bucket.server.url.replace("http://", "");
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let address = address.clone();
            thread::spawn(move || relay(&client, &address));
        }
    });

    let plan = bucket.configure(fast(single_node())).set("rsm.config.s3.endpoint.url", &endpoint);
    let mut cluster = Cluster::start(&plan)?;
    cluster.create_topic(TOPIC, 1, 1, &EVICTED)?;
    write(&cluster, TOPIC, 0..40)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;

    assert!(IS_CHANGED.load(Ordering::Relaxed));
    check(&cluster, TOPIC, 0..40)
}
