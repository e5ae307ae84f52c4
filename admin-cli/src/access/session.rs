//! Connections to the brokers of one cluster.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use millrace_wire::kp::messages::metadata_request::MetadataRequestTopic;
use millrace_wire::kp::messages::metadata_response::MetadataResponseBroker;
use millrace_wire::kp::messages::{MetadataRequest, MetadataResponse, TopicName};
use millrace_wire::kp::protocol::{Request, StrBytes};
use millrace_wire::{Client, ClientError, CodecError};

use super::bootstrap::{addresses, first};
use super::connection::{Connection, Plan};
use crate::frame::{Error, check};

/// The bootstrap connection, and others as they are needed.
pub struct Session {
    bootstrap: Connection,
    others: BTreeMap<i32, Connection>,
    plan: Arc<Plan>,
    /// Where a broker may be found if the one of the bootstrap connection stops.
    known: BTreeSet<String>,
    /// A change was sent, and its answer did not come yet.
    in_doubt: bool,
}

impl Session {
    /// Connects to the first server of the list that answers.
    pub async fn open((servers, plan): (String, Plan)) -> Result<Self, Error> {
        let listed = addresses(&servers);
        let bootstrap = first(&listed, &plan).await?;
        let known = listed.into_iter().collect();
        Ok(Self { bootstrap, others: BTreeMap::new(), plan: Arc::new(plan), known, in_doubt: false })
    }

    /// The bootstrap connection.
    pub async fn any(&mut self) -> Result<&mut Client, Error> {
        self.mend().await?;
        self.bootstrap.ready(&self.plan).await
    }

    /// Connects anew, to any broker that is known, if the last request on the bootstrap connection has no answer.
    async fn mend(&mut self) -> Result<(), Error> {
        if self.bootstrap.is_abandoned() {
            let known: Vec<String> = self.known.iter().cloned().collect();
            self.bootstrap = first(&known, &self.plan).await?;
        }
        Ok(())
    }

    /// Longest wait for an answer.
    pub fn timeout(&self) -> Duration {
        self.plan.timeout
    }

    /// Longest time that a record is tried to be written.
    pub fn delivery(&self) -> Duration {
        self.plan.delivery
    }

    /// Asks any broker, in the newest version that both sides speak. If the connection is lost, another broker is asked.
    pub async fn ask<R: Request>(&mut self, request: &R) -> Result<R::Response, Error> {
        match self.any().await?.negotiate(request).await {
            Err(ClientError::Io(_)) => Ok(self.any().await?.negotiate(request).await?.0),
            answer => Ok(answer?.0),
        }
    }

    /// The same for a request that changes something: where the answer gets lost, the error says that it may have been
    /// done.
    pub async fn change<R: Request>(&mut self, request: &R) -> Result<R::Response, Error> {
        let version = self.any().await?.version_of::<R>().await?;
        self.change_in(version, request).await
    }

    /// As [`Session::change`], in a version that was chosen.
    pub async fn change_in<R: Request>(&mut self, version: i16, request: &R) -> Result<R::Response, Error> {
        self.mend().await?;
        let client = self.bootstrap.ready(&self.plan).await?;
        self.in_doubt = true;
        let answer = client.call(version, request).await;
        self.in_doubt = false;
        answer.map_err(lost)
    }

    /// As [`Session::change`], for what a certain broker has to do.
    pub async fn change_at<R: Request>(&mut self, broker: &Broker, request: &R) -> Result<R::Response, Error> {
        let version = self.broker(broker).await?.version_of::<R>().await?;
        self.in_doubt = true;
        let answer = match self.broker(broker).await {
            Ok(client) => client.call(version, request).await.map_err(lost),
            Err(error) => Err(error),
        };
        self.in_doubt = false;
        answer
    }

    /// Whether a change was sent of which nobody knows whether it was done.
    pub fn in_doubt(&self) -> bool {
        self.in_doubt
    }

