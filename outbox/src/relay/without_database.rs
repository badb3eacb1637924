//! Replaces the relay's tasks in a build without a database feature. Code that names a relay still compiles there, but no pool can exist,
//! so none of this runs.

#![allow(unreachable_code, reason = "the handle of a pool has no values")]

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::{
    Counts, Mode, Relay,
    builder::{AnyBuilder, config::Config, sources::Plan},
    status::{counts::Counters, health::HealthState},
};
use crate::{Error, handler::AnyState, row::route::Route, store::Handle};

pub(super) struct Setup {
    database: Handle,
    pub(super) config: Config,
    pub(super) health_state: Arc<HealthState>,
    pub(super) sources: Arc<[Arc<Plan>]>,
}

#[derive(Clone)]
pub(super) struct Common;

impl Setup {
    pub(super) fn all_routes(&self) -> Vec<Route> {
        self.database.unreachable()
    }
}

impl Common {
    pub(super) fn new(_: &Setup, _: Arc<Counters>, _: CancellationToken) -> Self {
        Self
    }

    pub(super) fn holds_messages(&self) -> bool {
        false
    }
}

pub(super) fn assemble(
    builder: AnyBuilder,
    _: AnyState,
) -> BoxFuture<'static, Result<Relay, Error>> {
    builder.pool.handle().unreachable()
}

pub(super) fn dry_run(builder: AnyBuilder, _: AnyState) -> BoxFuture<'static, Result<(), Error>> {
    builder.pool.handle().unreachable()
}

pub(super) fn spawn(
    setup: &Arc<Setup>,
    _: Option<&Arc<AnyBuilder>>,
    _: Mode,
    _: Common,
) -> JoinHandle<Result<Counts, Error>> {
    setup.database.unreachable()
}
