//! A module that handles one variant, through a service behind a trait.

use std::sync::Arc;

use outbox::{Router, State};

use crate::order::OrderEventPlaced;

const ATTEMPTS: u32 = 20;

#[async_trait::async_trait]
pub(crate) trait Mailer: Send + Sync {
    async fn send(&self, to: &str, text: &str) -> anyhow::Result<()>;
}

#[derive(Clone, outbox::FromRef)]
pub(crate) struct Mail {
    pub(crate) mailer: Arc<dyn Mailer>,
}

#[outbox::handler(subscriber = "mail", max_attempts = ATTEMPTS, backoff = "1s..1d")]
async fn confirm(placed: OrderEventPlaced, mailer: State<Arc<dyn Mailer>>) -> anyhow::Result<()> {
    mailer
        .send(
            &placed.email,
            &format!("we have your order {}", placed.order.0),
        )
        .await
}

pub(crate) static ROUTES: Router<Mail> = outbox::router![confirm];
