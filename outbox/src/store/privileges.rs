//! The privileges that each kind of role needs. A relay's startup check, the printed grants and the doctor all read this one table.

use self::Role::{
    Application, Auditor, Consumer, JournalPurger, MariadbPublisher, Operator, Privacy, Publisher,
    Relay,
};
use super::{Dialect, Uses};

/// A kind of database role. One database role can be of several kinds. See [Privileges](crate::docs::privileges).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Role {
    /// Publishes messages. It cannot read or change their keys, payloads, headers or errors.
    Publisher,
    /// A publisher that also reads, cancels, reschedules or replaces messages, or settles them in a handler's own transaction.
    Application,
    /// Runs a relay, with every feature except a retention for the journal.
    Relay,
    /// Inspects and repairs the outbox. It writes to the journal, but cannot read or change it.
    Operator,
    /// Reads the journal.
    Auditor,
    /// An operator that also erases personal data, which changes journal entries.
    Privacy,
    /// Deletes old journal entries. Add this kind to a relay or an operator.
    JournalPurger,
    /// A publisher that can also read and change all messages. MariaDB requires that for a dedup key, a chosen id, generated code or a driver other
    /// than sqlx.
    MariadbPublisher,
    /// Receives into the inbox, and can read the results and responses that are stored there.
    Consumer,
}

/// One privilege on one table, or on one of its columns. The table has its default name, such as `outbox_relays`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Privilege {
    pub(crate) table: &'static str,
    pub(crate) action: &'static str,
    pub(crate) column: Option<&'static str>,
}

/// An activity, and the privileges that it needs.
#[derive(Debug)]
pub(crate) struct Purpose {
    /// Completes the sentence "The role needs these privileges to ...".
    pub(crate) text: &'static str,
    roles: &'static [Role],
    /// Whether the role is of no use without these privileges.
    pub(crate) is_essential: bool,
    /// Whether a relay with these uses refuses to start without these privileges.
    is_checked: fn(Uses) -> bool,
    only_on: Option<Dialect>,
    tables: &'static [(&'static str, &'static str)],
    /// The columns of the message table that the role reads, if it needs no SELECT on the whole table.
    columns: &'static [&'static str],
    /// Likewise, the columns that it updates.
    updated_columns: &'static [&'static str],
}

const HISTORY: &str = "outbox_history";
const INBOX: &str = "outbox_inbox";
const VIEW: &str = "outbox_status";

const ALL: &str = "SELECT, INSERT, UPDATE, DELETE";
const UPSERT: &str = "SELECT, INSERT, UPDATE";

/// The columns with which a publisher finds duplicates. MySQL also requires SELECT on the last four, which its INSERT refers to.
const LOOKED_UP: &[&str] = &[
    "id",
    "topic",
    "subscriber",
    "state",
    "dedup_key",
    "message_id",
    "copies",
    "attempts",
    "fencing_token",
    "available_at",
    "expires_after_ms",
];

/// The columns with which a publisher on MySQL tells its new rows from existing ones.
const MARKED: &[&str] = &["attempts", "fencing_token"];

/// The columns that hold or quote the application's data.
const CONTENTS: &[&str] = &["key", "payload", "headers", "errors"];

const KINDS: &[Role] = &[
    Publisher,
    Application,
    Relay,
    Operator,
    Auditor,
    Privacy,
    JournalPurger,
    MariadbPublisher,
    Consumer,
];

const OPTIONAL: Purpose = Purpose {
    text: "",
    roles: &[],
    is_essential: false,
    is_checked: |_| false,
    only_on: None,
    tables: &[],
    columns: &[],
    updated_columns: &[],
};

const ESSENTIAL: Purpose = Purpose {
    is_essential: true,
    ..OPTIONAL
};

