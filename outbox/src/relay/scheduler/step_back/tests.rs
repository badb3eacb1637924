//! Tables of cases. Each case tells a relay what has happened, and compares its decision.

use super::{offers::REMEMBERED, *};
use LaneStance::{Avoided, Declined, Wanted};

const POLL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
enum Event {
    /// This many seconds pass.
    Wait(u64),
    /// These attempts of a message fail here, a second apart.
    Fails(u128, u32, u32),
    /// A message meets this many outages here, a second apart.
    Outages(u128, u32),
    /// Another message succeeds here.
    Succeeds,
    /// The relay has this many peers, which have just succeeded.
    Peers(usize),
    /// The relay has one peer, which has never had a message.
    IdlePeer,
    /// The relay has one peer, on which several messages have failed in a row.
    FailingPeer,
    /// The relay claims this attempt of a message, and offers it.
    Offers(u128, u32),
    PeerTakesLane,
    TakesLaneBack,
}
use Event::*;

/// One relay, and a queue whose messages have 60 attempts.
struct Rig {
    relay: StepBack,
    now: Instant,
    is_ordered: bool,
}

impl Rig {
    fn after(events: &[Event], is_ordered: bool) -> Self {
        let mut rig = Self {
            relay: StepBack::new(1..=1, POLL),
            now: Instant::now(),
            is_ordered,
        };
        for event in events {
            rig.apply(*event);
            rig.relay.update(rig.now);
        }
        rig
    }

    /// Each ordered message has a key of its own.
    fn subject(&self, message: u128) -> Subject {
        if self.is_ordered {
            Subject::Key(key(message))
        } else {
            Subject::Message(Uuid::from_u128(message))
        }
    }

    fn apply(&mut self, event: Event) {
        let peer = |failing, succeeded_at| Peer {
            versions: 1..=1,
            has_stepped_back: false,
            failing,
            newest_failed_at: None,
            succeeded_at,
        };
        let (relay, now) = (&mut self.relay, self.now);
        match event {
            Wait(seconds) => self.now += Duration::from_secs(seconds),
            Fails(message, first, last) => (first..=last).for_each(|n| self.fail(message, n, None)),
            Outages(message, count) => (0..count).for_each(|_| self.fail(message, 1, Some(POLL))),
            Succeeds => relay.succeeded(Uuid::max(), now),
            Peers(count) => relay.set_peers(vec![peer(FailingMessages::None, Some(now)); count]),
            IdlePeer => relay.set_peers(vec![peer(FailingMessages::None, None)]),
            FailingPeer => relay.set_peers(vec![peer(FailingMessages::Several, None)]),
            Offers(message, attempt) => assert!(!self.admits(message, attempt), "{event:?}"),
            PeerTakesLane => relay.peer_holds(key(1).lane(), now),
            TakesLaneBack => relay.took_back(key(1).lane(), now),
        }
    }

    fn fail(&mut self, message: u128, attempt: u32, outage: Option<Duration>) {
        self.now += POLL;
        let call = FailedCall {
            message: Uuid::from_u128(message),
            subject: self.subject(message),
            version: 1,
            attempt,
            max_attempts: 60,
            outage,
        };
        self.relay.failed(call, self.now);
    }

    fn admits(&mut self, message: u128, attempt: u32) -> bool {
        let row = Candidate {
            message: Uuid::from_u128(message),
            subject: self.subject(message),
            version: 1,
            attempt,
            max_attempts: 60,
            due_at: DbTime::default(),
            claimed_at: DbTime::default(),
        };
        self.relay.admits(row, self.now)
    }
}

fn key(message: u128) -> LaneKey {
    LaneKey::of(Some(&message.to_string()))
}

const RUNS: bool = true;
const OFFERED: bool = false;

