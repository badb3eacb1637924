//! Runs the same random operations on the store in memory and on a real one, and compares all answers.
//!
//! Leases and delays last either no time or an hour, so the answers do not depend on the machine's speed.

use std::{collections::BTreeMap, time::Duration};

use sqlx::{AssertSqlSafe, Executor as _};
use uuid::Uuid;

use super::{
    RANDOM, below, first_seed, millis, one_in, pick,
    service::{Ordered, Plain, Subscribed, SubscribedInOrder},
};
use crate::{
    Outbox,
    relay::builder::config::Config,
    row::{
        lane::{LANES, LaneKey},
        route::{Queue, Route, Variant},
    },
    store::{
        self, Claim, Claimed, FailureText, FanOut, KeptLane, LeaseId, Listing, OrderedClaim,
        OrderedFanOut, Recovered, Recoverer, Release, Scan, Session, Settlement, Store, Verdict,
        Watermark,
        memory::{MemoryStore, Table},
    },
};

const HOUR: Duration = Duration::from_hours(1);

/// They share a lane.
const KEYS: [&str; 2] = ["", "Zoë"];

const UNORDERED: [Queue; 2] = [
    Queue::published("plain"),
    Queue::of_subscriber("shared", "a"),
];
const ORDERED: [Queue; 3] = [
    Queue::published("ordered"),
    Queue::of_subscriber("shared-in-order", "a"),
    Queue::published("shared-in-order"),
];

struct Script {
    session: Box<dyn Session>,
    relay: Uuid,
    /// The tokens with which the lanes were recovered.
    tokens: BTreeMap<Queue, Uuid>,
    /// Claims that have not been settled. Some of them are lost.
    claims: Vec<(Queue, Uuid, Claimed)>,
}

fn length() -> Duration {
    if one_in(8) { HOUR } else { Duration::ZERO }
}

async fn answers(store: &dyn Store, publish: impl AsyncFn(&str, String, usize)) -> Vec<String> {
    RANDOM.set(Some(first_seed()));
    let session = store.open(millis(60_000).into()).await.expect("connects");
    let mut script = Script {
        session,
        relay: Uuid::max(),
        tokens: BTreeMap::new(),
        claims: Vec::new(),
    };
    for topic in ["shared", "shared-in-order"] {
        script
            .session
            .subscribe(&[store::Subscription {
                topic,
                name: "a",
                all_have_names: true,
            }])
            .await
            .expect("subscribes");
    }
    let mut answers = Vec::new();
    for number in 0..500 {
        if one_in(6) {
            publish(
                pick(&["plain", "shared", "ordered", "shared-in-order"]),
                pick(&KEYS).to_owned(),
                number,
            )
            .await;
        }
        // SQLite counts in milliseconds.
        tokio::time::sleep(millis(2)).await;
        let answer = match below(6) {
            0 => script.unordered().await,
            1 | 2 if !script.claims.is_empty() => script.on_a_claim().await,
            _ => script.ordered().await,
        };
        answers.push(answer.expect("the operation succeeds"));
        tokio::time::sleep(millis(2)).await;
    }
    answers
}

/// Limits that end a claim after one row, after two, and never.
const BYTES: [u32; 3] = [1, 40, u32::MAX];