    /// Names of topics and where they are; `None` for all topics. Never creates one.
    pub async fn metadata(&mut self, topics: Option<&[String]>) -> Result<MetadataResponse, Error> {
        let topics = topics.map(|names| {
            names.iter().map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name)))).collect()
        });
        let request = MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(false);
        let answer = self.ask(&request).await?;
        check("topics", answer.error_code, None)?;
        self.known.extend(answer.brokers.iter().map(|broker| Broker::from(broker).address()));
        Ok(answer)
    }

    /// The brokers that work, by their ids.
    pub async fn brokers(&mut self) -> Result<Vec<Broker>, Error> {
        let metadata = self.metadata(Some(&[])).await?;
        let mut brokers: Vec<Broker> = metadata.brokers.iter().map(Broker::from).collect();
        brokers.sort_by_key(|broker| broker.id);
        Ok(brokers)
    }

    /// The connection to one broker of the cluster.
    pub async fn broker(&mut self, broker: &Broker) -> Result<&mut Client, Error> {
        if self.others.get(&broker.id).is_some_and(Connection::is_abandoned) {
            self.others.remove(&broker.id);
        }
        let connection = match self.others.entry(broker.id) {
            Entry::Occupied(there) => there.into_mut(),
            Entry::Vacant(place) => place.insert(broker.connect(&self.plan).await?),
        };
        connection.ready(&self.plan).await
    }

    /// The way to one broker that work of its own can use beside everything else; it connects at the first request.
    pub fn aside(&self, broker: &Broker) -> Aside {
        self.aside_for(broker, self.plan.timeout)
    }

    /// The same with another limit for answers.
    pub fn aside_for(&self, broker: &Broker, timeout: Duration) -> Aside {
        let plan = if timeout == self.plan.timeout { self.plan.clone() } else { Arc::new(self.plan.with(timeout)) };
        Aside { broker: broker.clone(), plan, connection: None }
    }
}

/// A connection to one broker that belongs to whoever works with it.
pub struct Aside {
    broker: Broker,
    plan: Arc<Plan>,
    connection: Option<Connection>,
}

impl Aside {
    /// Connects if need be.
    pub async fn ready(&mut self) -> Result<&mut Client, Error> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.broker.connect(&self.plan).await?,
        };
        self.connection.insert(connection).ready(&self.plan).await
    }

    /// Asks in the newest version that both sides speak, and no newer one than `last`. After an error the next request
    /// connects anew.
    pub async fn ask<R: Request>(&mut self, last: i16, request: &R) -> Result<R::Response, Error> {
        let client = self.ready().await?;
        let version = client.version_of::<R>().await?.min(last);
        let answer = client.call(version, request).await;
        if answer.is_err() {
            self.connection = None;
        }
        Ok(answer?)
    }

    /// Sends a request that is never answered.
    pub async fn tell<R: Request>(&mut self, last: i16, request: &R) -> Result<(), Error> {
        let client = self.ready().await?;
        let version = client.version_of::<R>().await?.min(last);
        let sent = client.send(version, request).await;
        if sent.is_err() {
            self.connection = None;
        }
        Ok(sent.map(|_| ())?)
    }

    /// When the certificate that the broker shows runs out, in seconds since 1970; none without TLS.
    pub fn certificate_ends(&self) -> Option<i64> {
        self.connection.as_ref().and_then(Connection::certificate_ends)
    }
}

/// What it means that a change has no answer.
fn lost(error: ClientError) -> Error {
    match error {
        // It was not sent.
        ClientError::Codec(CodecError::Unencodable(_)) | ClientError::Unsupported(_) => Error::Call(error),
        error => Error::Unknown(error),
    }
}

/// Where a broker can be reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broker {
    pub id: i32,
    pub host: String,
    pub port: i32,
}

impl Broker {
    /// `host:port`, as it is written.
    pub fn address(&self) -> String {
        match self.host.contains(':') {
            true => format!("[{}]:{}", self.host, self.port),
            false => format!("{}:{}", self.host, self.port),
        }
    }

    async fn connect(&self, plan: &Plan) -> Result<Connection, Error> {
        Connection::open(&self.address(), plan).await.map_err(|error| match error {
            Error::Unreachable { servers, reason } => {
                Error::Unreachable { servers: format!("{servers} (broker {})", self.id), reason }
            }
            error => error,
        })
    }
}

impl From<&MetadataResponseBroker> for Broker {
    fn from(broker: &MetadataResponseBroker) -> Broker {
        Broker { id: broker.node_id.0, host: broker.host.to_string(), port: broker.port }
    }
}

/// A topic name as the protocol has it.
pub fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}
