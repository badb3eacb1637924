use std::io;

use outbox::{Delivery, State, handle::Decision};

use crate::{
    messages::{Departure, Noted, OrderPlaced, ParcelPacked, REFUNDS, Refunded},
    state::Mailer,
};

const ATTEMPTS: u32 = 5;

/// Confirms an order by mail.
#[outbox::handler(timeout = "30s", max_attempts = ATTEMPTS, on_error = classify)]
pub async fn confirm(placed: OrderPlaced, mailer: State<Mailer>, _: Delivery) -> io::Result<()> {
    let total = placed.cents;
    mailer.send(placed.customer, total).await
}

const fn classify(_: &io::Error) -> Decision {
    Decision::Retry
}

#[outbox::handler]
pub async fn label(parcel: ParcelPacked) {
    std::future::ready(parcel.grams).await;
}

#[outbox::handler]
#[tracing::instrument(skip_all)]
pub async fn track(departure: Departure) {
    std::future::ready(departure.id).await;
}

/// Records refunds.
#[outbox::handler(topic = REFUNDS, batch = 100, name = Audit)]
pub async fn record(refunds: Vec<Refunded>) {
    std::future::ready(refunds).await;
}

#[outbox::handler(timeout = none)]
pub async fn archive(note: Noted) {
    std::future::ready(note).await;
}
