//! Signed-in users. A session keeps the user's credentials in memory, because each connection authenticates anew.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_admin::error::Error;
use millrace_client::{Client, ClientConfig};
use millrace_security::Principal;
use millrace_security::sasl::{Mechanism, Secret};
use parking_lot::Mutex;

use crate::params::Params;
use crate::samples::Samples;
use crate::user_client::UserClient;

const MAX_SESSIONS: usize = 256;
/// A further sign-in ends the user's oldest session, so that one user cannot take them all.
const MAX_SESSIONS_PER_USER: usize = 16;
const IDLE_TIMEOUT: Duration = Duration::from_secs(30 * 60);
const MAX_LIFETIME: Duration = Duration::from_secs(12 * 60 * 60);
/// Connections are replaced at this age, so that a changed password or a deleted user ends the session.
const CONNECTION_LIFETIME: Duration = Duration::from_secs(60);

pub struct Session {
    /// `None` without authentication, and empty with a bearer token.
    pub user: Option<String>,
    pub principal: Principal,
    pub samples: Mutex<Samples>,
    config: ClientConfig,
    client: Mutex<Option<(Instant, Client)>>,
    created: Instant,
    used: Mutex<Instant>,
}

impl Session {
    pub fn new(user: Option<String>, config: ClientConfig) -> Session {
        let now = Instant::now();
        Session {
            principal: user.as_ref().map_or_else(Principal::anonymous, Principal::user),
            user,
            samples: Mutex::default(),
            config,
            client: Mutex::default(),
            created: now,
            used: now.into(),
        }
    }

    /// Tries the form's password with each mechanism that takes one, or else its bearer token.
    pub async fn sign_in(client: &UserClient, mechanisms: &[Mechanism], form: &Params) -> Result<Session, Error> {
        let token = form.get("token").map(str::trim);
        let user = if token.is_none() { Some(form.required("user")?) } else { None };
        let secret = token.map_or_else(|| form.required("password"), Ok)?;

        if let Some(signed_in) = client.sign_in(mechanisms, user, &Secret::new(secret)).await? {
            let session = Session::new(Some(user.unwrap_or_default().to_owned()), signed_in.config);
            *session.client.lock() = Some((Instant::now(), signed_in.client));
            return Ok(Session { principal: signed_in.principal, ..session });
        }

        let what = if token.is_some() { "The token is invalid or expired." } else { "Wrong user name or password." };
        Err(Error::usage(what, "Use the credentials of a Kafka client of this cluster."))
    }

    pub async fn client(&self) -> Result<Client, Error> {
        *self.used.lock() = Instant::now();
        self.close_old_connections();
        if let Some((_, client)) = &*self.client.lock() {
            return Ok(client.clone());
        }
        let client = Client::connect(self.config.clone()).await?;
        *self.client.lock() = Some((Instant::now(), client.clone()));
        Ok(client)
    }

    fn close_old_connections(&self) {
        self.client.lock().take_if(|(since, _)| since.elapsed() > CONNECTION_LIFETIME);
    }

    fn is_live(&self) -> bool {
        self.used.lock().elapsed() < IDLE_TIMEOUT && self.created.elapsed() < MAX_LIFETIME
    }
}

/// By the value of the cookie.
#[derive(Default)]
pub struct Sessions(Mutex<HashMap<String, Arc<Session>>>);

impl Sessions {
    pub fn get(&self, id: &str) -> Option<Arc<Session>> {
        self.0.lock().get(id).filter(|session| session.is_live()).cloned()
    }

    pub fn insert(&self, id: &str, session: Session) -> Result<Arc<Session>, Error> {
        let mut all = self.0.lock();
        let own: Vec<_> = all.iter().filter(|(_, other)| other.principal == session.principal).collect();
        let oldest = own.iter().min_by_key(|(_, other)| other.created).map(|(id, _)| (*id).clone());
        if let Some(oldest) = oldest.filter(|_| own.len() >= MAX_SESSIONS_PER_USER) {
            all.remove(&oldest);
        }
        if all.len() >= MAX_SESSIONS {
            let what = format!("This broker's console has its limit of {MAX_SESSIONS} sessions.");
            return Err(Error::failed(what, "Use the console of another broker, or try again later."));
        }

        let session = Arc::new(session);
        all.insert(id.to_owned(), session.clone());
        Ok(session)
    }

    pub fn remove(&self, id: &str) {
        self.0.lock().remove(id);
    }

    /// Frees expired sessions and old connections.
    pub fn expire(&self) {
        let mut all = self.0.lock();
        all.retain(|_, session| session.is_live());
        for session in all.values() {
            session.close_old_connections();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_and_old_sessions_end() {
        let (sessions, now) = (Sessions::default(), Instant::now());
        let ago = |time| now.checked_sub(time).unwrap();
        for (id, created, used) in
            [("new", now, now), ("idle", now, ago(IDLE_TIMEOUT)), ("old", ago(MAX_LIFETIME), now)]
        {
            let session = Session { created, used: used.into(), ..Session::new(None, ClientConfig::new("")) };
            sessions.insert(id, session).unwrap();
            assert_eq!(sessions.get(id).is_some(), id == "new", "{id}");
        }
        sessions.expire();
        assert_eq!(sessions.0.lock().len(), 1);
    }

    #[test]
    fn one_user_cannot_take_every_session() {
        let sessions = Sessions::default();
        let add = |id: usize, user: &str| {
            sessions.insert(&id.to_string(), Session::new(Some(user.to_owned()), ClientConfig::new(""))).is_ok()
        };
        assert!((0..MAX_SESSIONS).all(|id| add(id, "ann")));
        assert_eq!(sessions.0.lock().len(), MAX_SESSIONS_PER_USER);
        let others = (MAX_SESSIONS..2 * MAX_SESSIONS).filter(|id| add(*id, &format!("user{id}"))).count();
        assert_eq!(others, MAX_SESSIONS - MAX_SESSIONS_PER_USER);
    }
}