/// An optional purpose relies only on the essential ones of its role, so that users can leave out any of the others.
const PURPOSES: &[Purpose] = &[
    Purpose {
        text: "check the table format",
        roles: KINDS,
        is_checked: |_| true,
        tables: &[(HISTORY, "SELECT")],
        ..ESSENTIAL
    },
    Purpose {
        text: "publish messages",
        roles: &[Publisher, MariadbPublisher],
        tables: &[("outbox", "INSERT")],
        columns: LOOKED_UP,
        ..ESSENTIAL
    },
    Purpose {
        text: "publish and read messages",
        roles: &[Application],
        tables: &[("outbox", "SELECT, INSERT")],
        ..ESSENTIAL
    },
    Purpose {
        text: "publish with a dedup key, a chosen id, generated code or a driver other than sqlx",
        roles: &[Publisher, MariadbPublisher],
        only_on: Some(Dialect::Mysql),
        updated_columns: MARKED,
        ..OPTIONAL
    },
    // These publishes use RETURNING and ON DUPLICATE KEY UPDATE, for which MariaDB requires both privileges on every inserted column.
    Purpose {
        text: "read and change all messages, which MariaDB requires for some ways of publishing",
        roles: &[MariadbPublisher],
        only_on: Some(Dialect::Mysql),
        tables: &[("outbox", "SELECT, UPDATE")],
        ..ESSENTIAL
    },
    Purpose {
        text: "cancel, reschedule, replace and settle messages",
        roles: &[Application],
        tables: &[("outbox", "UPDATE, DELETE")],
        ..ESSENTIAL
    },
    Purpose {
        text: "cancel messages of ordered topics",
        roles: &[Application],
        only_on: Some(Dialect::Postgres),
        tables: &[("outbox_lanes", UPSERT)],
        ..OPTIONAL
    },
    Purpose {
        text: "receive into the inbox",
        roles: &[Application],
        tables: &[(INBOX, UPSERT)],
        ..OPTIONAL
    },
    Purpose {
        text: "receive into the inbox, and read what it has stored",
        roles: &[Consumer],
        tables: &[(INBOX, UPSERT)],
        ..ESSENTIAL
    },
    Purpose {
        text: "deliver messages",
        roles: &[Relay],
        is_checked: |_| true,
        tables: &[
            ("outbox", "SELECT, UPDATE, DELETE"),
            ("outbox_relays", ALL),
            ("outbox_topics", UPSERT),
            ("outbox_pauses", "SELECT"),
            ("outbox_outages", "SELECT"),
            ("outbox_settings", "SELECT"),
            ("outbox_subscribers", "SELECT"),
            ("outbox_lanes", "SELECT"),
        ],
        ..ESSENTIAL
    },
    Purpose {
        text: "write the traffic history",
        roles: &[Relay],
        tables: &[("outbox_traffic", ALL)],
        ..OPTIONAL
    },
    Purpose {
        text: "run with a retention, an ordered topic or an inbox",
        roles: &[Relay],
        is_checked: |uses| uses.purges,
        tables: &[
            ("outbox_locks", UPSERT),
            ("outbox_lanes", "INSERT, UPDATE"),
            ("outbox_discarded", "SELECT, DELETE"),
        ],
        ..OPTIONAL
    },
    Purpose {
        text: "serve topics that have subscribers",
        roles: &[Relay],
        is_checked: |uses| uses.subscribes,
        tables: &[
            ("outbox", "INSERT"),
            ("outbox_subscribers", "INSERT, UPDATE"),
        ],
        ..OPTIONAL
    },
    Purpose {
        text: "receive from sources",
        roles: &[Relay],
        is_checked: |uses| uses.receives,
        tables: &[
            ("outbox", "INSERT"),
            ("outbox_sources", UPSERT),
            ("outbox_received", "SELECT, INSERT, DELETE"),
        ],
        ..OPTIONAL
    },
    Purpose {
        text: "publish recurring messages",
        roles: &[Relay],
        is_checked: |uses| uses.publishes,
        tables: &[("outbox", "INSERT"), ("outbox_schedules", UPSERT)],
        ..OPTIONAL
    },
    Purpose {
        text: "share the end of an outage with other relays",
        roles: &[Relay],
        tables: &[("outbox_outages", "INSERT, UPDATE")],
        ..OPTIONAL
    },
    Purpose {
        text: "store the environment's name, or a retention for the inbox or the journal",
        roles: &[Relay],
        tables: &[("outbox_settings", "INSERT, UPDATE")],
        ..OPTIONAL
    },
    Purpose {
        text: "inspect, redrive, discard, pause and purge messages",
        roles: &[Operator, Privacy],
        tables: &[
            ("outbox", "SELECT, UPDATE, DELETE"),
            ("outbox_relays", "SELECT"),
            ("outbox_topics", UPSERT),
            ("outbox_pauses", ALL),
            ("outbox_outages", "SELECT, DELETE"),
            ("outbox_settings", "SELECT"),
            ("outbox_subscribers", "SELECT"),
            ("outbox_lanes", "SELECT"),
            ("outbox_discarded", ALL),
            ("outbox_journal", "INSERT"),
        ],
        ..ESSENTIAL
    },
    Purpose {
        text: "read the traffic history and the status view",
        roles: &[Operator, Privacy],
        tables: &[("outbox_traffic", "SELECT"), (VIEW, "SELECT")],
        ..OPTIONAL
    },
    Purpose {
        text: "repair ordered topics",
        roles: &[Operator, Privacy],
        tables: &[("outbox_lanes", "INSERT, UPDATE")],
        ..OPTIONAL
    },
    Purpose {
        text: "end subscriptions and replay messages",
        roles: &[Operator, Privacy],
        tables: &[
            ("outbox", "INSERT"),
            ("outbox_subscribers", "INSERT, UPDATE, DELETE"),
            ("outbox_lanes", "INSERT, UPDATE"),
        ],
        ..OPTIONAL
    },
    Purpose {
        text: "inspect sources and change the messages that they received",
        roles: &[Operator, Privacy],
        tables: &[
            ("outbox_sources", UPSERT),
            ("outbox_received", "SELECT, INSERT, DELETE"),
        ],
        ..OPTIONAL
    },
    Purpose {
        text: "assign the tables to an environment",
        roles: &[Operator, Privacy],
        tables: &[("outbox_settings", "INSERT, UPDATE")],
        ..OPTIONAL
    },
    Purpose {
        text: "purge the inbox",
        roles: &[Relay, Operator, Privacy],
        tables: &[(INBOX, "SELECT, DELETE")],
        ..OPTIONAL
    },
    Purpose {
        text: "read the journal",
        roles: &[Auditor],
        tables: &[("outbox_journal", "SELECT")],
        ..ESSENTIAL
    },
    Purpose {
        text: "erase personal data",
        roles: &[Privacy],
        tables: &[("outbox_journal", "SELECT, UPDATE")],
        ..ESSENTIAL
    },
    Purpose {
        text: "purge the journal",
        roles: &[JournalPurger],
        tables: &[("outbox_journal", "SELECT, DELETE")],
        ..ESSENTIAL
    },
];

