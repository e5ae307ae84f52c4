//! Other projects' programs read the certificates and client settings that Millrace generates. Its own client is more
//! lenient than they are.

mod charts;
mod clients;
mod docs;
mod image;
mod manager;
