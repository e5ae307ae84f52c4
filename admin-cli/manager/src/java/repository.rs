//! Fetches the jars of a lock file into the cache. A jar appears there only after its checksum matched.

use std::io::{self, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{env, fs};

use futures::{StreamExt, TryStreamExt, stream};
use millrace_files::Replacement;
use millrace_http_client as http;
use reqwest::{Client, Url};
use ring::digest::{Context, SHA256};

use super::Error;
use super::lock::{self, Jar, hex};
use super::maven;

const MAX_CONCURRENT_DOWNLOADS: usize = 4;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
const READ_TIMEOUT: Duration = Duration::from_secs(60);
const COPY_BUFFER_BYTES: usize = 256 * 1024;
const CHOOSE: &str = "Set MILLRACE_MAVEN_REPOSITORY to the URL or directory of a Maven repository that has it.";

/// Where jars come from, and where they are kept.
#[derive(Clone)]
pub struct Repository {
    cache: PathBuf,
    /// A directory in Maven's layout, which is tried first.
    local: PathBuf,
    remote: Remote,
}

/// A user name and password.
type Login = (String, String);

/// The source of the jars that are not on this machine.
#[derive(Clone)]
enum Remote {
    Offline,
    Maven,
    Http(Url, Option<Login>),
}

impl Repository {
    /// Reads `MILLRACE_CACHE`, `MILLRACE_OFFLINE` and `MILLRACE_MAVEN_REPOSITORY`, without which `mvn` downloads.
    ///
    /// # Errors
    /// If the variables are invalid.
    pub fn from_env() -> Result<Repository, Error> {
        let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
        let home = env::home_dir().unwrap_or_default();
        let caches = variable("XDG_CACHE_HOME").map_or_else(|| home.join(".cache"), PathBuf::from);
        let cache = variable("MILLRACE_CACHE").map_or_else(|| caches.join("millrace"), PathBuf::from);
        let cache = std::path::absolute(&cache).map_err(Error::in_cache(&cache))?;
        let local = home.join(".m2/repository");
        let repository = match variable("MILLRACE_MAVEN_REPOSITORY") {
            Some(location) => Repository::at(cache, local, &location.to_string_lossy())?,
            None => Repository { cache, local, remote: Remote::Maven },
        };
        Ok(repository.offline(variable("MILLRACE_OFFLINE").is_some_and(|value| value != "0" && value != "false")))
    }

    fn at(cache: PathBuf, local: PathBuf, location: &str) -> Result<Repository, Error> {
        let invalid = || Error::new("the Maven repository is not an http, https or file URL, or a directory", CHOOSE);
        if !location.contains("://") {
            return Ok(Repository { cache, local: location.into(), remote: Remote::Offline });
        }

        let mut url = Url::parse(&format!("{}/", location.trim_end_matches('/'))).map_err(|_| invalid())?;
        match url.scheme() {
            "file" => {
                Ok(Repository { cache, local: url.to_file_path().map_err(|()| invalid())?, remote: Remote::Offline })
            }
            "http" | "https" => {
                // Messages quote the URL, so it must not hold the password.
                let decode = |text| percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned();
                let login = url.password().map(|password| (decode(url.username()), decode(password)));
                url.set_password(None).and_then(|()| url.set_username("")).map_err(|()| invalid())?;
                Ok(Repository { cache, local, remote: Remote::Http(url, login) })
            }
            _ => Err(invalid()),
        }
    }

    /// If `offline`, only the cache and the local repository are read.
    #[must_use]
    pub fn offline(self, offline: bool) -> Repository {
        Repository { remote: if offline { Remote::Offline } else { self.remote }, ..self }
    }

    /// The absolute path of the cache directory.
    pub fn cache(&self) -> &Path {
        &self.cache
    }

    /// Returns the jars of `lock` in its order. `progress` gets the bytes fetched and the bytes to fetch, and is not
    /// called if all jars are cached.
    ///
    /// # Errors
    /// If a jar is unavailable or differs from its checksum. The jars that were fetched stay in the cache.
    pub async fn fetch(&self, lock: &str, progress: impl Fn(u64, u64) + Sync) -> Result<Vec<PathBuf>, Error> {
        let jars = lock::parse(lock)?;
        let is_cached = |jar: &Jar| fs::metadata(jar.cached(&self.cache)).is_ok_and(|file| file.len() == jar.bytes);
        let missing: Vec<&Jar> = jars.iter().filter(|jar| !is_cached(jar)).collect();
        let done = AtomicU64::new(0);
        let total = missing.iter().map(|jar| jar.bytes).sum();
        let advance = |bytes| progress(done.fetch_add(bytes, Ordering::Relaxed) + bytes, total);
        let mut downloads = Vec::new();

        for jar in missing {
            if self.copy(&self.local.join(jar.path), jar)? {
                advance(jar.bytes);
                tokio::task::yield_now().await;
            } else {
                downloads.push(jar);
            }
        }

        match (&self.remote, downloads.first()) {
            (_, None) => {}
            (Remote::Offline, Some(first)) => return Err(self.unavailable(first, downloads.len())),
            (Remote::Maven, _) => {
                let copied = done.load(Ordering::Relaxed);
                let dir = maven::download(&downloads, &self.local, |bytes| progress(copied + bytes, total)).await?;
                for jar in downloads {
                    if !self.copy(&dir.path().join(jar.name()), jar)? {
                        return Err(differs(&format!("Maven's copy of {}", jar.path), jar));
                    }
                }
            }
            (Remote::Http(root, login), _) => {
                let client = client()?;
                let downloads: Vec<_> =
                    downloads.iter().map(|jar| self.download(&client, root, login.as_ref(), jar, &advance)).collect();
                stream::iter(downloads).buffer_unordered(MAX_CONCURRENT_DOWNLOADS).try_collect::<()>().await?;
            }
        }

        Ok(jars.iter().map(|jar| jar.cached(&self.cache)).collect())
    }

    fn unavailable(&self, first: &Jar, count: usize) -> Error {
        let cache = self.cache.display();
        let local = self.local.display();
        Error::new(
            format!("offline, and {local} has no intact copy of {} ({count} jars are missing)", first.path),
            format!("Run once online, or copy {cache}/jars from a machine that did."),
        )
    }

    /// Whether `source` was an intact copy.
    fn copy(&self, source: &Path, jar: &Jar) -> Result<bool, Error> {
        let Ok(file) = fs::File::open(source) else { return Ok(false) };
        let target = jar.cached(&self.cache);
        let copy = || {
            let mut file = file.take(jar.bytes + 1);
            let mut partial = Partial::create(&target)?;
            let mut buffer = vec![0; COPY_BUFFER_BYTES];
            loop {
                match file.read(&mut buffer)? {
                    0 => return partial.keep_if_intact(jar),
                    read => partial.write(&buffer[..read])?,
                }
            }
        };

        copy().map_err(Error::in_cache(&target))
    }

    async fn download(
        &self,
        client: &Client,
        root: &Url,
        login: Option<&Login>,
        jar: &Jar<'_>,
        advance: &(impl Fn(u64) + Sync),
    ) -> Result<(), Error> {
        let url = format!("{root}{}", jar.path);
        let target = jar.cached(&self.cache);
        let failed = |error: reqwest::Error| {
            Error::new(format!("failed to download {url}: {}", http::root_cause(&error.without_url())), CHOOSE)
        };
        let mut request = client.get(&url);
        if let Some((user, password)) = login {
            request = request.basic_auth(user, Some(password));
        }

        let mut response = request.send().await.and_then(|response| response.error_for_status()).map_err(failed)?;
        let mut partial = Partial::create(&target).map_err(Error::in_cache(&target))?;
        while partial.bytes <= jar.bytes
            && let Some(chunk) = response.chunk().await.map_err(failed)?
        {
            partial.write(&chunk).map_err(Error::in_cache(&target))?;
            advance(chunk.len() as u64);
        }

        if partial.keep_if_intact(jar).map_err(Error::in_cache(&target))? {
            return Ok(());
        }
        Err(differs(&url, jar))
    }
}

fn differs(source: &str, jar: &Jar) -> Error {
    Error::new(format!("{source} does not have the pinned SHA-256 {}, and is not used", jar.sha256), CHOOSE)
}

fn client() -> Result<Client, Error> {
    let failed =
        |why: String| Error::new(format!("cannot download jars: {why}"), "Install the package ca-certificates.");
    let tls = http::verifying_tls(None).map_err(|error| failed(error.to_string()))?;
    http::proxied(tls)
        .connect_timeout(CONNECT_TIMEOUT)
        .read_timeout(READ_TIMEOUT)
        .build()
        .map_err(|error| failed(error.to_string()))
}

/// A jar that is being written under a temporary name.
struct Partial {
    file: Replacement,
    digest: Context,
    bytes: u64,
}

impl Partial {
    fn create(target: &Path) -> io::Result<Partial> {
        let dir = target.parent().unwrap_or(target);
        fs::create_dir_all(dir)?;

        let file = Replacement::private(target)?;
        // Without this mode, only the owner could read a cache that users share.
        file.file().set_permissions(fs::Permissions::from_mode(0o644))?;
        Ok(Partial { file, digest: Context::new(&SHA256), bytes: 0 })
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.digest.update(bytes);
        self.bytes += bytes.len() as u64;
        self.file.write_all(bytes)
    }

    fn keep_if_intact(self, jar: &Jar) -> io::Result<bool> {
        if hex(self.digest.finish()) != jar.sha256 {
            return Ok(false);
        }
        self.file.commit()?;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufRead;
    use std::net::TcpListener;

    use super::*;

    const CONTENT: &str = "the jar";

    fn lock() -> String {
        format!("# comment\n{} 7 g/a/1/a-1.jar\n", hex(ring::digest::digest(&SHA256, CONTENT.as_bytes())))
    }

    /// Serves `body` once, to a request with the login `ann:hush`.
    fn serving(body: &'static str, dir: &Path) -> Repository {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://ann:hush@{}/maven", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            let lines = io::BufReader::new(&socket).lines().map(Result::unwrap);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            assert_eq!(head[0], "GET /maven/g/a/1/a-1.jar HTTP/1.1");
            assert!(head.iter().any(|line| line.ends_with("Basic YW5uOmh1c2g=")));
            write!(socket, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
        });
        Repository::at(dir.join("cache"), dir.join("local"), &url).unwrap()
    }

    #[tokio::test]
    async fn downloads_once_and_then_works_offline() {
        let dir = tempfile::tempdir().unwrap();
        let repository = serving(CONTENT, dir.path());
        let error = repository.clone().offline(true).fetch(&lock(), |_, _| ()).await.unwrap_err();
        assert!(error.cause.starts_with("offline") && error.cause.contains("a-1.jar"), "{error}");

        let left = AtomicU64::new(u64::MAX);
        let jars = repository.fetch(&lock(), |done, total| left.store(total - done, Ordering::Relaxed)).await.unwrap();
        assert_eq!((fs::read_to_string(&jars[0]).unwrap().as_str(), left.into_inner()), (CONTENT, 0));
        assert_eq!(repository.offline(true).fetch(&lock(), |_, _| panic!("fetched again")).await.unwrap(), jars);
    }

    #[tokio::test]
    async fn a_jar_that_differs_is_never_used() {
        let dir = tempfile::tempdir().unwrap();
        let local = dir.path().join("local/g/a/1/a-1.jar");
        fs::create_dir_all(local.parent().unwrap()).unwrap();
        fs::write(&local, "damaged").unwrap();
        let repository = serving("altered", dir.path());
        let error = repository.fetch(&lock(), |_, _| ()).await.unwrap_err().to_string();
        assert!(error.contains("does not have the pinned SHA-256") && !error.contains("hush"), "{error}");

        fs::write(&local, CONTENT).unwrap();
        let jars = repository.offline(true).fetch(&lock(), |_, _| ()).await.unwrap();
        assert_eq!(fs::read_to_string(&jars[0]).unwrap(), CONTENT);
        assert_eq!(fs::read_dir(jars[0].parent().unwrap()).unwrap().count(), 1);
    }
}
