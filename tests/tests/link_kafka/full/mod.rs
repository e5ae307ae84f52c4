//! The scenarios of the full tier, each against several releases.

/// Declares the test `SCENARIO::NAME` for each release.
macro_rules! on_releases {
    ($scenario:ident: $($name:ident = $release:ident),+) => {
        mod $scenario {
            $(
                #[test]
                fn $name() -> anyhow::Result<()> {
                    super::$scenario(crate::link_kafka::clusters::Release::$release)
                }
            )+
        }
    };
}

mod admin;
mod applications;
mod cut_over;
mod lagging_group;
mod logs;
mod old_formats;
mod secured;
mod sources;
mod topics;

use super::records_and_a_group_move;

on_releases!(records_and_a_group_move: reference = Reference, v3_9 = V3_9, v2_8 = V2_8);
