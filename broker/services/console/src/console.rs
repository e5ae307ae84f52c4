//! Serves one HTTP request: access checks, the session, the page handler and the response headers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE, COOKIE, LOCATION, ORIGIN, SET_COOKIE};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Method, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use millrace_admin::error::{Error, Exit};
use millrace_http::{Budget, Holder, Peer, Workers};
use millrace_security::audit::{self, Entry, Event, Outcome};
use millrace_security::sasl::{Mechanism, random_text};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::context::Cx;
use crate::export::{self, FileType};
use crate::history::{self, History};
use crate::host::{Authentication, Host, Options};
use crate::params::{Params, url};
use crate::reply::{Problem, Reply};
use crate::rights::Denials;
use crate::sessions::{Session, Sessions};
use crate::{access, files, form, routes, templates};

/// Further requests wait.
const MAX_CONCURRENT_REQUESTS: usize = 16;
const MAX_CONCURRENT_SCANS: usize = 4;
const MAX_CONCURRENT_SIGN_INS: usize = 2;
const MAX_FORM_BYTES: usize = 4 << 20;
const MAX_SIGN_IN_BYTES: usize = 64 << 10;
/// For the forms of all users, from their first byte to their response.
const FORM_MEMORY_BYTES: usize = 48 << 20;
const HANDLER_TIMEOUT: Duration = Duration::from_secs(45);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(30);
/// The session that all browsers share without authentication.
const ANONYMOUS: &str = "";
/// Sent by `console.js` with a form, to get the redirect's target without following it.
const SCRIPT_HEADER: &str = "x-console-script";

const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; media-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    // Idle browsers must not hold the connections that health checks need.
    ("connection", "close"),
];

pub struct Console {
    options: Options,
    host: Box<dyn Host>,
    sessions: Sessions,
    requests: Workers,
    scans: Workers,
    sign_ins: Workers,
    forms: Budget,
    exports: Budget,
    history: Mutex<History>,
}

/// What every template can read.
#[derive(Serialize)]
struct Layout<'a> {
    console: ConsoleInfo<'a>,
    here: String,
    query: BTreeMap<&'a str, &'a str>,
    #[serde(flatten)]
    page: serde_json::Value,
}

#[derive(Serialize)]
struct ConsoleInfo<'a> {
    node: i32,
    read_only: bool,
    user: Option<&'a str>,
    version: &'static str,
}

#[derive(Serialize)]
struct SignInPage {
    has_password: bool,
    has_token: bool,
    error: Option<Problem>,
}

impl Console {
    pub fn new(options: Options, host: Box<dyn Host>) -> Arc<Console> {
        Arc::new(Console {
            options,
            host,
            sessions: Sessions::default(),
            requests: Workers::new(MAX_CONCURRENT_REQUESTS),
            scans: Workers::new(MAX_CONCURRENT_SCANS),
            forms: Budget::new(FORM_MEMORY_BYTES),
            sign_ins: Workers::new(MAX_CONCURRENT_SIGN_INS),
            exports: Budget::new(export::MEMORY_BYTES),
            history: Mutex::default(),
        })
    }

    /// Runs until it is dropped.
    pub async fn expire_sessions(self: Arc<Self>) {
        loop {
            tokio::time::sleep(EXPIRY_INTERVAL).await;
            self.sessions.expire();
        }
    }

    /// Runs until it is dropped.
    pub async fn record_history(self: Arc<Self>) {
        loop {
            let counters = self.host.counters();
            self.history.lock().add(Instant::now(), counters);
            tokio::time::sleep(history::INTERVAL).await;
        }
    }

    /// Serves a request for [`Options::path`] or below it. Redirects any other path there.
    pub async fn serve(self: Arc<Self>, request: Request<Body>, peer: Peer) -> Response {
        let (request, body) = request.into_parts();
        let mut response = match access::check(&self.options, &request, &peer) {
            Ok(()) => self.route(request, body, &peer).await,
            Err(why) => {
                audit::record(|| denial(&request, &peer).because(why));
                (StatusCode::FORBIDDEN, format!("{why}\n")).into_response()
            }
        };

        let headers = HEADERS.map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
        response.headers_mut().extend(headers);
        response.headers_mut().entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
        response
    }

    async fn route(self: Arc<Self>, request: Parts, body: Body, peer: &Peer) -> Response {
        let Some(page) = self.page_of(&request) else {
            return (StatusCode::SEE_OTHER, [(LOCATION, format!("{}/", self.options.path))]).into_response();
        };

        if let Some((content_type, text)) = files::asset(page) {
            let is_current =
                request.uri.query() == Some(files::ASSET_VERSION.as_str()) && files::source_directory().is_none();
            let caching = is_current.then_some([(CACHE_CONTROL, "max-age=31536000, immutable")]);
            return (caching, [(CONTENT_TYPE, content_type)], text).into_response();
        }

        match (page, &self.options.authentication) {
            ("sign-in", Authentication::Sasl { mechanisms, .. }) => {
                self.sign_in(&request, body, peer, mechanisms).await
            }
            ("sign-out", _) if request.method == Method::POST => {
                self.sessions.remove(self.session_id(&request).unwrap_or_default());
                self.respond(&request, None, Reply::Redirect("./".to_owned()))
            }
            _ => match self.session(&request, peer) {
                Some(session) => self.run(request, body, session, peer).await,
                None => self.respond(&request, None, self.sign_in_redirect(&request)),
            },
        }
    }

