//! One row of the outbox, and its state transitions.

/// A row, without its payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Row {
    /// The row's state. A delivered row is deleted, and has none.
    pub state: State,
    /// The number of claims so far.
    pub attempts: u32,
    /// The number of consecutive claims that were not settled, including a running one.
    pub unsettled: u32,
    /// The fencing token of the claim that holds the row.
    pub token: Option<u64>,
    /// Whether the row's lease has expired.
    pub expired: bool,
    /// How often the row was redriven.
    pub redrives: u32,
    /// The number of recorded failures, at most ten.
    pub failures: u32,
}

/// The state of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the names are the protocol's")]
pub enum State {
    Pending,
    Processing,
    Dead,
}

/// An operation on a row. An event with a token comes from a relay that holds that claim, or believes that it does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// A relay claims a due row.
    Claim {
        /// The claim's unique fencing token.
        token: u64,
    },
    /// A relay reclaims a row whose lease expired.
    Reclaim {
        /// The claim's unique fencing token.
        token: u64,
        /// Whether the relay has no other rows in flight.
        alone: bool,
    },
    /// The holder renews its lease.
    Renew {
        /// The claim's fencing token.
        token: u64,
    },
    /// The holder records the handler's outcome.
    Settle {
        /// The claim's fencing token.
        token: u64,
        /// The outcome.
        end: End,
    },
    /// The holder releases the row without having started the handler.
    GiveBack {
        /// The claim's fencing token.
        token: u64,
        /// `attempts` and `unsettled` as they were before the claim.
        before: (u32, u32),
    },
    /// The lease expires.
    Lapse,
    /// An operator redrives a dead letter.
    Redrive,
    /// An operator deletes a row that was a dead letter when it was selected.
    Purge,
    /// A publisher or an operator cancels a waiting message.
    Cancel,
}

/// The outcome of a handler.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub enum End {
    Delivered,
    Failed,
    Cancelled,
}

/// The result of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum After {
    /// The row still exists.
    Row(Row),
    /// The row is deleted.
    Gone,
}

/// The protocol's settings, and an optional deliberate fault.
#[derive(Debug, Clone, Copy)]
pub struct Rules {
    /// A row is dead-lettered after this many claims.
    pub max_attempts: u32,
    /// The deliberate fault, if any.
    pub fault: Option<Fault>,
}

/// Bugs that real outbox libraries have had.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// `attempts` serves as the fencing token, although a redrive resets it.
    AttemptsAsFence,
    /// A settle checks the token but not the state, and a row keeps its last token.
    NoStateCheck,
    /// A purge deletes the rows that it selected without checking their state again.
    PurgeWithoutRecheck,
}

impl Row {
    /// A row whose publisher has just committed.
    #[must_use]
    pub fn published() -> Self {
        Self {
            state: State::Pending,
            attempts: 0,
            unsettled: 0,
            token: None,
            expired: false,
            redrives: 0,
            failures: 0,
        }
    }

    /// Applies an event to the row. Returns `None` if the event is rejected and changes nothing.
    #[must_use]
    pub fn after(self, event: Event, rules: &Rules) -> Option<After> {
        let free = self.state == State::Pending && self.unsettled == 0;
        let left = self.unsettled > 0 && self.expired && self.state != State::Dead;
        let row = match event {
            Event::Claim { token } if free => self.claimed(token, 1, rules),
            Event::Reclaim { token, alone } if left => self.reclaimed(token, alone, rules)?,
            Event::Renew { token } if self.is_held(token, rules) => Self {
                expired: false,
                ..self
            },
            Event::Settle { token, end } if self.is_held(token, rules) => match end {
                End::Delivered => return Some(After::Gone),
                End::Failed if self.attempts < rules.max_attempts => {
                    self.failed().left(State::Pending, rules)
                }
                End::Failed | End::Cancelled => self.failed().left(State::Dead, rules),
            },
            Event::GiveBack {
                token,
                before: (attempts, unsettled),
            } if self.is_held(token, rules) => Self {
                attempts,
                unsettled,
                // A row that was already unsettled before this claim has to be reclaimed.
                expired: unsettled > 0,
                ..self.left(State::Pending, rules)
            },
            Event::Lapse if self.state == State::Processing => Self {
                expired: true,
                ..self
            },
            Event::Redrive if self.state == State::Dead => Self {
                attempts: 0,
                redrives: self.redrives + 1,
                ..self.left(State::Pending, rules)
            },
            Event::Purge
                if self.state == State::Dead || rules.fault == Some(Fault::PurgeWithoutRecheck) =>
            {
                return Some(After::Gone);
            }
            Event::Cancel if self.state == State::Pending => return Some(After::Gone),
            _ => return None,
        };
        Some(After::Row(row))
    }

    /// The fencing check: whether the claim with this token holds the row.
    fn is_held(&self, token: u64, rules: &Rules) -> bool {
        let processing = self.state == State::Processing;
        match rules.fault {
            Some(Fault::AttemptsAsFence) => processing && u64::from(self.attempts) == token,
            Some(Fault::NoStateCheck) => self.token == Some(token),
            _ => processing && self.token == Some(token),
        }
    }

    fn claimed(self, token: u64, unsettled: u32, rules: &Rules) -> Self {
        let attempts = self.attempts + 1;
        let token = match rules.fault {
            Some(Fault::AttemptsAsFence) => u64::from(attempts),
            _ => token,
        };
        Self {
            state: State::Processing,
            attempts,
            unsettled,
            token: Some(token),
            expired: false,
            ..self
        }
    }

    /// Reclaims a row whose last claims ended without an outcome. It first runs with other rows, then alone, to find out whether it
    /// crashes the process, and is then dead-lettered.
    fn reclaimed(self, token: u64, alone: bool, rules: &Rules) -> Option<Self> {
        let suspect_at = rules.max_attempts.saturating_sub(1).clamp(1, 2);
        let used_up = self.attempts >= rules.max_attempts;
        let ran_alone = self.unsettled > suspect_at || rules.max_attempts == 1;
        if used_up && ran_alone {
            Some(self.failed().left(State::Dead, rules))
        } else if !used_up && self.unsettled < suspect_at {
            Some(self.claimed(token, self.unsettled + 1, rules))
        } else if alone {
            Some(self.claimed(token, self.unsettled.max(suspect_at) + 1, rules))
        } else {
            None
        }
    }

    fn failed(self) -> Self {
        Self {
            failures: (self.failures + 1).min(10),
            ..self
        }
    }

    /// Returns the row in this state, with no claim holding it.
    fn left(self, state: State, rules: &Rules) -> Self {
        let keeps_token = rules.fault == Some(Fault::NoStateCheck);
        Self {
            state,
            unsettled: 0,
            token: self.token.filter(|_| keeps_token),
            expired: false,
            ..self
        }
    }
}