impl Script {
    async fn unordered(&mut self) -> Result<String, sqlx::Error> {
        let variant = Variant::new("plain", 1).expect("a version");
        let watermark = Watermark::default();
        let route = Route::unordered(pick(&UNORDERED), variant);
        let mut claim = Claim {
            route,
            relay: self.relay,
            limit: 1 + below(3) as u32,
            bytes: pick(&BYTES),
            token: Uuid::new_v4(),
            lease: length(),
            watermark,
            cutoff: None,
            gives_way: false,
            is_unprobed: false,
        };
        let (mut rows, note) = match below(5) {
            0 => {
                let probe = self.session.probe(&[route], &[watermark], None).await?;
                return Ok(format!(
                    "probe: {} {}",
                    probe.is_due(0),
                    probe.expired().count()
                ));
            }
            1 => {
                let route = route.in_queue(Queue::published("shared"));
                claim.route = route;
                let taken = self.session.claim(&claim).await?;
                assert!(taken.is_empty(), "a claim took the subscribers' messages");
                let listed = self.session.list(&claim, Listing::Due).await?;
                assert!(
                    listed.is_empty(),
                    "a claim listed the subscribers' messages"
                );
                let mut next = FanOut {
                    waits: false,
                    route,
                    watermark,
                    limit: claim.limit,
                    expired: false,
                    own: Default::default(),
                    except: Vec::new(),
                    found: Vec::new(),
                };
                return Ok(format!(
                    "fan-out: {}",
                    self.session.fan_out(&mut next).await?
                ));
            }
            2 => {
                // The databases order leases with the same deadline differently, so take them all.
                claim.limit = 1_000;
                claim.bytes = u32::MAX;
                let reclaimed = self
                    .session
                    .reclaim(&claim, &Config::default().retry, false)
                    .await?;
                (reclaimed.rows, format!("reclaim, {}", reclaimed.waiting))
            }
            _ => (self.session.claim(&claim).await?, "claim".to_owned()),
        };
        rows.sort_by(|one, other| one.payload.cmp(&other.payload));
        let answer = format!(
            "{note}: {:?}",
            rows.iter()
                .map(|row| (
                    &row.payload,
                    row.attempts,
                    row.unsettled_before,
                    row.last_failure()
                ))
                .collect::<Vec<_>>()
        );
        self.claims
            .extend(rows.into_iter().map(|row| (route.queue, claim.token, row)));
        Ok(answer)
    }

    async fn ordered(&mut self) -> Result<String, sqlx::Error> {
        let queue = pick(&ORDERED);
        let text = pick(&KEYS);
        let key = LaneKey::of(Some(text));
        let session = &mut self.session;
        let lane = key.lane();
        let token = self.tokens.get(&queue).copied();
        let answer = match (below(16), token) {
            (0..3, _) | (_, None) => {
                let taken = session.take_lanes(self.relay, queue, &[lane], HOUR).await?;
                let by = Recoverer {
                    token: Uuid::new_v4(),
                    before: token.filter(|_| one_in(2)),
                };
                // The empty lane shows that the results keep their order.
                let lanes = [(Queue::published("unused"), lane), (queue, lane)];
                match session
                    .recover_lanes(&lanes, &[Recoverer::passing(), by])
                    .await?[1]
                {
                    Recovered::Wait(_) => format!("{taken:?} must wait"),
                    Recovered::Rows(rows) => {
                        self.tokens.insert(queue, by.token);
                        format!("{taken:?} recovered {rows}")
                    }
                }
            }
            (3, _) => {
                if one_in(3) {
                    let release = pick(&[Release::Surplus, Release::Abandoned]);
                    session
                        .release_lanes(self.relay, &[(queue, lane)], release)
                        .await?;
                }
                let other = Uuid::new_v4();
                let watched = [(queue, [None; LANES])];
                let surplus = session.lane_overview(other, &watched, true).await?[0].surplus;
                let taken = session.take_lanes(other, queue, &[lane], HOUR).await?;
                session.leave_lanes(other, queue, &[lane]).await?;
                format!(
                    "another relay sees {surplus:?}, takes {taken:?}, kept {:?}",
                    session
                        .keep_lanes(self.relay, &[KeptLane { queue, lane, token }], HOUR)
                        .await?
                )
            }
            (4, _) => {
                let keys = session.blocked_keys(&ORDERED).await?.into_iter();
                format!(
                    "blocked {:?}",
                    BTreeMap::from_iter(keys.map(|blocked| (
                        (blocked.queue, blocked.key),
                        (blocked.is_dead, blocked.is_dead || blocked.wait.is_zero())
                    )))
                )
            }
            (5, _) => {
                let first = session
                    .probe_lanes(queue, &[(lane, None)], None)
                    .await?
                    .lanes[0];
                let overview = session
                    .lane_overview(self.relay, &[(queue, [None; LANES])], true)
                    .await?[0];
                let seen_by_others = session
                    .lane_overview(Uuid::nil(), &[(queue, [None; LANES])], true)
                    .await?[0];
                // A database may ask for more probes than necessary, but never for fewer.
                let is_complete = (overview.needs_probe || first.written.is_none())
                    && (overview.needs_listing || session.blocked_keys(&[queue]).await?.is_empty());
                assert!(
                    is_complete || !seen_by_others.taken.contains(lane),
                    "{queue}: {overview:?}"
                );
                format!(
                    "probe {} {:?} {seen_by_others:?}",
                    first.written.or(first.unwritten).is_some(),
                    overview.unwritten
                )
            }
            (6, _) => {
                let now = session.now().await?;
                let earlier = session.earlier(&[queue.owned()], &[text], now).await?.pop();
                format!(
                    "earlier {:?}",
                    earlier.map(|earlier| (earlier.is_dead, earlier.retry_in.is_zero()))
                )
            }
            (_, Some(token)) => self.claim_in_order(queue, key, token).await?,
        };
        Ok(format!("{queue}: {answer}"))
    }

