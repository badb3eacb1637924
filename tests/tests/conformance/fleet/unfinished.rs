//! A drain reports the messages that it leaves for a later run.

use outbox::{Delivery, HandlerError, Router, State};
use outbox_tests::{Db, Recorder, each, on_every_database, relay};

use crate::support::drained;

on_every_database! {
    all: [a_message_that_waits_for_its_order_group_is_unfinished],
}

macro_rules! step {
    ($name:ident, $topic:literal, $handler:ident) => {
        #[outbox::message(topic = $topic, ordered(group = "parcels"))]
        struct $name {
            #[outbox(key)]
            parcel: i64,
        }

        #[outbox::handler]
        async fn $handler(
            it: $name,
            State(recorder): State<Recorder>,
            delivery: Delivery,
        ) -> Result<(), HandlerError> {
            recorder.run($topic.to_owned(), it.parcel, delivery).await
        }
    };
}

step!(Packed, "lab.parcel-packed", pack);
step!(Sent, "lab.parcel-sent", send);

static ROUTER: Router<Recorder> = outbox::router![pack, send];

async fn a_message_that_waits_for_its_order_group_is_unfinished(db: Db) {
    let recorder = Recorder::new(|_| async { Ok(()) });
    db.publish_all(&[Packed { parcel: 1 }]).await;
    db.publish_all(&[Sent { parcel: 1 }, Sent { parcel: 2 }])
        .await;
    each!(db, pool => db.outbox().pause(pool, "lab.parcel-packed", None).await).expect("pauses");
    let counts = drained(&relay!(db, ROUTER, recorder)).await;
    assert_eq!((counts.delivered, counts.unfinished), (1, 1));
}