#[test]
fn a_message_is_offered_once_it_has_failed_often_enough() {
    #[rustfmt::skip]
    let cases: &[(&str, &[Event], u32, bool)] = &[
        ("a new message",                  &[Peers(1)],                                          1, RUNS),
        ("four attempts",                  &[Peers(1), Fails(1, 1, 4), Succeeds],                5, RUNS),
        ("five attempts",                  &[Peers(1), Fails(1, 1, 5), Succeeds],                6, OFFERED),
        ("two of the other five",          &[Peers(1), Fails(1, 6, 7), Succeeds],                8, RUNS),
        ("three of the other five",        &[Peers(1), Fails(1, 6, 8), Succeeds],                9, OFFERED),
        ("one of the last two",            &[Peers(1), Fails(1, 9, 9), Succeeds],               10, OFFERED),
        ("after the tenth",                &[Peers(1), Fails(1, 1, 10), Succeeds],              11, RUNS),
        ("no success after the tenth",     &[IdlePeer, Fails(1, 12, 12)],                       13, RUNS),
        ("redriven",                       &[Peers(1), Fails(1, 1, 10), Succeeds],               1, RUNS),
        ("no peer",                        &[Fails(1, 1, 5), Succeeds],                          6, RUNS),
        ("the peer fails too",             &[FailingPeer, Fails(1, 1, 5), Succeeds],             6, RUNS),
        ("nothing has ever succeeded",     &[IdlePeer, Fails(1, 1, 2)],                          3, OFFERED),
        ("something has succeeded before", &[IdlePeer, Succeeds, Fails(1, 1, 2)],                3, RUNS),
        ("no success since a late failure", &[IdlePeer, Succeeds, Fails(1, 6, 6)],               7, OFFERED),
        ("three outages",                  &[Peers(1), Outages(1, 3), Succeeds],                 1, RUNS),
        ("four outages",                   &[Peers(1), Outages(1, 4), Succeeds],                 1, OFFERED),
        ("an outage without a success",    &[IdlePeer, Outages(1, 3)],                           1, OFFERED),
        ("three outages after an offer",   &[Peers(1), Outages(1, 4), Succeeds, Offers(1, 1), PeerTakesLane, Outages(1, 3), Succeeds], 1, RUNS),
        ("four outages after an offer",    &[Peers(1), Outages(1, 4), Succeeds, Offers(1, 1), PeerTakesLane, Outages(1, 4), Succeeds], 1, OFFERED),
        ("outages of a late attempt",      &[Peers(1), Outages(1, 4), Succeeds],                30, OFFERED),
    ];
    for is_ordered in [false, true] {
        for (name, events, attempt, expected) in cases {
            let admits = Rig::after(events, is_ordered).admits(1, *attempt);
            assert_eq!(admits, *expected, "{name}; ordered: {is_ordered}");
        }
    }
}

#[test]
fn few_late_attempts_are_offered_and_only_those_of_ordered_messages() {
    let offered = |is_ordered, failed_elsewhere: u32| {
        Vec::from_iter((11..=60).filter(|attempt| {
            let events = [
                Peers(1),
                Fails(1, 1, attempt - 1 - failed_elsewhere),
                Succeeds,
            ];
            !Rig::after(&events, is_ordered).admits(1, *attempt)
        }))
    };
    assert_eq!(offered(true, 0), [12, 14, 18, 26, 42]);
    assert_eq!(offered(true, 1), [0; 0]);
    assert_eq!(offered(false, 0), [0; 0]);
}

/// In each case, the relay has just offered the sixth attempt.
#[test]
fn an_offer_ends_when_a_peer_has_had_its_chance() {
    let offered = [Peers(2), Fails(1, 1, 5), Succeeds, Offers(1, 6)];
    let mut unordered = Rig::after(&offered, false);
    for expected in [OFFERED, OFFERED, RUNS] {
        assert_eq!(unordered.admits(1, 6), expected);
        unordered.apply(Wait(1));
    }
    #[rustfmt::skip]
    let cases: &[(&str, &[Event], u32, bool, LaneStance)] = &[
        ("the lane has not left yet",        &[Wait(3)],                                   6, OFFERED, Declined),
        ("calls have kept the lane",         &[Wait(4)],                                   6, RUNS,    Wanted),
        ("the attempt has come back",        &[PeerTakesLane],                             6, RUNS,    Avoided),
        ("a later attempt has come back",    &[PeerTakesLane, Wait(9)],                    9, OFFERED, Declined),
        ("the only peer has the lane",       &[PeerTakesLane, Peers(1)],                   6, RUNS,    Wanted),
        ("the lane left long ago",           &[PeerTakesLane, Wait(20)],                   6, RUNS,    Wanted),
        ("the peers have gone",              &[Peers(0)],                                  6, RUNS,    Wanted),
        ("no peer has taken the lane",       &[TakesLaneBack, Wait(29)],                   7, RUNS,    Wanted),
        ("that was a while ago",             &[TakesLaneBack, Wait(30)],                   7, OFFERED, Declined),
    ];
    for (name, events, attempt, admits, stance) in cases {
        let mut rig = Rig::after(&[&offered, *events].concat(), true);
        let decided = (
            rig.admits(1, *attempt),
            rig.relay.lanes(rig.now)[key(1).lane()],
        );
        assert_eq!(decided, (*admits, *stance), "{name}");
    }
}

