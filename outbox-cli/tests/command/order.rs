//! `outbox keys`, `outbox pass-over` and `outbox unorder`.

use outbox::HandlerError;
use outbox_tests::{
    Db,
    accounts::{ACCOUNTS, Judge, change},
    eventually, on_every_database,
    readers::{AUDIT, Audit, Readers},
    relay,
    wait::{LONG, millis},
};

use crate::{assert_shown, outbox};

on_every_database![
    a_blocked_key_is_shown_and_unblocked,
    a_blocked_key_of_one_subscriber_is_unblocked
];

async fn a_blocked_key_is_shown_and_unblocked(db: Db) {
    let none = outbox(&db, &["keys", "lab.account"]).await;
    assert_eq!(none.ok(), "no key of lab.account is blocked\n");
    change(&db, &["a"], 1..=3).await;
    let judge = Judge::new(millis(0), |_, number, _| match number {
        1 => Err(HandlerError::dead_letter("never")),
        _ => Ok(()),
    });
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    let blocked = || db.count("state = 'pending' AND attempts = 0");
    eventually(LONG, || db.count("state = 'dead'"), |dead| *dead == 1).await;
    eventually(LONG, blocked, |waiting| *waiting == 2).await;
    assert_shown("keys", outbox(&db, &["keys", "lab.account"]).await.ok());
    let stats = outbox(&db, &["stats"]).await;
    for text in ["1 key blocked", "outbox keys lab.account"] {
        assert!(stats.ok().contains(text), "{}", stats.shown());
    }
    let json = outbox(&db, &["keys", "lab.account", "--json"]).await;
    let json: serde_json::Value = serde_json::from_str(json.ok()).expect("JSON");
    assert_eq!(
        (&json[0]["key"], &json[0]["waiting"]),
        (&"a".into(), &2.into())
    );
    outbox(&db, &["pass-over", "lab.account", "b"])
        .await
        .fails(3);
    outbox(&db, &["pass-over", "lab.account", "a"]).await.ok();
    eventually(LONG, async || judge.count(), |count| *count == 2).await;
    relay.shutdown().await.expect("stops");
    db.execute("UPDATE outbox_topics SET order_group = 'accounts'")
        .await;
    for answer in ["has left its order group", "is in no order group"] {
        let ran = outbox(&db, &["ungroup", "lab.account"]).await;
        assert_eq!(ran.ok(), format!("lab.account {answer}\n"));
    }
    let moved = outbox(&db, &["unorder", "lab.account"]).await;
    assert_eq!(moved.ok(), "messages of lab.account made unordered: 1\n");
}

async fn a_blocked_key_of_one_subscriber_is_unblocked(db: Db) {
    let never = |_: &str, _, _| Err(HandlerError::dead_letter("never"));
    let readers = Readers {
        audit: Audit(Judge::new(millis(0), never)),
        ..Readers::content()
    };
    let relay = relay!(db, AUDIT, readers);
    change(&db, &["a"], 1..=1).await;
    relay.drain().await.expect("drains");
    let keys = outbox(&db, &["keys", "lab.account"]).await;
    let pass_over = "outbox pass-over lab.account@audit a";
    for text in ["TOPIC", "lab.account@audit  a", pass_over] {
        assert!(keys.ok().contains(text), "{}", keys.shown());
    }
    let arguments: Vec<_> = pass_over.split(' ').skip(1).collect();
    outbox(&db, &arguments).await.ok();
    let none = outbox(&db, &["keys", "lab.account"]).await;
    assert_eq!(none.ok(), "no key of lab.account is blocked\n");
}