    /// The path below the console's own.
    fn page_of<'a>(&self, request: &'a Parts) -> Option<&'a str> {
        request.uri.path().strip_prefix(&self.options.path)?.strip_prefix('/')
    }

    /// The page and query, as a relative URL.
    fn here(&self, request: &Parts) -> String {
        format!("./{}?{}", self.page_of(request).unwrap_or_default(), request.uri.query().unwrap_or_default())
    }

    /// Browsers share cookies between ports, so brokers on one host need different names.
    fn cookie_name(&self) -> String {
        format!("millrace-session-{}", self.options.node_id)
    }

    fn session_id<'a>(&self, request: &'a Parts) -> Option<&'a str> {
        let cookies = request.headers.get_all(COOKIE).iter().filter_map(|header| header.to_str().ok());
        let mut cookies = cookies.flat_map(|header| header.split(';')).filter_map(|one| one.trim().split_once('='));
        cookies.find(|(name, _)| *name == self.cookie_name()).map(|(_, id)| id)
    }

    fn session(&self, request: &Parts, peer: &Peer) -> Option<Arc<Session>> {
        if !matches!(self.options.authentication, Authentication::Loopback) {
            return self.sessions.get(self.session_id(request)?);
        }
        let new = || self.sessions.insert(ANONYMOUS, Session::new(None, self.host.client(peer.address).config)).ok();
        self.sessions.get(ANONYMOUS).or_else(new)
    }

    fn sign_in_redirect(&self, request: &Parts) -> Reply {
        let next = if request.method == Method::GET { self.here(request) } else { String::new() };
        Reply::Redirect(url("sign-in", &[("next", &next)]))
    }

    async fn sign_in(&self, request: &Parts, body: Body, peer: &Peer, mechanisms: &[Mechanism]) -> Response {
        let page = |status, error: Option<Error>| {
            let values = templates::to_values(&SignInPage {
                has_password: mechanisms.iter().any(|one| matches!(one, Mechanism::Plain | Mechanism::Scram(_))),
                has_token: mechanisms.contains(&Mechanism::OauthBearer),
                error: error.as_ref().map(Problem::of),
            });
            self.respond(request, None, Reply::Page { status, template: "sign_in.html", values })
        };
        if request.method != Method::POST {
            return page(StatusCode::OK, None);
        }

        let id = random_text(rand::random());
        let signed_in = async {
            let holder = Holder { caller: peer.address.ip().to_string().into(), pace: peer.pace.clone() };
            let (form, _memory) = form::read(body, MAX_SIGN_IN_BYTES, &self.forms, &holder).await?;
            let _permit = self.sign_ins.acquire(&holder.caller).await;
            let session = Session::sign_in(&self.host.client(peer.address), mechanisms, &form).await?;
            self.sessions.insert(&id, session)
        };
        if let Err(error) = signed_in.await {
            return page(StatusCode::FORBIDDEN, Some(error));
        }

        let query = query_of(request);
        let next = query.get("next").filter(|next| is_own_page(next)).unwrap_or("./");
        let is_https = request.headers.get(ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https:"));
        let secure = if peer.is_tls || is_https { "; Secure" } else { "" };
        let cookie = format!("{}={id}; Path={}; HttpOnly; SameSite=Lax{secure}", self.cookie_name(), self.options.path);
        ([(SET_COOKIE, cookie)], self.respond(request, None, Reply::Redirect(next.to_owned()))).into_response()
    }

    /// Runs the handler on a blocking thread, because searching and rendering would delay the broker's own tasks.
    async fn run(self: Arc<Self>, request: Parts, body: Body, session: Arc<Session>, peer: &Peer) -> Response {
        let is_change = request.method == Method::POST;
        let user = session.principal.to_string();
        if is_change && self.options.read_only {
            audit::record(|| Entry { principal: Some(user), ..denial(&request, peer).because("console.read.only") });
            let remedy = "Use the millrace command, or set console.read.only=false.";
            let refusal = Reply::refusal(StatusCode::FORBIDDEN, "This console is read-only.", remedy);
            return self.respond(&request, Some(&session), refusal);
        }

        let holder = Holder { caller: user.into(), pace: peer.pace.clone() };
        // The form comes first, so that a slow browser holds no permit.
        let (params, memory) = if is_change {
            match form::read(body, MAX_FORM_BYTES, &self.forms, &holder).await {
                Ok((params, memory)) => (params, Some(memory)),
                Err(error) => return self.respond(&request, Some(&session), error.into()),
            }
        } else {
            (query_of(&request), None)
        };

        let permit = self.requests.acquire(&holder.caller).await;
        let (_connected, disconnected) = oneshot::channel::<()>();
        let address = peer.address.ip();
        let runtime = tokio::runtime::Handle::current();
        let work = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            let _memory = memory;
            let reply = runtime.block_on(async {
                let handled = self.handle(&request, &params, session.clone(), holder, address);
                tokio::select! {
                    reply = timeout(HANDLER_TIMEOUT, handled) => reply.unwrap_or_else(|_| Err(timed_out(is_change))),
                    // A change of several steps runs to its end.
                    _ = disconnected, if !is_change => Err(Error::Interrupted),
                }
            });
            self.respond(&request, Some(&session), reply.unwrap_or_else(Reply::from))
        });
        work.await.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
    }

    async fn handle(
        &self,
        request: &Parts,
        params: &Params,
        session: Arc<Session>,
        holder: Holder,
        address: IpAddr,
    ) -> Result<Reply, Error> {
        let client = match session.client().await {
            Err(error) if error.exit() == Exit::NotPermitted => {
                self.sessions.remove(self.session_id(request).unwrap_or_default());
                return Ok(self.sign_in_redirect(request));
            }
            client => client?,
        };

        let page = self.page_of(request).unwrap_or_default();
        let cx = Cx {
            client,
            holder,
            address,
            params,
            needs: routes::needs(&request.method, page),
            session,
            host: &*self.host,
            history: &self.history,
            scans: &self.scans,
            exports: &self.exports,
        };
        let Some(handler) = routes::find(&request.method, page, &cx) else {
            return Ok(Reply::refusal(StatusCode::NOT_FOUND, "There is no such page.", "Check the link."));
        };

        let reply = async { complete(&cx, page, handler.await?).await }.await;
        Ok(reply.unwrap_or_else(|error| cx.error_in("error.html", &error)))
    }

    fn respond(&self, request: &Parts, session: Option<&Session>, reply: Reply) -> Response {
        match reply {
            Reply::Page { status, template, values } => {
                let console = ConsoleInfo {
                    node: self.options.node_id,
                    read_only: self.options.read_only,
                    user: session.and_then(|session| session.user.as_deref()),
                    version: env!("CARGO_PKG_VERSION"),
                };
                let query = query_of(request);
                let layout = Layout { console, here: self.here(request), query: query.by_name(), page: values };

                match templates::render(template, &templates::to_values(&layout)) {
                    Ok(html) => (status, [(CONTENT_TYPE, "text/html; charset=utf-8")], html).into_response(),
                    Err(error) => {
                        tracing::error!(target: "millrace_broker::http", %error, "failed to render a console page");
                        StatusCode::INTERNAL_SERVER_ERROR.into_response()
                    }
                }
            }
            Reply::Redirect(to) => {
                let is_script = request.headers.contains_key(SCRIPT_HEADER);
                (if is_script { StatusCode::NO_CONTENT } else { StatusCode::SEE_OTHER }, [(LOCATION, to)])
                    .into_response()
            }
            Reply::Video(clip) => ([(CONTENT_TYPE, "video/mp4")], Body::from_stream(clip)).into_response(),
            Reply::Download { file_name, bytes } => {
                ([(CONTENT_DISPOSITION, format!("attachment; filename=\"{file_name}\""))], bytes).into_response()
            }
        }
    }
}

