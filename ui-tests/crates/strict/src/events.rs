//! An event enum, a constant limit and a joined router cause no lint either.

use outbox::Router;

/// What happens to a card.
#[outbox::event(prefix = "cards", ordered, key = Self::number)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Card {
    /// It comes before [`Self::Blocked`].
    Issued {
        /// Which card.
        number: u64,
        /// The name on it.
        #[serde(skip_serializing_if = "Option::is_none")]
        holder: Option<String>,
    },
    /// It can no longer be used.
    Blocked(u64),
    /// All cards were checked.
    Audited,
}

impl Card {
    const fn number(&self) -> u64 {
        match self {
            Self::Issued { number, .. } | Self::Blocked(number) => *number,
            Self::Audited => 0,
        }
    }
}

const CALLS: usize = 2;

#[outbox::handler(concurrency = CALLS)]
async fn follow(card: Card) {
    drop(std::future::ready(card).await);
}

const CARDS: Router = outbox::router![follow];

/// Joins a router without a state.
pub static ROUTER: Router<String> = outbox::router![..CARDS; requires Card];
