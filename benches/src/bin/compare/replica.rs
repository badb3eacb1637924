//! One process of a service, which publishes messages and delivers them.
//!
//! Each line of its input is the number of an order to place. It prints an empty line once it is ready, and then the number of each order
//! that it handles.

use std::sync::atomic::Ordering;

use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};

use crate::{
    Result, by_hand,
    cases::{Case, Side},
    database::{Kind, Session, each},
    messages::{Order, PRINTS},
    worker::{self, Wake, Worker},
};

pub(crate) const ORDERS: &str = "CREATE TABLE orders (id BIGINT PRIMARY KEY, item TEXT NOT NULL)";

pub(crate) async fn run(arguments: &[&str]) -> Result {
    let [case, side, url] = arguments else {
        return Err("usage: compare replica CASE SIDE URL".into());
    };
    let case = Case::named(case)?;
    let side = case.side(side)?;
    PRINTS.store(true, Ordering::Relaxed);
    let _running = match side {
        Side::Business => None,
        _ => Some(Worker::connect(side, url, case.wake()).await?.spawn()),
    };
    let mut session = Session::connect(url).await?;
    let insert = session.pick(
        "INSERT INTO orders VALUES ($1, 'teapot')",
        "INSERT INTO orders VALUES (?, 'teapot')",
        "INSERT INTO orders VALUES (?, 'teapot')",
    );
    println!();

    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let order = Order::new(line.parse()?, case.payload);
        let mut tx = session.begin().await?;
        each!(&mut tx, tx => sqlx::query(insert).bind(order.order_id.cast_signed()).execute(&mut **tx).await.map(drop))?;
        worker::publish(case, side, &mut tx, vec![order]).await?;
        tx.commit().await?;
        if case.wake() == Wake::Commit && Kind::of(url) != Kind::Postgres {
            by_hand::COMMITTED.notify_one();
        }
    }
    Ok(())
}