    async fn claim_in_order(
        &mut self,
        queue: Queue,
        key: LaneKey,
        held_by: Uuid,
    ) -> Result<String, sqlx::Error> {
        let rows: Vec<_> = self
            .claims
            .iter()
            .filter(|claim| claim.0 == queue)
            .map(|claim| claim.2.id)
            .collect();
        let limit = 1 + below(3) as u32;
        let all = 0..rows.len();
        let next = OrderedClaim {
            relay: self.relay,
            queue,
            limit,
            bytes: if queue == ORDERED[2] {
                u32::MAX
            } else {
                pick(&BYTES)
            },
            versions: 1..=1,
            token: Uuid::new_v4(),
            held_by,
            lease: length(),
            cutoff: None,
            is_unprobed: false,
            scans: vec![Scan {
                was_written: one_in(2),
                watermark: None,
                number: key.lane(),
                blocked_key: one_in(3).then_some(key),
                limit,
            }],
            in_flight: store::InFlightRows {
                of_scans: vec![all],
                from_watermarks: rows.clone(),
                rows,
            },
        };
        if queue == ORDERED[2] {
            let taken = self.session.claim_in_order(&next).await?;
            assert!(taken.is_empty(), "a claim took the subscribers' messages");
            let request = OrderedFanOut {
                next,
                blocked: Default::default(),
                own: Default::default(),
            };
            return Ok(format!(
                "fan-out {}",
                self.session.fan_out_in_order(&request).await?
            ));
        }
        let rows = self.session.claim_in_order(&next).await?;
        let answer = format!(
            "claim {:?}",
            rows.iter()
                .map(|claimed| (
                    &claimed.row.payload,
                    claimed.row.attempts,
                    claimed.crashes(),
                    claimed.row.last_failure()
                ))
                .collect::<Vec<_>>()
        );
        self.claims.extend(
            rows.into_iter()
                .map(|claimed| (queue, claimed.token, claimed.row)),
        );
        Ok(answer)
    }

    async fn on_a_claim(&mut self) -> Result<String, sqlx::Error> {
        let index = below(self.claims.len());
        let (queue, token, row) = &self.claims[index];
        let lease = LeaseId {
            message: row.id,
            token: *token,
        };
        let key = LaneKey::of(row.key.as_deref());
        let attempts = row.attempts - 1;
        let delay = length();
        let text = FailureText::from("failed".to_owned()).hung(one_in(2));
        let verdict = match (below(10), ORDERED.contains(queue)) {
            (0, _) => {
                return Ok(format!(
                    "renewed {}",
                    self.session.renew(&[lease], delay).await?.moved.len()
                ));
            }
            (1, true) => {
                return self
                    .session
                    .mark_isolated(lease)
                    .await
                    .map(|()| "isolated".to_owned());
            }
            (2, _) => Verdict::Release {
                attempts,
                unsettled: row.unsettled_before,
                delay: None,
            },
            (3, false) => Verdict::Retry { delay, text },
            (4, false) => Verdict::Dead { text },
            (5, false) => Verdict::Postpone {
                delay,
                why: String::new(),
            },
            (3, true) => Verdict::Blocked { key, delay, text },
            (4, true) => Verdict::DeadOrdered {
                blocks: one_in(4).then_some(key),
                text,
            },
            (5, true) => Verdict::Behind {
                key,
                attempts,
                delay: one_in(2).then_some(delay),
            },
            (6, is_ordered) => Verdict::PostponedByHandler {
                key: is_ordered.then_some(key),
                attempts,
                delay,
                text,
            },
            _ => Verdict::Delivered,
        };
        let answer = format!("{verdict:?} for {}", row.payload);
        let settlement = Settlement {
            lease,
            index,
            address: row.address,
            topic: queue.topic,
            key: None,
            verdict,
            route: 0,
            attempt_end: Default::default(),
            has_expired: false,
            waits_in_group: false,
            refusals: 0,
            is_resent: false,
            commit_report: None,
        };
        self.claims.remove(index);
        let settled = self.session.settle(&[settlement]).await?.len();
        Ok(format!("{answer}: {settled}"))
    }
}