#[test]
fn an_offer_that_calls_have_defeated_once_waits_longer_the_next_time() {
    let mut rig = Rig::after(
        &[Peers(1), Fails(1, 1, 5), Succeeds, Offers(1, 6), Wait(4)],
        true,
    );
    assert_eq!(rig.admits(1, 6), RUNS);
    for event in [
        Fails(1, 6, 6),
        Succeeds,
        Offers(1, 7),
        Wait(19),
        Offers(1, 7),
    ] {
        rig.apply(event);
    }
    assert!(!rig.relay.may_be_sound(rig.now));
    rig.apply(Wait(1));
    assert_eq!(rig.admits(1, 7), RUNS);
}

#[test]
fn an_offer_waits_for_its_lane_as_long_as_nothing_succeeds() {
    let events = [
        IdlePeer,
        Fails(1, 1, 5),
        Offers(1, 6),
        Wait(60),
        Offers(1, 6),
    ];
    let Rig { relay, now, .. } = Rig::after(&events, true);
    assert_eq!(relay.lanes(now)[key(1).lane()], Declined);
}

#[test]
fn a_relay_steps_back_if_several_messages_fail_while_a_peer_succeeds() {
    let [one, two, three, four, five] = [1, 2, 3, 4, 5].map(|message| Fails(message, 1, 1));
    let stepped_back = [one, two, three, Peers(1), four];
    let then = |more: &[Event]| [&stepped_back, more].concat();
    // The last column is the number of seconds until the next trial.
    #[rustfmt::skip]
    let cases = [
        ("three messages",                vec![one, two, Peers(1), three],                 None),
        ("four messages",                 then(&[]),                                       Some(5)),
        ("one message, four times",       vec![Fails(1, 1, 3), Peers(1), Fails(1, 4, 4)],  None),
        ("a success in between",          vec![one, Succeeds, two, three, Peers(1), four], None),
        ("the peer succeeded earlier",    vec![Peers(1), one, two, three, four],           None),
        ("the peer is idle",              vec![IdlePeer, one, two, three, four],           None),
        ("the trial is due",              then(&[Wait(5)]),                                Some(0)),
        ("the trial has failed",          then(&[Wait(5), five]),                          Some(10)),
        ("the trial has succeeded",       then(&[Wait(5), Succeeds]),                      None),
        ("the peer has stopped",          then(&[Peers(0)]),                               None),
        ("the peer no longer succeeds",   then(&[Wait(30)]),                               None),
        ("the peer has left a lane free", then(&[TakesLaneBack]),                          None),
    ];
    for (name, events, expected) in cases {
        let Rig { relay, now, .. } = Rig::after(&events, true);
        let trial = relay
            .reason(now)
            .map(|_| relay.waits(now).unwrap_or_default().as_secs());
        assert_eq!(trial, expected, "{name}");
        let declines_all = relay.lanes(now) == [Declined; LANES];
        assert_eq!(declines_all, trial > Some(0), "{name}");
    }
}

#[test]
fn an_outage_offers_the_lane_of_a_new_message_only_if_several_keys_have_failed() {
    for (keys, expected) in [(3, RUNS), (4, OFFERED)] {
        let mut events = vec![IdlePeer];
        events.extend((1..=keys).map(|message| Outages(message, 1)));
        assert_eq!(
            Rig::after(&events, true).admits(9, 1),
            expected,
            "{keys} keys"
        );
    }
}

#[test]
fn only_the_latest_failures_are_remembered() {
    let mut rig = Rig::after(&[], false);
    (0..=2 * REMEMBERED as u128).for_each(|message| rig.fail(message, 1, None));
    let remembers = |message: usize| rig.relay.has_failed(Uuid::from_u128(message as u128));
    assert_eq!([REMEMBERED - 1, REMEMBERED].map(remembers), [false, true]);
}
