//! The pages and actions. Only a POST changes anything, which is what `console.read.only` relies on.

use axum::http::Method;
use futures::future::LocalBoxFuture;
use millrace_admin::error::Error;

use crate::context::Cx;
use crate::pages::{
    acls, delivery, groups, overview, produce, quotas, records, streams, topic, topics, transactions, users, video,
};
use crate::reply::Reply;

macro_rules! routes {
    ($($method:ident $page:literal => $handler:path,)*) => {
        pub fn find<'a>(method: &Method, page: &str, cx: &'a Cx<'a>) -> Option<LocalBoxFuture<'a, Result<Reply, Error>>> {
            match (method, page) {
                $((&Method::$method, $page) => Some(Box::pin($handler(cx))),)*
                _ => None,
            }
        }
    };
}

routes! {
    GET "" => overview::show,
    GET "health" => overview::health,
    GET "plots" => overview::plots,
    GET "topics" => topics::list,
    POST "create-topic" => topics::create,
    POST "delete-topic" => topics::delete,
    GET "topic" => topic::partitions,
    GET "topic-consumers" => topic::consumers,
    GET "topic-settings" => topic::settings,
    POST "alter-topic" => topic::alter,
    GET "records" => records::list,
    GET "record" => records::show,
    POST "produce" => produce::produce,
    GET "groups" => groups::list,
    GET "group" => groups::show,
    GET "reset-offsets" => groups::preview_reset,
    POST "reset-offsets" => groups::reset,
    POST "delete-group" => groups::delete,
    GET "transactions" => transactions::list,
    POST "abort-transaction" => transactions::abort,
    GET "users" => users::list,
    POST "set-password" => users::set_password,
    POST "delete-user" => users::delete,
    GET "acls" => acls::list,
    POST "create-acl" => acls::create,
    POST "delete-acl" => acls::delete,
    GET "quotas" => quotas::list,
    POST "alter-quota" => quotas::alter,
    GET "streams" => streams::list,
    GET "stream" => streams::show,
    GET "delivery-streams" => delivery::list,
    GET "video-streams" => video::list,
    GET "video" => video::player,
    GET "video-clip" => video::clip,
}
