//! Builds the controller's components and spawns their background tasks.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use millrace_metadata::Image;
use millrace_metadata::features::{self, Feature};
use millrace_metadata::record::ControllerRegistration;
use millrace_state::Sessions;
use rand::rngs::StdRng;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use crate::client::active_controller::Active;
use crate::client::registration::stay_registered;
use crate::clock::Steady;
use crate::controller::Controller;
use crate::controller::storage::Opened;
use crate::error::StartError;
use crate::leader::broker_liveness::Presence;
use crate::leader::decision_loop::{Ask, Asker, Decider};
use crate::leader::heartbeat::Reception;
use crate::leader::periodic_tasks::Duties;
use crate::options::ControllerOptions;
use crate::quorum::failure_detector::Pulse;
use crate::quorum::feature_support::Census;
use crate::quorum::identify::addresses;
use crate::quorum::identity::Identity;
use crate::quorum::join::Attach;
use crate::quorum::leader_info::{Standing, follow};
use crate::quorum::membership::Members;
use crate::raft::config::{Timing, raft_config};
use crate::raft::leadership::watch_quorum;
use crate::raft::log::Log;
use crate::raft::peer_activity::Contacts;
use crate::raft::recent_entries::Feed;
use crate::raft::snapshot_trigger::compact;
use crate::raft::{Peer, Raft, raft_id};
use crate::server::metadata_stream::{Teller, WATCHERS_MAX};
use crate::server::{Serving, serve};
use crate::transport::address_book::Places;
use crate::transport::raft_client::Network;

impl Controller {
    /// Puts the parts together; what comes from others is served from now on.
    pub(super) async fn assemble(
        opened: Opened,
        options: ControllerOptions,
        closed: oneshot::Receiver<()>,
    ) -> Result<(Controller, oneshot::Receiver<StartError>), StartError> {
        let Opened { identity, log, machine, images, growth, feed, rng } = opened;
        let id = raft_id(identity.node_id, identity.dir);
        let failed = |e: &dyn std::fmt::Display| StartError::Raft(e.to_string());
        let cluster: Arc<str> = Arc::from(identity.cluster_id.as_str());
        let contacts = Arc::new(Contacts::new(Arc::clone(&options.clock)));
        let places = options.places();
        let network = Network {
            cluster: Arc::clone(&cluster),
            places: places.clone(),
            contacts: Arc::clone(&contacts),
            log: log.clone(),
        };
        let logged = log.clone();
        let timing = Timing::of_fetch_timeout(options.fetch_timeout_ms);
        let raft =
            Raft::new(id, Arc::new(raft_config(timing)?), network, log, machine).await.map_err(|e| failed(&e))?;
        let members = Members::new(raft.clone(), Arc::clone(&cluster), images.clone(), places.dialer.clone());
        let features = options.defaults.features;

        let (asker, asks) = Asker::new(id, Census { raft: raft.clone(), places: Arc::new(places.clone()) });
        let clock = Steady::new();
        let presence = Arc::new(Presence::new(clock, options.duties.suspicion_grace_ms));
        let decider = decider(&options, &raft, (asks, images.clone()), (&presence, &contacts), (rng, clock));
        let unclean_elections = Arc::clone(&decider.unclean_elections);
        let (standing, standings) = watch::channel(Standing::default());
        let mut tasks = vec![tokio::spawn(decider.run()), tokio::spawn(compact(raft.clone(), growth))];
        tasks.extend(followers(&raft, standing, &logged, timing));
        let mut stop_serving = None;
        if let Some(listener) = &options.listener {
            let listener = listen(listener).map_err(|e| failed(&e))?;
            let (stop, stopping) = watch::channel(());
            let teller = teller(&cluster, (feed, images.clone()), standings.clone(), stopping.clone());
            let reception = Reception {
                asker: asker.clone(),
                presence: Arc::clone(&presence),
                images: images.clone(),
                stopping: stopping.clone(),
            };
            let serving = Serving {
                raft: raft.clone(),
                cluster: Arc::clone(&cluster),
                me: id,
                reception,
                teller,
                images: images.clone(),
                dir: identity.dir,
                contacts: Arc::clone(&contacts),
                members: members.clone(),
                places: places.clone(),
                log: logged.clone(),
                features,
                lease: timing.lease(),
                door: options.door(Some((raft.clone(), images.clone()))),
                stopping: stopping.clone(),
            };
            tasks.push(tokio::spawn(serve(serving, listener, stopping)));
            stop_serving = Some(stop);
        }
        let (hopeless, is_hopeless) = oneshot::channel();
        tasks.push(tokio::spawn(attach(&options, &identity, &members, (&contacts, hopeless)).run()));
        let way = || {
            let whom = (Arc::clone(&cluster), places.dialer.clone());
            Active::new(whom, standings.clone(), images.clone(), Some(asker.clone()), Arc::default())
        };
        tasks.push(tokio::spawn(stay_registered(way(), registration(&identity, features))));
        let active = way();
        tasks.push(tokio::spawn(pulse(&raft, (&cluster, &standings), (places, logged)).run()));
        let controller = Controller {
            raft,
            identity,
            active,
            stop_serving,
            images,
            tasks,
            members,
            contacts,
            presence,
            features,
            handed_over: AtomicBool::new(false),
            unclean_elections,
            lease: timing.lease(),
            closed,
        };
        Ok((controller, is_hopeless))
    }
}

