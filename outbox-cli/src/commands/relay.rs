//! The stub of `outbox relay` for builds without any broker feature.

use std::{collections::BTreeSet, path::Path};

use outbox_contracts::build::ReadyMadeRelay;

use crate::failure::Failure;

pub(crate) fn relay() -> Result<(), Failure> {
    Err(unsupported())
}

pub(super) fn read_routes(_: &Path) -> Result<(ReadyMadeRelay, BTreeSet<String>), Failure> {
    Err(unsupported())
}

fn unsupported() -> Failure {
    Failure::Usage(
        "this build supports no destinations; reinstall the command with `--features` and one or more of http, kafka, nats, \
         rabbitmq, redis and sns"
            .to_owned(),
    )
}
