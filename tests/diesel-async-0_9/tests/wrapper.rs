//! The manual's wrapper for diesel-async 0.9, on a real Postgres.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use diesel_async::{AsyncConnection as _, AsyncPgConnection, SimpleAsyncConnection as _};
use outbox::{Outbox, Relay, Router, State};
use outbox_diesel_async_0_9::{Tx, checked};

type Failure = Box<dyn std::error::Error + Send + Sync>;
type Seen = Arc<Mutex<Vec<String>>>;

#[outbox::message(topic = "notes.written")]
struct Note(String);

#[outbox::handler]
async fn read(note: Note, seen: State<Seen>) {
    seen.lock().expect("not poisoned").push(note.0);
}

static ROUTER: Router<Seen> = outbox::router![read];

#[tokio::test]
async fn only_the_message_of_a_committed_transaction_is_delivered() -> Result<(), Failure> {
    let url = std::env::var("OUTBOX_TEST_POSTGRES")?;
    let (database, outbox) = (
        outbox::connect(&url)?,
        Outbox::builder().table("diesel_outbox").build()?,
    );
    outbox.migrate(&database).await?;
    let mut conn = AsyncPgConnection::establish(&url).await?;

    let outside = outbox
        .publish(&Note("outside".to_owned()), &mut Tx(&mut conn))
        .await;
    assert!(outside.expect_err("is refused").is_not_in_transaction());
    for (text, commits) in [("rolled back", false), ("it's \"$1\" 🐚", true)] {
        let result = checked(&mut conn)?.transaction(async |conn| {
            let note = Note(text.to_owned());
            for is_duplicate in [false, true] {
                let published = note
                    .publication()
                    .dedup_key("one", Duration::ZERO)
                    .to(&outbox)
                    .publish(&mut Tx(conn))
                    .await?;
                assert_eq!(published.is_duplicate(), is_duplicate);
            }
            if commits {
                Ok(())
            } else {
                Err(Failure::from("rolls back"))
            }
        });
        assert_eq!(result.await.is_ok(), commits);
    }

    let seen = Seen::default();
    Relay::builder("shop", &database, &ROUTER)
        .outbox(&outbox)
        .state(seen.clone())
        .build()
        .await?
        .drain()
        .await?;
    assert_eq!(*seen.lock().expect("not poisoned"), ["it's \"$1\" 🐚"]);
    Ok(())
}

#[tokio::test]
async fn a_connection_is_refused_after_a_cancelled_transaction() -> Result<(), Failure> {
    for is_in_commit in [true, false] {
        let mut conn =
            AsyncPgConnection::establish(&std::env::var("OUTBOX_TEST_POSTGRES")?).await?;
        let (reached, cancel) = tokio::sync::oneshot::channel();
        let transaction = checked(&mut conn)?.transaction(async |conn| {
            // A cursor with HOLD runs its query during the commit.
            conn.batch_execute("DECLARE slow CURSOR WITH HOLD FOR SELECT pg_sleep(1)")
                .await?;
            reached.send(()).expect("the test waits");
            if !is_in_commit {
                std::future::pending::<()>().await;
            }
            Ok::<_, Failure>(())
        });
        tokio::select! {
            biased;
            _ = cancel => {}
            ended = transaction => panic!("{ended:?}"),
        }
        assert!(checked(&mut conn).is_err());
    }
    Ok(())
}

#[test]
fn the_manual_shows_this_wrapper() {
    assert!(
        include_str!("../../../outbox/docs/reference/driver-wrapper.md")
            .contains(include_str!("../src/lib.rs"))
    );
}
