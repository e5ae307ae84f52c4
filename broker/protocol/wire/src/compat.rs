//! The paths and signatures of earlier releases.

pub use crate::{extensions as own, follower_fetch as follow, sasl as login, validate as guard};

pub(crate) mod in_client {
    pub use crate::client::Transport as Line;
}

pub(crate) mod in_follower_fetch {
    pub use crate::follower_fetch::{FollowerFetchRequest as FollowerFetch, FollowerFetchResponse as FollowerFetched};
}

pub(crate) mod in_sasl {
    pub use crate::sasl::{
        AuthenticateResponse as Authenticated, HandshakeResponse as Shaken, decode_authenticate as authenticated,
        decode_handshake as shaken,
    };
}