impl Purpose {
    /// The purposes of a role of these kinds.
    pub(crate) fn of(roles: &[Role], dialect: Dialect) -> Vec<&'static Self> {
        PURPOSES
            .iter()
            .filter(|purpose| purpose.only_on.is_none_or(|only| only == dialect))
            .filter(|purpose| purpose.roles.iter().any(|role| roles.contains(role)))
            .collect()
    }

    pub(crate) fn privileges(&self) -> Vec<Privilege> {
        let mut privileges = distinct(self.tables.iter().copied());
        privileges.extend(self.columns.iter().copied().map(Privilege::to_read));
        privileges.extend(
            self.updated_columns
                .iter()
                .copied()
                .map(Privilege::to_update),
        );
        privileges
    }

    /// Whether these privileges are those that `outbox grants` prints for some kinds of role, with or without the optional ones.
    /// Columns are not compared. A grant on all tables never matches, because no kind has the same privileges on each of them.
    #[cfg_attr(
        not(feature = "postgres"),
        expect(dead_code, reason = "only Postgres has the roles of data APIs")
    )]
    pub(super) fn explains(granted: &[(&str, &str)], dialect: Dialect) -> bool {
        let pairs = |purposes: Vec<&Self>| {
            let privileges = purposes.into_iter().flat_map(Self::privileges);
            Vec::from_iter(privileges.map(|privilege| (privilege.table, privilege.action)))
        };
        let mut kinds = KINDS.to_vec();
        kinds.retain(|&kind| {
            let mut purposes = Self::of(&[kind], dialect);
            purposes.retain(|purpose| purpose.is_essential);
            pairs(purposes).iter().all(|pair| granted.contains(pair))
        });
        let printed = pairs(Self::of(&kinds, dialect));
        granted.iter().all(|pair| printed.contains(pair))
    }

    /// Whether the purpose concerns the inbox, whose table is optional.
    pub(crate) fn needs_inbox(&self) -> bool {
        self.privileges().iter().any(Privilege::is_on_inbox)
    }
}

