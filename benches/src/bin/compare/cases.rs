//! The cases: which load each one is, and which sides it compares.

use std::time::Duration;

use crate::{
    Result,
    database::Kind::{self, Mariadb, Postgres, Sqlite},
    messages::{Payload, Topics},
    worker::Wake,
};

pub(crate) struct Case {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) databases: &'static [Kind],
    pub(crate) load: Load,
    pub(crate) payload: Payload,
    /// The number of keys, over which the messages of ordered topics are spread in turn.
    pub(crate) keys: u64,
    /// Each pair is a row of the results: a side, and the side that it is divided by.
    pub(crate) pairs: &'static [(Side, Side)],
}

#[derive(Clone, Copy)]
pub(crate) enum Load {
    /// One worker delivers a backlog.
    Drain { messages: u64 },
    /// The same after some earlier backlogs, whose deleted rows an open snapshot keeps.
    DrainUnderSnapshot { messages: u64, earlier: u64 },
    /// One connection commits transactions with `batch` messages each.
    Publish { transactions: u64, batch: u64 },
    /// Replicas publish and deliver messages that arrive at random, `rate` a second.
    Steady {
        replicas: usize,
        rate: u64,
        window: Duration,
        wake: Wake,
    },
    /// Idle replicas, which reach the server through a proxy with a delay, get a backlog.
    Burst { replicas: usize, messages: u64 },
}

/// The code that publishes and delivers in a trial.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    /// The library, with default settings.
    Library(Topics),
    /// The baseline: a hand-written outbox with ids, attempts and leases.
    Leased,
    /// The floor: a hand-written outbox without them.
    Bare,
    /// A job queue of `benches/peers`, on Postgres.
    Peer(&'static str),
    /// The business transactions without messages. At a steady rate, their cost is subtracted from that of every other side.
    Business,
}

const ALL: &[Kind] = &[Postgres, Mariadb, Sqlite];
const PLAIN: Side = Side::Library(Topics::Plain);
const MANY: Side = Side::Library(Topics::Many);
const ORDERED: Side = Side::Library(Topics::Ordered);
const BESIDE_LOOPS: &[(Side, Side)] = &[(PLAIN, Side::Leased), (PLAIN, Side::Bare)];
const BESIDE_LEASED: &[(Side, Side)] = &[(PLAIN, Side::Leased)];

const DRAIN: Case = Case {
    name: "drain-small",
    about: "a backlog of 2,700 messages",
    databases: ALL,
    load: Load::Drain { messages: 2_700 },
    payload: Payload::Small,
    keys: 1_700,
    pairs: BESIDE_LOOPS,
};

const BUSY_KEYS: Case = Case {
    name: "enum-subscribers",
    about: "an ordered enum of five variants with two subscribers, and a backlog of 70 events for each of 20 keys",
    load: Load::Drain { messages: 1_400 },
    keys: 20,
    pairs: &[(
        Side::Library(Topics::SubscribedEnum),
        Side::Library(Topics::SubscribedOrdered),
    )],
    ..DRAIN
};

