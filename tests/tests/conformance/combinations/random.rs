//! Draws features and operator actions from a seed, and compares the deliveries, the statistics and the history of each message with
//! the [model](super::model).
//!
//! `OUTBOX_TEST_MINUTES` makes the test draw new services for that long.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use outbox::{Outbox, operator::Standing, relay::Retention, testing::Kit};
use outbox_tests::{
    Db, Rng, each, keys::Keys, on_every_database, relay, scaled, soak_time, wait::secs,
};
use uuid::Uuid;

use super::{
    messages::{Any, Handlers, SERVICES, TOPICS, order_of},
    model::{Model, Row, State},
};

on_every_database! {
    #[ignore = "takes long; run scripts/test --full sqlite"]
    random_features_and_actions_match_the_model,
}

const KEYS: [&str; 3] = ["ann", "bob", "cy"];

fn minutes(minutes: u64) -> Duration {
    secs(60 * minutes)
}

async fn random_features_and_actions_match_the_model(db: Db) {
    let until = Instant::now() + soak_time().unwrap_or_default();
    let mut rng = Rng::from_env();
    let mut services = 0;
    while services < scaled(2, 12) || Instant::now() < until {
        let mut service = Service::new(&db, rng.split()).await;
        for _ in 0..60 {
            service.step().await;
        }
        service.settle().await;
        services += 1;
    }
    println!("{services} services matched the model");
}

struct Service<'d> {
    db: &'d Db,
    rng: Rng,
    sealing: Outbox,
    handlers: Handlers,
    /// Two relays, which compete for the messages.
    kits: [Kit<Handlers>; 2],
    model: Model,
    /// The id of each message, by its number.
    ids: Vec<Uuid>,
}

