//! Converts the records of redriven dead letters with the source's current settings.

use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use super::writer::Writer;
use crate::{
    Error,
    decode::UNREADABLE,
    relay::{connection::with_session, setup::Setup},
    seal,
    source::{
        Record, UNROUTED,
        convert::{Converted, Converter, Form},
    },
    store::{Conversion, DeadRecord, Reconversion, is_bad_value},
};

impl Writer<'_> {
    /// Lists the rows that wait for their conversion.
    pub(in crate::relay) async fn redriven(&mut self) -> Result<Vec<Uuid>, Error> {
        let source = &self.converter.options.name;
        let topics: Vec<_> = self
            .converter
            .topics
            .keys()
            .copied()
            .chain([UNROUTED])
            .collect();
        with_session!(self.connection, "listing redriven records", |session| {
            session.requested_conversions(source, &topics)
        })
    }

    pub(in crate::relay) async fn reconvert(
        &mut self,
        id: Uuid,
        setup: &Setup,
    ) -> Result<(), Error> {
        let converter = self.converter;
        let mut form = Form::Message;
        let seal = converter.outbox.settings().seal.as_ref();
        // The lease of an exclusive source is renewed on the same connection.
        let mut for_followers = setup.config.store_timeout.min(setup.config.lease) / 4;
        loop {
            let convert = move |dead: &DeadRecord| {
                convert(converter, dead, form).unwrap_or_else(|reason| {
                    let reason = match form {
                        Form::Minimal => "the database refused it".to_owned(),
                        _ => setup.error_texts.of(&reason),
                    };
                    Conversion::Failed(format!("{UNREADABLE}: {reason}"))
                })
            };
            let how = Reconversion {
                source: &converter.options.name,
                seal,
                convert: &convert,
                until: (Instant::now() + for_followers).into_std(),
            };
            let converted =
                with_session!(self.connection, "converting a record", |session| session
                    .reconvert(id, &how));
            match converted {
                Err(error) if is_bad_value(&error) && !for_followers.is_zero() => {
                    for_followers = Duration::ZERO
                }
                Err(error) if is_bad_value(&error) => form = form.next().ok_or(error)?,
                converted => return converted,
            }
        }
    }
}

/// Fails with the reason why the row must stay dead.
fn convert(converter: &Converter, dead: &DeadRecord, form: Form) -> Result<Conversion, String> {
    let queue = &dead.route.queue;
    let seal = converter.outbox.settings().seal.as_ref();
    let payload = if dead.route.variant.sealed && seal::looks_sealed(&dead.payload) {
        &seal::open(seal, &queue.topic, &dead.payload).map_err(|error| error.to_string())?
    } else {
        &dead.payload
    };
    let Some(record) = Record::from_payload(payload) else {
        return Ok(Conversion::Unchanged);
    };
    match converter
        .convert(&record, form)
        .map_err(|error| error.to_string())?
    {
        None => Ok(Conversion::Ignored),
        Some(Converted {
            reason: Some(reason),
            ..
        }) => Err(reason),
        Some(Converted { row, .. }) if row.topic != queue.topic && !queue.is_published() => {
            Err(format!(
                "it now has the topic `{}`, to which a subscriber's copy can't move; publish a new message, and discard this one",
                row.topic
            ))
        }
        Some(Converted { row, .. }) => Ok(Conversion::Message(Box::new(row))),
    }
}
