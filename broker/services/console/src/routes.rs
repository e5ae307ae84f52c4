//! The pages and actions. Only a POST changes anything, which is what `console.read.only` relies on.
//!
//! The brackets list the ACLs that a route needs, so that a denial can name the missing one. The field `name` names
//! the resource of the first.

use axum::http::Method;
use futures::future::LocalBoxFuture;
use millrace_admin::error::Error;
use millrace_metadata::acl::Operation;

use crate::context::Cx;
use crate::need::{Need, Resource};
use crate::pages::{
    acls, broker, delivery, groups, links, operations, overview, plots, produce, quotas, records, schemas, settings,
    streams, topic, topics, transactions, trim, users, video,
};
use crate::reply::Reply;

macro_rules! routes {
    ($($method:ident $page:literal => $handler:path $([$($operation:ident $resource:ident),*])?,)*) => {
        pub fn find<'a>(method: &Method, page: &str, cx: &'a Cx<'a>) -> Option<LocalBoxFuture<'a, Result<Reply, Error>>> {
            match (method, page) {
                $((&Method::$method, $page) => Some(Box::pin($handler(cx))),)*
                _ => None,
            }
        }

        pub fn needs(method: &Method, page: &str) -> &'static [Need] {
            match (method, page) {
                $((&Method::$method, $page) => {
                    &[$($(Need { operation: Operation::$operation, resource: Resource::$resource }),*)?]
                })*
                _ => &[],
            }
        }
    };
}

routes! {
    GET "" => overview::show,
    GET "health" => overview::health,
    GET "plots" => plots::show,
    GET "broker" => broker::show [Describe Cluster],
    GET "broker-settings" => settings::of_broker [DescribeConfigs Cluster],
    GET "operations" => operations::list [Describe Cluster],
    POST "change-operation" => operations::change [Alter Cluster],
    POST "move-replicas" => operations::start_move [Alter Cluster],
    POST "cancel-move" => operations::cancel_move [Alter Cluster],
    GET "links" => links::list [Describe Cluster],
    GET "topics" => topics::list,
    POST "create-topic" => topics::create [Create Topic],
    POST "delete-topic" => topics::delete [Delete Topic],
    GET "topic" => topic::partitions [Describe Topic],
    GET "topic-consumers" => topic::consumers [Describe Topic],
    GET "topic-settings" => settings::of_topic [DescribeConfigs Topic],
    POST "alter-topic" => topic::alter [AlterConfigs Topic],
    GET "records" => records::list [Read Topic],
    GET "record" => records::show [Read Topic],
    GET "export-records" => records::export [Read Topic],
    POST "produce" => produce::produce [Write Topic],
    GET "delete-records" => trim::preview [Describe Topic],
    POST "delete-records" => trim::apply [Delete Topic],
    GET "schemas" => schemas::list,
    GET "schema" => schemas::show,
    POST "register-schema" => schemas::register,
    POST "set-compatibility" => schemas::set_level,
    POST "delete-subject" => schemas::delete,
    GET "groups" => groups::list,
    GET "group" => groups::show [Describe Group, Describe Topic],
    GET "reset-offsets" => groups::preview_reset [Describe Group, Describe Topic],
    POST "reset-offsets" => groups::reset [Read Group, Read Topic],
    POST "delete-group" => groups::delete [Delete Group],
    GET "transactions" => transactions::list,
    POST "abort-transaction" => transactions::abort [Write TransactionalId, Alter Cluster],
    GET "users" => users::list [Describe Cluster],
    POST "set-password" => users::set_password [Alter Cluster],
    POST "delete-user" => users::delete [Alter Cluster],
    GET "acls" => acls::list [Describe Cluster],
    POST "create-acl" => acls::create [Alter Cluster],
    POST "delete-acl" => acls::delete [Alter Cluster],
    GET "quotas" => quotas::list [DescribeConfigs Cluster],
    POST "alter-quota" => quotas::alter [AlterConfigs Cluster],
    GET "streams" => streams::list,
    GET "stream" => streams::show [Describe Topic],
    GET "delivery-streams" => delivery::list,
    GET "video-streams" => video::list,
    GET "video" => video::player [Read Video],
    GET "video-clip" => video::clip [Read Video],
}
