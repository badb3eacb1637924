//! Notifications: an idle relay turns them on (it *arms*), and publishers notify while some relay is armed. In this model, a relay
//! can prefetch only one message.

use stateright::{Model, Property};

/// The bounds of the search, and the faults that may occur.
#[derive(Debug, Clone)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Wake {
    pub relays: usize,
    pub messages: usize,
    pub crashes: u32,
    pub lost_notes: u32,
    pub fault: Option<WakeFault>,
}

/// Deliberate faults in arming.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WakeFault {
    /// The relay does not probe after arming, and misses a message that was committed since its last probe.
    NoLookAfterArming,
    /// The publisher checks whether a relay is armed, but does not keep relays from arming until its commit.
    AskWithoutHolding,
    /// A relay that runs out of capacity disarms without notifying the others.
    DisarmInSilence,
}

/// One state of the model.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    messages: Vec<Stage>,
    relays: Vec<Relay>,
    crashes: u32,
    lost_notes: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Stage {
    Unborn,
    /// Inserted by an open transaction, which may or may not notify at its commit.
    Open {
        notifies: bool,
    },
    Committed,
    Held,
    /// Handled, or claimed by a crashed relay. In that case, delivery depends on the lease and not on notifications.
    Over,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Relay {
    mode: Mode,
    armed: bool,
    holds: Option<usize>,
    /// Whether a notification is on its way to the relay.
    note: bool,
    /// Whether the relay did not arm because another relay was armed.
    stood_aside: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Mode {
    /// Probes for messages.
    Looking,
    /// Has found no message, and tries to arm.
    Arming,
    /// Waits for a notification or for its next poll.
    Asleep,
}

/// The possible next steps. Relays and messages are identified by their index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the names are the protocol's")]
pub enum Action {
    Insert(usize),
    Commit(usize),
    Look(usize),
    Arm(usize),
    FailToArm(usize),
    Hear(usize),
    LoseNote(usize),
    Poll(usize),
    Finish(usize),
    Crash(usize),
}

impl World {
    fn armed(&self) -> bool {
        self.relays.iter().any(|relay| relay.armed)
    }

    fn notify(&mut self, except: Option<usize>) {
        for (n, relay) in self.relays.iter_mut().enumerate() {
            relay.note |= except != Some(n);
        }
    }

    fn due(&self) -> Option<usize> {
        self.messages
            .iter()
            .position(|stage| *stage == Stage::Committed)
    }

    /// A relay with free capacity probes. It claims a message, or else tries to arm.
    fn look(&mut self, n: usize, fault: Option<WakeFault>) {
        match self.due() {
            Some(message) => {
                self.messages[message] = Stage::Held;
                self.relays[n].holds = Some(message);
                // The relay has no capacity left, so another relay should arm instead.
                if std::mem::take(&mut self.relays[n].armed)
                    && fault != Some(WakeFault::DisarmInSilence)
                {
                    self.notify(Some(n));
                }
            }
            None => {
                self.relays[n].mode = if self.relays[n].armed {
                    Mode::Asleep
                } else {
                    Mode::Arming
                };
            }
        }
    }
}

impl Wake {
    /// Whether a publisher holds the shared lock, which it keeps from its INSERT until its commit.
    fn held_off(&self, world: &World) -> bool {
        world.messages.contains(&Stage::Open { notifies: false })
            && self.fault != Some(WakeFault::AskWithoutHolding)
    }
}

impl Model for Wake {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let relay = Relay {
            mode: Mode::Looking,
            armed: false,
            holds: None,
            note: false,
            stood_aside: false,
        };
        vec![World {
            messages: vec![Stage::Unborn; self.messages],
            relays: vec![relay; self.relays],
            crashes: 0,
            lost_notes: 0,
        }]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        for (message, stage) in world.messages.iter().enumerate() {
            match stage {
                Stage::Unborn => actions.push(Action::Insert(message)),
                Stage::Open { .. } => actions.push(Action::Commit(message)),
                _ => {}
            }
        }
        for (n, relay) in world.relays.iter().enumerate() {
            match (relay.holds, relay.mode) {
                (Some(_), _) => actions.push(Action::Finish(n)),
                (None, Mode::Looking) => actions.push(Action::Look(n)),
                (None, Mode::Arming) => actions.extend([Action::Arm(n), Action::FailToArm(n)]),
                (None, Mode::Asleep) => actions.push(Action::Poll(n)),
            }
            if relay.note {
                actions.push(Action::Hear(n));
                if world.lost_notes < self.lost_notes {
                    actions.push(Action::LoseNote(n));
                }
            }
            if world.crashes < self.crashes {
                actions.push(Action::Crash(n));
            }
        }
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let mut next = world.clone();
        match action {
            Action::Insert(message) => {
                next.messages[message] = Stage::Open {
                    notifies: world.armed(),
                };
            }
            Action::Commit(message) => {
                if world.messages[message] == (Stage::Open { notifies: true }) {
                    next.notify(None);
                }
                next.messages[message] = Stage::Committed;
            }
            Action::Look(n) => next.look(n, self.fault),
            Action::Arm(n) => {
                if self.held_off(world) || world.armed() {
                    return None;
                }
                next.relays[n].armed = true;
                next.relays[n].mode = match self.fault {
                    Some(WakeFault::NoLookAfterArming) => Mode::Asleep,
                    _ => Mode::Looking,
                };
            }
            Action::FailToArm(n) => {
                if !self.held_off(world) && !world.armed() {
                    return None;
                }
                next.relays[n].mode = Mode::Asleep;
                next.relays[n].stood_aside = world.armed();
            }
            Action::Hear(n) => {
                next.relays[n].note = false;
                if next.relays[n].holds.is_none() {
                    next.relays[n].mode = Mode::Looking;
                }
            }
            Action::LoseNote(n) => {
                next.relays[n].note = false;
                next.lost_notes += 1;
            }
            Action::Poll(n) => next.relays[n].mode = Mode::Looking,
            Action::Finish(n) => {
                if let Some(message) = next.relays[n].holds.take() {
                    next.messages[message] = Stage::Over;
                }
                next.relays[n].mode = Mode::Looking;
            }
            Action::Crash(n) => {
                if let Some(message) = world.relays[n].holds {
                    next.messages[message] = Stage::Over;
                }
                // The server releases the relay's lock when its session ends. The relay then restarts.
                next.relays[n] = Relay {
                    mode: Mode::Looking,
                    armed: false,
                    holds: None,
                    note: false,
                    stood_aside: false,
                };
                next.crashes += 1;
            }
        }
        (next != *world).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            // This holds only if no notification was lost.
            Property::always(
                "an armed relay does not sleep over a message",
                |_, world: &World| {
                    let asleep =
                        |relay: &Relay| relay.mode == Mode::Asleep && relay.holds.is_none();
                    let sleeps_armed = world
                        .relays
                        .iter()
                        .any(|relay| relay.armed && asleep(relay));
                    let somebody_comes = world.relays.iter().any(|relay| {
                        relay.holds.is_none() && (relay.note || relay.mode != Mode::Asleep)
                    });
                    world.lost_notes > 0 || world.due().is_none() || !sleeps_armed || somebody_comes
                },
            ),
            Property::always(
                "who stood aside is told when nobody is armed",
                |_, world: &World| {
                    let left_alone = |relay: &Relay| {
                        relay.stood_aside
                            && relay.mode == Mode::Asleep
                            && !relay.armed
                            && !relay.note
                    };
                    world.lost_notes + world.crashes > 0
                        || world.armed()
                        || !world.relays.iter().any(left_alone)
                },
            ),
            Property::always("a poll finds what is due", |model, world: &World| {
                world.relays.iter().enumerate().all(|(n, relay)| {
                    if world.due().is_none() || relay.holds.is_some() {
                        return true;
                    }
                    let mut polled = world.clone();
                    polled.look(n, model.fault);
                    polled.relays[n].holds.is_some()
                })
            }),
            Property::sometimes("a relay sleeps armed", |_, world: &World| {
                world
                    .relays
                    .iter()
                    .any(|relay| relay.armed && relay.mode == Mode::Asleep)
            }),
            Property::sometimes("a publisher need not notify", |_, world: &World| {
                world.messages.contains(&Stage::Open { notifies: false })
            }),
            Property::sometimes("a publisher notifies", |_, world: &World| {
                world.messages.contains(&Stage::Open { notifies: true })
            }),
        ]
    }
}
