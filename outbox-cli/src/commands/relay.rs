//! The stub of `outbox relay` for builds without any broker feature.

use crate::failure::Failure;

pub(crate) fn relay() -> Result<(), Failure> {
    Err(Failure::Usage(
        "this build supports no destinations; reinstall the command with `--features` and one or more of http, kafka, nats, \
         rabbitmq, redis and sns"
            .to_owned(),
    ))
}
