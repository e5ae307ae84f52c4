//! Runs the ZooKeeper server that a Kafka release before 4.0 depends on.

use std::fs::{self, File};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};

use super::{Dir, free_port, proc, require};

const START_TIMEOUT: Duration = Duration::from_secs(120);

/// A standalone server, killed on drop.
pub struct ZooKeeper {
    /// The value for `zookeeper.connect`.
    pub address: String,
    child: Child,
    _dir: Dir,
}

impl ZooKeeper {
    /// Starts the server from a directory of Kafka's jars, and waits until it listens.
    pub fn start(jars: &Path) -> Result<ZooKeeper> {
        let dir = Dir::temp()?;
        let port = free_port()?;
        let config = dir.path().join("zoo.cfg");
        let log = dir.path().join("zookeeper.log");
        let settings = format!("dataDir={}\nclientPortAddress=127.0.0.1\nclientPort={port}\n", dir.path().display());
        fs::write(&config, settings)?;

        let mut java = require::command("java");
        java.args(["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dzookeeper.admin.enableServer=false"]);
        java.arg("-cp").arg(jars.join("*")).arg("org.apache.zookeeper.server.ZooKeeperServerMain").arg(config);
        let child = java.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&log)?).spawn()?;
        let mut server = ZooKeeper { address: format!("127.0.0.1:{port}"), child, _dir: dir };

        proc::wait_for("ZooKeeper", START_TIMEOUT, || {
            ensure!(server.child.try_wait()?.is_none(), "ZooKeeper exited:\n{}", fs::read_to_string(&log)?);
            Ok(TcpStream::connect(&server.address).ok())
        })?;
        Ok(server)
    }
}

impl Drop for ZooKeeper {
    fn drop(&mut self) {
        // An error means that it has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