impl Privilege {
    pub(crate) const READ_HISTORY: Self = Self {
        table: HISTORY,
        action: "SELECT",
        column: None,
    };

    /// SELECT on a column of the message table.
    fn to_read(column: &'static str) -> Self {
        Self {
            table: "outbox",
            action: "SELECT",
            column: Some(column),
        }
    }

    /// UPDATE on a column of the message table.
    fn to_update(column: &'static str) -> Self {
        Self {
            action: "UPDATE",
            ..Self::to_read(column)
        }
    }

    /// The privileges on columns that a publisher needs, and SELECT on each column that it must not read.
    pub(crate) fn on_columns() -> Vec<Self> {
        let columns = LOOKED_UP.iter().chain(CONTENTS).copied();
        let updates = MARKED.iter().copied().map(Self::to_update);
        columns.map(Self::to_read).chain(updates).collect()
    }

    /// The same privilege on the whole table, which includes this one.
    pub(crate) fn on_table(self) -> Self {
        Self {
            column: None,
            ..self
        }
    }

    pub(super) fn is_on_inbox(&self) -> bool {
        self.table == INBOX
    }

    /// The privileges without which a relay with these uses does not start.
    #[cfg_attr(
        not(any(feature = "mysql", feature = "postgres")),
        expect(dead_code, reason = "SQLite has no privileges")
    )]
    pub(super) fn checked_at_start(uses: Uses) -> Vec<Self> {
        let checked = PURPOSES.iter().filter(|purpose| (purpose.is_checked)(uses));
        distinct(checked.flat_map(|purpose| purpose.tables).copied())
    }

    /// SELECT on each table that the migrations create, in the order of their names.
    pub(crate) fn on_each_table() -> Vec<Self> {
        let mut all = Self::all();
        all.retain(|privilege| privilege.action == "SELECT" && !privilege.is_on_inbox());
        all.sort_by_key(|privilege| privilege.table);
        all
    }

    /// The privilege to empty each table, which no role needs. `action` is the database's name for it.
    pub(crate) fn truncations(action: &'static str) -> Vec<Self> {
        let deletes = Self::all()
            .into_iter()
            .filter(|privilege| privilege.action == "DELETE");
        distinct(deletes.map(|privilege| (privilege.table, action)))
    }

    /// Every way to read or write the rows of any table.
    pub(crate) fn all() -> Vec<Self> {
        let tables = PURPOSES.iter().flat_map(|purpose| purpose.tables);
        distinct(tables.map(|&(table, _)| (table, if table == VIEW { "SELECT" } else { ALL })))
    }
}

fn distinct(tables: impl Iterator<Item = (&'static str, &'static str)>) -> Vec<Privilege> {
    let mut privileges = Vec::new();
    for (table, actions) in tables {
        for action in actions.split(", ") {
            let privilege = Privilege {
                table,
                action,
                column: None,
            };
            if !privileges.contains(&privilege) {
                privileges.push(privilege);
            }
        }
    }
    privileges
}
