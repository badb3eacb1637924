//! Paging through waiting messages, and searching all topics.

use std::time::Duration;

use outbox::operator::Scan;
use outbox_tests::{Db, each, on_every_database};
use uuid::Uuid;

use crate::{
    forms::{get, post},
    shop::{AccountChanged, OrderPlaced, order, page_for_ann},
};

on_every_database![
    pages_list_each_waiting_message_once_while_earlier_ones_are_deleted,
    messages_are_found_by_key_or_correlation_id_in_all_topics,
    a_scan_continues_where_it_stopped,
];

async fn pages_list_each_waiting_message_once_while_earlier_ones_are_deleted(db: Db) {
    let changes = (0..60).map(|cents| AccountChanged {
        account: format!("account-{cents}"),
        cents,
    });
    let in_lanes = db.publish_all(&Vec::from_iter(changes)).await;
    // Rows with equal due times: without a lane, of many blocked keys, and of a few blocked keys.
    for (rows, lane, blocked_key) in [(60, 0, "0"), (70, 1, "number"), (10, 2, "number")] {
        db.execute(&format!(
            "INSERT INTO outbox (topic, payload, lane, blocked_key, available_at) \
             SELECT 'accounts.changed', '{{}}', {lane}, {blocked_key}, {} FROM {}",
            db.ahead(Duration::from_mins(1)),
            db.numbers(rows)
        ))
        .await;
    }
    order(&db, "another topic", "").await;
    let (page, first) = (page_for_ann(&db), "/waiting?topic=accounts.changed");
    let (mut path, mut listed) = (Some(first.to_owned()), Vec::new());
    while let Some(current) = path {
        let answer = get(&page, &current).await;
        let ids = answer.ids();
        assert_eq!(ids.len(), 50);
        assert!(ids.iter().all(|id| !listed.contains(id)));
        if listed.is_empty() {
            db.execute(&format!(
                "DELETE FROM outbox WHERE id = {}",
                db.uuid(ids[49])
            ))
            .await;
        }
        listed.extend(ids);
        path = answer
            .after("&amp;after=")
            .next()
            .map(|cursor| format!("{first}&after={cursor}"));
    }
    assert_eq!((listed.len(), &listed[..60]), (200, &in_lanes[..]));
    for cursor in ["x".to_owned(), format!("{}.0.{}", i64::MAX, Uuid::nil())] {
        get(&page, &format!("{first}&after={cursor}"))
            .await
            .has("start again from the first page");
    }
    get(&page, "/waiting?topic=%C3%A4%00")
        .await
        .has("No messages are waiting");
}

async fn messages_are_found_by_key_or_correlation_id_in_all_topics(db: Db) {
    let with_headers = async |json: &str| {
        let id = order(&db, "other", "").await;
        db.execute(&format!(
            "UPDATE outbox SET headers = '{json}' WHERE id = {}",
            db.uuid(id)
        ))
        .await;
        id
    };
    let first = order(&db, "ä/7", "").await;
    let ordered = db
        .publish(&AccountChanged {
            account: "ä/7".to_owned(),
            cents: 1,
        })
        .await
        .id;
    let plain = with_headers(r#"{"outbox-correlation-id":"ä/7"}"#).await;
    let escaped = with_headers(r#"{"a": "\u0000", "outbox-correlation-id": "\u00e4\/7"}"#).await;
    let caused = with_headers(&format!(
        r#"{{"outbox-correlation-id":"{first}","a":"ä/7"}}"#
    ))
    .await;
    order(&db, "Ä/7", "").await;

    let page = page_for_ann(&db);
    let find = async |fields: &[(&str, &str)]| post(&page, "/find", fields).await;
    assert_eq!(
        find(&[("what", "ä/7")])
            .await
            .has("Messages scanned: 6.")
            .ids(),
        [escaped, plain, ordered, first]
    );
    assert_eq!(
        find(&[
            ("what", "ä/7"),
            ("topic", "accounts.changed"),
            ("scan", "all")
        ])
        .await
        .ids(),
        [ordered]
    );
    find(&[("what", "a\0")]).await.has("0 messages found");
    let chain = first.to_string();
    assert_eq!(find(&[("what", &chain)]).await.status, 303);
    assert_eq!(
        find(&[("what", &chain), ("scan", "all")]).await.ids(),
        [caused, first]
    );
    db.execute(&format!("DELETE FROM outbox WHERE id = {}", db.uuid(first)))
        .await;
    assert_eq!(find(&[("what", &chain)]).await.ids(), [caused]);
}

async fn a_scan_continues_where_it_stopped(db: Db) {
    let oldest = order(&db, "rare", "").await;
    let orders = (0..5_010).map(|_| OrderPlaced {
        order: "common".to_owned(),
        note: String::new(),
    });
    let mut common = db.publish_all(&Vec::from_iter(orders)).await;
    common.reverse();
    let messages = || each!(db, pool => db.outbox().messages(pool));
    let scan = Scan::key("rare").time_limit(Duration::ZERO);
    let first = messages().scan(&scan, None).await.expect("scans");
    assert_eq!((first.looked_at, first.messages.len()), (5_000, 0));
    let rest = messages().scan(&scan, first.next).await.expect("scans");
    assert_eq!(
        (rest.looked_at, rest.messages[0].id, rest.next),
        (11, oldest, None)
    );

    let page = page_for_ann(&db);
    let first = post(&page, "/find", &[("what", "common")]).await;
    assert_eq!(
        first.has("after scanning 100 messages, back to").ids(),
        common[..100]
    );
    let after = first
        .after("name=\"after\" value=\"")
        .next()
        .expect("a cursor");
    let fields = [
        ("what", "common"),
        ("scan", "all"),
        ("after", after),
        ("scanned", "100"),
    ];
    assert_eq!(
        post(&page, "/find", &fields)
            .await
            .has("after scanning 200")
            .ids(),
        common[100..200]
    );
}
