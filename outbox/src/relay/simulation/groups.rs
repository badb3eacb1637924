//! An ordered enum in fleets that serve all of it, split it, add a variant, or pause one.

use std::time::Duration;

use super::{
    RANDOM, below,
    checker::Kind,
    fleet::{Fleet, STEP},
    millis, one_in, pick,
    process::Settings,
    service::{DOOR, Topic},
};
use crate::row::{lane::LANES, route::Queue};

pub(super) fn run(seed: u64) {
    RANDOM.set(Some(seed));
    let mut settings = Settings::usual(DOOR.to_vec(), !one_in(4));
    settings.lease = millis(6_000);
    settings.concurrency = pick(&[4, 64]);
    let has_unwritten_rows = settings.listens || one_in(2);
    let mut fleet = Fleet::new(settings, 0);
    fleet.table.lock().has_unwritten_rows = has_unwritten_rows;
    match seed % 5 {
        0 | 1 => replicas_hold_whole_lanes(&mut fleet),
        2 => split(&mut fleet),
        3 => added_variant(&mut fleet),
        _ => paused_variant(&mut fleet),
    }
    fleet.within(millis(90_000), Fleet::is_empty);
}

impl Fleet {
    fn events(&mut self, topics: &[Topic], keys: &str, duration: Duration) {
        for _ in 0..duration.div_duration_f64(STEP) as usize {
            for _ in 0..below(if one_in(40) { 60 } else { 3 }) {
                let kind = if one_in(30) {
                    Kind::FailsOnce
                } else {
                    Kind::Healthy
                };
                self.publish(
                    pick(topics),
                    &format!("{keys}-{}", below(30)),
                    kind,
                    millis(pick(&[0, 5, 150])),
                );
            }
            self.step();
        }
    }

    fn start_with(&mut self, topics: &[Topic]) {
        self.settings.topics = topics.to_vec();
        self.start();
    }
}

fn replicas_hold_whole_lanes(fleet: &mut Fleet) {
    for _ in 0..2 + below(4) {
        fleet.start();
        fleet.events(&DOOR, "key", millis(below(5_000)));
    }
    if one_in(2) {
        fleet.processes[0].run.context.stop.cancel()
    } else {
        drop(fleet.processes.remove(0))
    }
    fleet.events(&DOOR, "key", millis(15_000));
    fleet.within(millis(60_000), |fleet| {
        let table = fleet.table.lock();
        let holds = |relay, lane| {
            DOOR.iter()
                .all(|topic| table.holds(relay, Queue::published(topic.name), lane, None))
        };
        let lanes = fleet.processes.iter().map(|process| {
            (0..LANES)
                .filter(|lane| holds(process.run.context.id, *lane))
                .count()
        });
        lanes.clone().sum::<usize>() == LANES && lanes.min() == Some(LANES / fleet.processes.len())
    });
}

fn split(fleet: &mut Fleet) {
    fleet.start_with(&DOOR[..2]);
    fleet.start_with(&DOOR[pick(&[1, 2])..]);
    fleet.wait(millis(1_500));
    fleet.events(&DOOR, "key", millis(12_000));
}

fn added_variant(fleet: &mut Fleet) {
    (0..2).for_each(|_| fleet.start_with(&DOOR[..3]));
    fleet.events(&DOOR[..3], "key", millis(7_000));
    for _ in 0..2 {
        fleet.start_with(&DOOR);
        // `build` waits this long before the new variant can be published.
        fleet.events(&DOOR[..3], "key", millis(1_500));
        fleet.events(&DOOR, "key", millis(below(8_000)));
        fleet.processes[0].run.context.stop.cancel();
    }
    fleet.events(&DOOR, "key", millis(3_000));
}

fn paused_variant(fleet: &mut Fleet) {
    (0..1 + below(2)).for_each(|_| fleet.start_with(&DOOR));
    fleet.events(&DOOR, "key", millis(3_000));
    fleet.table.lock().paused.insert(DOOR[0].name);
    fleet.events(&DOOR, "key", millis(4_000));
    fleet.events(&DOOR[1..], "free", millis(4_000));
    fleet.within(millis(15_000), |fleet| {
        fleet
            .table
            .lock()
            .rows
            .values()
            .all(|row| !row.key.starts_with("free"))
    });
    assert!(!fleet.is_empty(), "the pause holds messages back");
    fleet.table.lock().paused.clear();
}