/// What this controller tells of itself.
pub fn registration(identity: &Identity, table: &[Feature]) -> ControllerRegistration {
    ControllerRegistration { id: identity.node_id, dir: identity.dir, features: features::ranges(table) }
}

/// The decision loop, before it runs.
fn decider(
    options: &ControllerOptions,
    raft: &Raft,
    (asks, images): (mpsc::Receiver<Ask>, watch::Receiver<Arc<Image>>),
    (presence, contacts): (&Arc<Presence>, &Arc<Contacts>),
    (rng, clock): (StdRng, Steady),
) -> Decider {
    Decider {
        raft: raft.clone(),
        asks,
        images,
        defaults: options.defaults.clone(),
        sessions: Sessions::new(options.broker_session_timeout_ms),
        presence: Arc::clone(presence),
        contacts: Arc::clone(contacts),
        duties: Duties::new(options.duties),
        rng,
        clock,
        time_of_day: Arc::clone(&options.clock),
        led: 0,
        leads: false,
        unclean_elections: Arc::default(),
    }
}

/// Tasks that go by what Raft tells of itself.
fn followers(raft: &Raft, standing: watch::Sender<Standing>, log: &Log, timing: Timing) -> [JoinHandle<()>; 3] {
    [
        tokio::spawn(follow(raft.clone(), standing)),
        tokio::spawn(log.alone.clone().follow(raft.clone())),
        tokio::spawn(watch_quorum(raft.clone(), timing.lease())),
    ]
}

fn teller(
    cluster: &Arc<str>,
    (feed, images): (Arc<Feed>, watch::Receiver<Arc<Image>>),
    standings: watch::Receiver<Standing>,
    stopping: watch::Receiver<()>,
) -> Teller {
    let room = Arc::new(Semaphore::new(WATCHERS_MAX));
    Teller { cluster: Arc::clone(cluster), feed, images, standings, stopping, room }
}

fn attach(
    options: &ControllerOptions,
    identity: &Identity,
    members: &Members,
    (contacts, hopeless): (&Arc<Contacts>, oneshot::Sender<StartError>),
) -> Attach {
    let is_pinned = options.voters.iter().any(|v| v.node_id == options.node_id);
    let (host, port) = options.place().unwrap_or_default();
    Attach {
        members: members.clone(),
        contacts: Arc::clone(contacts),
        me: Peer { controller: identity.node_id, dir: identity.dir, host, port },
        is_pinned,
        addresses: addresses(options),
        places: options.places(),
        auto_join: options.auto_join,
        features: options.defaults.features,
        hopeless: Some(hopeless),
    }
}

fn pulse(
    raft: &Raft,
    (cluster, standings): (&Arc<str>, &watch::Receiver<Standing>),
    (places, log): (Places, Log),
) -> Pulse {
    Pulse { raft: raft.clone(), cluster: Arc::clone(cluster), standings: standings.clone(), places, log }
}

pub fn listen(listener: &std::net::TcpListener) -> io::Result<TcpListener> {
    let listener = listener.try_clone()?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}