/// Turns a page into the export of its table, or adds the rights that its controls follow.
async fn complete(cx: &Cx<'_>, page: &str, reply: Reply) -> Result<Reply, Error> {
    let Reply::Page { status, template, mut values } = reply else { return Ok(reply) };
    if status == StatusCode::OK
        && let Some(kind) = FileType::of(cx.params)?
    {
        return export::table::export(cx, page, values, kind).await;
    }

    values["denied"] = templates::to_values(&Denials::fetch(cx).await);
    Ok(Reply::Page { status, template, values })
}

/// Whether a relative URL stays in the console's directory.
fn is_own_page(url: &str) -> bool {
    let page = url.strip_prefix("./").map(|rest| rest.split_once('?').map_or(rest, |(page, _)| page));
    page.is_some_and(|page| page.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-'))
        && url.bytes().all(|byte| byte.is_ascii_graphic())
}

fn query_of(request: &Parts) -> Params {
    Params::parse(request.uri.query().unwrap_or_default().as_bytes())
}

fn denial(request: &Parts, peer: &Peer) -> Entry {
    Entry::new(Event::Denial, "Console", peer.address.ip(), Outcome::Denied).on(request.uri.path())
}

fn timed_out(is_change: bool) -> Error {
    let remedy =
        if is_change { "The change may still have been applied. Check before you retry." } else { "Reload the page." };
    Error::failed(format!("The cluster did not respond within {HANDLER_TIMEOUT:?}."), remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sign_in_continues_only_to_a_page_of_the_console() {
        assert!(is_own_page("./topic?name=a%2Fb") && is_own_page("./?"));
        for other in ["https://other.test/", "//other.test", "./../metrics", ".//other.test", "./topic?\r\nx: y"] {
            assert!(!is_own_page(other), "{other}");
        }
    }
}