/// The sizes are odd on purpose, so that they are no multiples of a claim's size.
pub(crate) const CASES: &[Case] = &[
    DRAIN,
    Case {
        name: "drain-large",
        about: "a backlog of 43,300 messages; also beside the peers",
        load: Load::Drain { messages: 43_300 },
        pairs: &[
            (PLAIN, Side::Leased),
            (PLAIN, Side::Bare),
            (PLAIN, Side::Peer("graphile")),
            (PLAIN, Side::Peer("pgmq")),
            (PLAIN, Side::Peer("river")),
        ],
        ..DRAIN
    },
    Case {
        name: "drain-wide",
        about: "a backlog of 2,300 messages of 11 kB",
        load: Load::Drain { messages: 2_300 },
        payload: Payload::Wide,
        pairs: BESIDE_LEASED,
        ..DRAIN
    },
    Case {
        name: "drain-snapshot",
        about: "the fourth backlog of 8,300 messages while a snapshot is open, as during a dump",
        databases: &[Postgres, Mariadb],
        load: Load::DrainUnderSnapshot {
            messages: 8_300,
            earlier: 3,
        },
        pairs: BESIDE_LEASED,
        ..DRAIN
    },
    Case {
        name: "enum",
        about: "an ordered enum of five variants, and a backlog of 7 events for each of 1,700 keys",
        load: Load::Drain { messages: 11_900 },
        pairs: &[(Side::Library(Topics::Enum), ORDERED), (ORDERED, PLAIN)],
        ..DRAIN
    },
    BUSY_KEYS,
    Case {
        name: "enum-replicas",
        about: "the same enum, subscribers and backlog, with three running replicas that are 1 ms from the server",
        databases: &[Mariadb],
        load: Load::Burst {
            replicas: 3,
            messages: 1_400,
        },
        ..BUSY_KEYS
    },
    Case {
        name: "publish",
        about: "430 transactions with one message each",
        load: Load::Publish {
            transactions: 430,
            batch: 1,
        },
        pairs: BESIDE_LEASED,
        ..DRAIN
    },
    Case {
        name: "publish-all",
        about: "19 transactions with 870 messages each",
        load: Load::Publish {
            transactions: 19,
            batch: 870,
        },
        pairs: BESIDE_LEASED,
        ..DRAIN
    },
    Case {
        name: "publish-all-wide",
        about: "31 transactions with 37 messages of 11 kB each",
        load: Load::Publish {
            transactions: 31,
            batch: 37,
        },
        payload: Payload::Wide,
        pairs: BESIDE_LEASED,
        ..DRAIN
    },
    Case {
        name: "service",
        about: "one replica at 10 messages a second, for 4 s",
        load: Load::Steady {
            replicas: 1,
            rate: 10,
            window: Duration::from_secs(4),
            wake: Wake::Commit,
        },
        pairs: &[
            (PLAIN, Side::Leased),
            (PLAIN, Side::Bare),
            (ORDERED, Side::Leased),
        ],
        ..DRAIN
    },
    Case {
        name: "fleet",
        about: "eight replicas with 32 topics at 100 messages a second, for 3 s",
        databases: &[Postgres],
        load: Load::Steady {
            replicas: 8,
            rate: 100,
            window: Duration::from_secs(3),
            wake: Wake::Commit,
        },
        pairs: &[(MANY, Side::Leased), (MANY, Side::Bare)],
        ..DRAIN
    },
    Case {
        name: "polling",
        about: "one replica with 32 topics and no listener at 80 messages a second, for 3 s",
        databases: &[Postgres],
        load: Load::Steady {
            replicas: 1,
            rate: 80,
            window: Duration::from_secs(3),
            wake: Wake::Poll,
        },
        pairs: &[(MANY, Side::Leased)],
        ..DRAIN
    },
];

impl Case {
    pub(crate) fn named(name: &str) -> Result<&'static Self> {
        let case = CASES.iter().find(|case| case.name == name);
        Ok(case.ok_or_else(|| format!("there is no case `{name}`; --help lists the cases"))?)
    }

    pub(crate) fn side(&self, name: &str) -> Result<Side> {
        let sides = self.pairs.iter().flat_map(|&(side, beside)| [side, beside]);
        let side = sides
            .chain([Side::Business])
            .find(|side| side.name() == name);
        Ok(side.ok_or_else(|| format!("the case `{}` has no side `{name}`", self.name))?)
    }

    /// Drains and publishes leave notifications out.
    pub(crate) fn wake(&self) -> Wake {
        match self.load {
            Load::Steady { wake, .. } => wake,
            Load::Burst { .. } => Wake::Commit,
            _ => Wake::Poll,
        }
    }
}

impl Side {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Library(Topics::Plain | Topics::Many) => "outbox",
            Self::Library(Topics::Ordered | Topics::SubscribedOrdered) => "one ordered topic",
            Self::Library(Topics::Enum | Topics::SubscribedEnum) => "ordered enum",
            Self::Leased => "leased loop",
            Self::Bare => "bare loop",
            Self::Peer(name) => name,
            Self::Business => "business transactions",
        }
    }

    /// The number of handler calls for each message.
    pub(crate) fn deliveries(self) -> u64 {
        match self {
            Self::Library(Topics::SubscribedOrdered | Topics::SubscribedEnum) => 2,
            Self::Business => 0,
            _ => 1,
        }
    }
}