impl<'d> Service<'d> {
    async fn new(db: &'d Db, mut rng: Rng) -> Self {
        for table in [
            "",
            "_subscribers",
            "_topics",
            "_pauses",
            "_lanes",
            "_discarded",
        ] {
            db.execute(&format!("DELETE FROM outbox{table}")).await;
        }
        let (readers, router) = SERVICES[rng.index(SERVICES.len())];
        let keeps_delivered = rng.one_in(3);
        println!("readers: {readers:?}, keeps delivered messages: {keeps_delivered}");
        let retention = if keeps_delivered {
            Retention::new().delivered(minutes(1_000_000))
        } else {
            Retention::new()
        };
        let (sealing, handlers) = (Keys::named("2026").outbox(db), Handlers::default());
        let kit =
            async || Kit::new(relay!(db, router, handlers; outbox(&sealing), retention(retention)));
        Self {
            db,
            rng,
            kits: [kit().await, kit().await],
            sealing,
            handlers,
            model: Model {
                readers,
                keeps_delivered,
                ..Model::default()
            },
            ids: Vec::new(),
        }
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.rng.index(all.len())]
    }

    fn maybe<T: Copy>(&mut self, one_in: u64, all: &[T]) -> Option<T> {
        self.rng.one_in(one_in).then(|| self.pick(all))
    }

    async fn step(&mut self) {
        let (db, outbox) = (self.db, self.db.outbox());
        let (topic, key) = (self.pick(&TOPICS), self.pick(&KEYS));
        match self.rng.index(30) {
            0..=2 => self.settle().await,
            3 => {
                println!("an hour passes");
                self.kits[0].advance(minutes(60)).await.expect("advances");
                self.model.now += 60;
            }
            4 => {
                let mut named = self.model.subscribers(topic);
                named.retain(|reader| !reader.is_empty());
                let reader = if named.is_empty() {
                    None
                } else {
                    self.maybe(2, &named)
                };
                let name = reader.map_or(topic.to_owned(), |reader| format!("{topic}@{reader}"));
                println!("pause {name}");
                each!(db, pool => outbox.pause(pool, &name, None).await).expect("pauses");
                self.model.paused.insert((topic, reader));
            }
            5 | 6 => {
                println!("resume {topic}");
                each!(db, pool => outbox.resume(pool, topic).await).expect("resumes");
                self.model.paused.retain(|(paused, _)| *paused != topic);
            }
            7 | 8 if !self.ids.is_empty() => {
                let number = self.ids.len() - 1 - self.rng.index(self.ids.len().min(12));
                println!("cancel {number}");
                let mut tx = db.begin().await;
                let cancelled = outbox.cancel(self.ids[number], &mut tx).await;
                tx.commit().await;
                assert_eq!(cancelled.expect("runs"), self.model.cancel(number));
            }
            9 | 10 => {
                println!("redrive {topic}");
                each!(db, pool => outbox.dead_letters(pool).topic(topic).redrive_all().await)
                    .expect("redrives");
                self.model.redrive(topic);
            }
            11 => {
                println!("discard {topic}");
                each!(db, pool => outbox.dead_letters(pool).topic(topic).discard_all("unwanted").await).expect("discards");
                self.model.discard(topic);
            }
            12 => {
                println!("erase {key} from {topic}");
                let erased = each!(db, pool => outbox.erase(pool, topic, key).waiting(true).await);
                assert_eq!(erased.expect("erases").left, Vec::<Uuid>::new());
                self.model.erase(topic, key);
            }
            _ => self.publish().await,
        }
    }

    /// Publishes a few messages in one transaction.
    async fn publish(&mut self) {
        let (db, mut tx) = (self.db, self.db.begin().await);
        for _ in 0..self.rng.between(1, 3) {
            let (topic, key, id) = (self.pick(&TOPICS), self.pick(&KEYS), Uuid::now_v7());
            let (number, now, is_sql) = (self.ids.len(), self.model.now, self.rng.one_in(5));
            let delay = self
                .maybe(6, &[20])
                .filter(|_| order_of(topic).is_none() && !is_sql);
            let expiry = self.maybe(6, &[20, 70]).filter(|_| !is_sql);
            let dedup_key = self.maybe(3, &["one", "two"]);
            let window = self.maybe(2, &[30, 90]).filter(|_| dedup_key.is_some());
            let due_at = now + delay.unwrap_or(0);
            let row = Row {
                number,
                topic,
                copy_for: None,
                key: Some(key),
                dedup_key,
                window,
                ends_with_delivery: !is_sql && window.is_none(),
                due_at,
                expires_at: expiry.map(|after| due_at + after),
                window_ends_at: None,
                is_stub: false,
                state: State::Waiting,
            };
            let (is_old, is_sealed) = (self.rng.one_in(3), self.rng.one_in(3));
            println!("publish {row:?}, by SQL: {is_sql}, old: {is_old}, sealed: {is_sealed}");
            self.ids.push(id);
            self.plan_failures(number);
            if is_sql {
                tx.execute(&insert(db, id, &row)).await;
                self.model.publish(row);
                continue;
            }
            let message = Any::new(topic, is_old, key, number);
            let outbox = if is_sealed {
                &self.sealing
            } else {
                &db.outbox()
            };
            let mut publication = message
                .start()
                .to(outbox)
                .id(id)
                .delay(minutes(delay.unwrap_or(0)));
            if let Some(after) = expiry {
                publication = publication.expires_in(minutes(after));
            }
            if let Some(key) = dedup_key {
                publication = publication.dedup_key(key, minutes(row.window.unwrap_or(0)));
            }
            let published = publication.publish(&mut tx).await.expect("publishes");
            self.model.free_key(&row);
            // With snapshot isolation, a publisher does not look at the copies.
            let is_held = self.model.is_held(&row) && !db.has_snapshot_isolation().await;
            let is_new = !is_held && self.model.publish(row);
            assert_eq!(!published.is_duplicate(), is_new);
        }
        tx.commit().await;
    }

    fn plan_failures(&mut self, number: usize) {
        let readers = self.model.readers;
        let [retried, rejected] =
            [6, 8].map(|one_in| self.maybe(one_in, readers).map(|reader| (reader, number)));
        if retried.or(rejected).is_some() {
            println!("  retried: {retried:?}, rejected: {rejected:?}");
        }
        let mut seen = self.handlers.0.lock().expect("no handler panics");
        seen.retried.extend(retried);
        seen.rejected.extend(rejected);
        self.model.rejected.extend(rejected);
    }

    async fn settle(&mut self) {
        let (db, outbox, competes) = (self.db, self.db.outbox(), self.rng.one_in(2));
        let [one, other] = &self.kits;
        println!("settle, with two relays: {competes}");
        if self.model.has_race() {
            // A pause does not stop the fan-out.
            each!(db, pool => outbox.pause_all(pool, None).await).expect("pauses");
            one.drain().await.expect("drains");
            each!(db, pool => outbox.resume_all(pool).await).expect("resumes");
        }
        if competes {
            tokio::try_join!(one.drain(), other.drain()).expect("drains");
        }
        one.settle().await.expect("settles");
        self.model.settle();
        let delivered =
            std::mem::take(&mut self.handlers.0.lock().expect("no handler panics").delivered);
        assert_eq!(delivered, std::mem::take(&mut self.model.delivered));
        self.compare_stats().await;
        self.compare_histories().await;
    }

    async fn compare_stats(&self) {
        let mut expected = BTreeMap::<String, [u64; 3]>::new();
        for row in &self.model.rows {
            expected.entry(row.name()).or_default()[row.state as usize] += 1;
        }
        let mut counted = BTreeMap::<String, [u64; 3]>::new();
        let stats = each!(self.db, pool => self.db.outbox().stats(pool).await).expect("counts");
        for route in stats.routes {
            assert_eq!(route.processing, 0, "{route:?}");
            let [waiting, dead, delivered] = counted.entry(route.topic.clone()).or_default();
            *waiting += route.pending();
            *dead += route.dead;
            *delivered += route.delivered;
        }
        assert_eq!(counted, expected);
    }

    /// Compares the histories of a few messages.
    async fn compare_histories(&mut self) {
        for _ in 0..self.ids.len().min(6) {
            let number = self.rng.index(self.ids.len());
            let story =
                each!(self.db, pool => self.db.outbox().story(pool, self.ids[number]).await);
            let stories = story
                .expect("reads")
                .into_iter()
                .flat_map(|story| [story.copies.clone(), vec![story]].concat());
            let shown = stories.filter_map(|story| match story.standing {
                Standing::Discarded { .. } => None,
                Standing::Dead { .. } => Some((story.topic, State::Dead)),
                Standing::Delivered { .. } | Standing::Remembered { .. } => {
                    Some((story.topic, State::Delivered))
                }
                _ => Some((story.topic, State::Waiting)),
            });
            let rows = self.model.rows.iter().filter(|row| row.number == number);
            let mut expected = BTreeSet::from_iter(rows.clone().map(|row| (row.name(), row.state)));
            let mut shown = BTreeSet::from_iter(shown);
            // A stub is shown only if nothing else is left of the message.
            if let Some(stub) = rows.into_iter().find(|row| row.is_stub) {
                let stub = (stub.name(), stub.state);
                expected.remove(&stub);
                if expected.is_empty() {
                    shown.remove(&stub);
                }
            }
            assert_eq!(shown, expected, "message {number}");
        }
    }
}

/// The INSERT of a program in another language.
fn insert(db: &Db, id: Uuid, row: &Row) -> String {
    let (id, topic, number, key) = (
        db.uuid(id),
        row.topic,
        row.number,
        row.key.unwrap_or_default(),
    );
    let dedup_key = row
        .dedup_key
        .map_or("NULL".to_owned(), |key| format!("'{key}'"));
    let window = row.window.map_or("NULL".to_owned(), |window| {
        minutes(window).as_millis().to_string()
    });
    let ignore = db.pick(
        "ON CONFLICT DO NOTHING",
        "ON DUPLICATE KEY UPDATE attempts = attempts",
        "ON CONFLICT DO NOTHING",
    );
    format!(
        r#"INSERT INTO outbox (id, topic, "key", payload, dedup_key, dedup_window_ms)
        VALUES ({id}, '{topic}', '{key}', '{{"key":"{key}","number":{number}}}', {dedup_key}, {window}) {ignore}"#
    )
}
