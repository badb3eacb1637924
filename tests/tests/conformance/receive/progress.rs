//! Gaps, stalls and orders that a source cannot keep are reported, and a second service that receives a topic is refused.

use outbox::{
    Router,
    relay::{Health, SourceState},
    source::{Gap, Tagged},
};
use outbox_tests::{
    Db, Gate, each, eventually, on_every_database,
    recorder::Task,
    trace::overheard,
    wait::{HARDLY_EVER, LONG, secs},
};

use super::{
    log::Log,
    service::{App, Booking, EARLIER, SecondLog, Wire, book, status, task},
};
use crate::support::troubled;

on_every_database! {
    all: [a_gap_is_recorded_before_the_acknowledgement_and_outlasts_a_restart, a_second_service_that_receives_a_topic_is_refused],
    sqlite: [an_empty_read_is_no_recovery, a_broker_that_withholds_its_records_degrades_the_relay, an_order_that_is_split_is_reported_at_startup],
}

async fn a_gap_is_recorded_before_the_acknowledgement_and_outlasts_a_restart(db: Db) {
    let log = Log::new("log").exclusive();
    let (app, gate) = (App::new(&log), Gate::closed());
    log.state().after_read = Some(gate.clone());
    log.state().before_ack = Some(Gate::closed());
    log.append([task("a")]);
    let relay = app.spawn(&db, &EARLIER).await;
    log.until(|state| state.after_read.is_none()).await;
    log.state().gaps = vec![
        Gap::new("\0 😀", None),
        Gap::new("offsets 3 to 14", Some(12)),
    ];
    gate.open();
    log.until(|state| state.before_ack.is_none()).await;
    relay.shutdown().await.expect("stops");
    let stats = each!(db, pool => db.outbox().stats(pool).await).expect("counts");
    let source = &stats.sources["log"];
    assert_eq!(
        (
            source.gaps,
            source.lost,
            source.recent_gap().expect("a gap").0
        ),
        (2, 12, "offsets 3 to 14")
    );

    let relay = app.spawn(&db, &EARLIER).await;
    troubled(&relay, "offsets 3 to 14").await;
    db.execute(&format!(
        "UPDATE outbox_sources SET last_gap_at = {}",
        db.ago(secs(3_700))
    ))
    .await;
    eventually(
        LONG,
        async || relay.health(),
        |health| *health == Health::Live,
    )
    .await;
    eventually(
        LONG,
        || db.scalar("SELECT count(caught_up_at) FROM outbox_sources"),
        |rows| *rows == 1,
    )
    .await;
    relay.shutdown().await.expect("stops");
}

async fn a_second_service_that_receives_a_topic_is_refused(db: Db) {
    static MAILER: Router<App> = outbox::router![mail; receives Task from Log];

    #[outbox::handler(subscriber = "mailer")]
    async fn mail(_: Task) {}

    let mailer = || {
        let builder = each!(db, pool => outbox::Relay::builder("mailer", pool, &MAILER));
        builder
            .outbox(&db.outbox())
            .state(App::new(&Log::new("mailer")))
    };
    let billing = App::new(&Log::new("billing")).spawn(&db, &EARLIER).await;
    billing.shutdown().await.expect("stops");
    let refused = mailer().build().await;
    let error = refused
        .map(drop)
        .expect_err("each record would be stored twice");
    assert!(
        error.to_string().contains(r#"the service "lab" receives"#),
        "{error}"
    );
    assert_eq!(
        db.scalar("SELECT count(*) FROM outbox_subscribers").await,
        0
    );

    let mailer = mailer()
        .shares_with("lab", "lab.task")
        .build()
        .await
        .expect("builds")
        .spawn();
    let log = Log::new("billing");
    let billing = App::new(&log).spawn(&db, &EARLIER).await;
    log.append([task("a")]);
    log.all_acknowledged().await;
    for relay in [billing, mailer] {
        assert_eq!(relay.health(), Health::Live);
        relay.shutdown().await.expect("stops");
    }
}

async fn an_empty_read_is_no_recovery(db: Db) {
    let log = Log::new("log");
    log.append([task("a")]);
    log.state().panics = true;
    log.state().is_withholding = true;
    let relay = App::new(&log)
        .builder(&db, &EARLIER)
        .lease(HARDLY_EVER)
        .build()
        .await
        .expect("builds")
        .spawn();
    log.until(|state| state.lags_reported >= 4).await;
    assert_eq!(relay.sources()[0].state, SourceState::Failing);
    log.state().is_withholding = false;
    status(&relay, |status| status.state == SourceState::Reading).await;
    relay.shutdown().await.expect("stops");
}

async fn a_broker_that_withholds_its_records_degrades_the_relay(db: Db) {
    let log = Log::new("log");
    log.append([task("a")]);
    log.state().is_withholding = true;
    let relay = App::new(&log)
        .builder(&db, &EARLIER)
        .lease(secs(1))
        .build()
        .await
        .expect("builds")
        .spawn();
    troubled(&relay, "it has delivered none").await;
    // The reader may be the cause, so it is replaced. That is no recovery yet.
    log.until(|state| state.opened.len() > 1).await;
    assert_eq!(relay.sources()[0].state, SourceState::Failing);
    log.state().is_withholding = false;
    status(&relay, |status| status.state == SourceState::Reading).await;
    relay.shutdown().await.expect("stops");
}

#[outbox::message(topic = "lab.opened", ordered(group = "cases"))]
struct Opened {
    #[outbox(key)]
    case: String,
}

#[outbox::message(topic = "lab.closed", ordered(group = "cases"))]
struct Closed {
    #[outbox(key)]
    case: String,
}

async fn an_order_that_is_split_is_reported_at_startup(db: Db) {
    static SPLIT: Router<App> = outbox::router![
        book, Opened => Wire, Closed => Wire;
        receives Booking from Log, Booking from SecondLog, Opened from Log(forward_back), Closed from Log(forward_back)
    ];
    let app = App {
        second: Tagged::new(Log::new("second")),
        ..App::new(&Log::new("log"))
    };
    let (_, log) =
        overheard(async move || drop(app.builder(&db, &SPLIT).build().await.expect("builds")))
            .await;
    assert!(
        log.contains("`cases` can arrive out of order: the log splits lab.closed and lab.opened"),
        "{log}"
    );
    assert!(
        log.contains("`lab.booking` can arrive out of order: they come from several sources"),
        "{log}"
    );
}