async fn compare(real: &[String], has_unwritten_rows: bool) {
    tokio::time::pause();
    let memory = MemoryStore::direct(Table {
        has_unwritten_rows,
        ..Table::default()
    });
    let simulated = answers(&memory, async |topic, key, number| {
        let mut table = memory.table();
        let transaction = table.publish(topic, &key, number, topic.contains("order"));
        table.commit(transaction);
    })
    .await;
    for (n, answer) in real.iter().enumerate() {
        assert_eq!(
            simulated[n],
            *answer,
            "OUTBOX_TEST_SEED={}, after {:#?}",
            first_seed(),
            &real[n.saturating_sub(20)..n]
        );
    }
}

macro_rules! real_answers {
    ($pool:ty, $url:expr) => {{
        let outbox = Outbox::default();
        let pool = <$pool>::connect(&$url).await.expect("connects");
        outbox.migrate(&pool).await.expect("migrates");
        let store = store::reach(outbox.prepared(), &pool).expect("a store");
        let real = answers(&*store, async |topic, key, number| {
            let mut tx = pool.begin().await.expect("begins");
            let published = match topic {
                "plain" => outbox.publish(&Plain { key, number }, &mut tx).await,
                "shared" => outbox.publish(&Subscribed { key, number }, &mut tx).await,
                "ordered" => outbox.publish(&Ordered { key, number }, &mut tx).await,
                _ => {
                    outbox
                        .publish(&SubscribedInOrder { key, number }, &mut tx)
                        .await
                }
            };
            published.expect("publishes");
            tx.commit().await.expect("commits");
        })
        .await;
        pool.close().await;
        real
    }};
}

/// Runs the script in a new database of the server that `scripts/test` has started.
macro_rules! on_server {
    ($pool:ty, $variable:literal) => {{
        let url = std::env::var($variable).expect("run this test with scripts/test");
        let server = <$pool>::connect(&url).await.expect("connects");
        let name = format!("t{}", Uuid::new_v4().simple());
        server
            .execute(AssertSqlSafe(format!("CREATE DATABASE {name}")))
            .await
            .expect("creates");
        let host = url.split('/').take(3).collect::<Vec<_>>().join("/");
        let real = real_answers!($pool, format!("{host}/{name}"));
        server
            .execute(AssertSqlSafe(format!("DROP DATABASE {name}")))
            .await
            .expect("drops");
        real
    }};
}

mod postgres {
    use super::*;

    #[tokio::test]
    #[ignore = "needs a server; run scripts/test"]
    async fn the_store_in_memory_answers_like_the_database() {
        compare(&on_server!(sqlx::PgPool, "OUTBOX_TEST_POSTGRES"), true).await;
    }
}

#[cfg(feature = "mysql")]
mod mariadb {
    use super::*;

    #[tokio::test]
    #[ignore = "needs a server; run scripts/test"]
    async fn the_store_in_memory_answers_like_the_database() {
        compare(&on_server!(sqlx::MySqlPool, "OUTBOX_TEST_MARIADB"), false).await;
    }
}

mod sqlite {
    use super::*;

    #[tokio::test]
    async fn the_store_in_memory_answers_like_the_database() {
        let folder = tempfile::tempdir().expect("a folder");
        let url = format!("sqlite:{}/outbox.db?mode=rwc", folder.path().display());
        compare(&real_answers!(sqlx::SqlitePool, url), false).await;
    }
}
