//! The source follows its database after either that or the stream has lost its newest writes.

use std::{path::Path, process::Command};

use async_nats::jetstream::{
    Context,
    stream::{Config, RetentionPolicy},
};
use outbox_nats::NatsSource;
use outbox_tests::{eventually, sources::restore::Pair, wait::LONG};

use crate::{Server, tasks};

async fn acknowledged(context: &Context, sequence: u32) {
    let floor = async || {
        let stream = context.get_stream("TASKS").await.ok()?;
        let consumer = stream.consumer_info("billing").await.ok()?;
        Some(consumer.ack_floor.stream_sequence)
    };
    eventually(LONG, floor, |floor| *floor == Some(sequence.into())).await;
}

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-R").args([from, to]).status();
    assert!(copied.expect("runs").success());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_restored_database_gets_exactly_the_messages_that_it_lacks() {
    let (_server, sink, context) = Server::with_stream().await;
    let source = NatsSource::new("tasks", context.client(), "TASKS", "billing");
    let mut pair = Pair::new(sink, source).await;
    pair.follows_restores(async |count| acknowledged(&context, count).await)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_backup_from_before_the_first_message_gets_the_messages_that_it_lacks() {
    let (_server, sink, context) = Server::with_stream().await;
    let source = NatsSource::new("tasks", context.client(), "TASKS", "billing");
    let mut pair = Pair::new(sink, source).await;
    pair.follows_restores_of_its_start(async |count| acknowledged(&context, count).await)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_source_that_began_after_a_deleted_message_restarts_without_a_gap_or_a_repeat() {
    let (_server, sink, context) = Server::with_stream().await;
    let stream = context.get_stream("TASKS").await.expect("exists");
    let source = NatsSource::new("tasks", context.client(), "TASKS", "billing");
    let mut pair = Pair::new(sink, source).await;
    pair.start().await;
    pair.pass(1..=3).await;
    // The first round leaves a hole in the stream, and the second one empties it.
    for last in [3, 4] {
        acknowledged(&context, last).await;
        pair.stop().await;
        if last == 3 {
            stream.delete_message(3).await.expect("deletes");
        } else {
            stream.purge().await.expect("purges");
        }
        let clear = "UPDATE outbox_sources SET position = NULL";
        pair.to.execute(clear).await;
        pair.forget_ids().await;
        pair.start().await;
        pair.reads().await;
        pair.stop().await;
        pair.send(last + 1..=last + 1).await;
        pair.start().await;
        pair.handles(last + 1..=last + 1).await;
    }
    assert_eq!(pair.to.scalar("SELECT gaps FROM outbox_sources").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_stream_that_loses_its_newest_message_repeats_no_older_one() {
    let (mut server, sink, context) = Server::with_stream().await;
    let source = NatsSource::new("tasks", context.client(), "TASKS", "billing");
    let mut pair = Pair::new(sink, source).await;
    let stream = server.folder.path().join("jetstream/LAB/streams/TASKS");
    let (messages, earlier) = (stream.join("msgs"), server.folder.path().join("earlier"));
    pair.send(1..=5).await;
    server.process.kill();
    copy(&messages, &earlier);
    server.restart();
    pair.start().await;
    pair.handles(1..=5).await;
    pair.pass(6..=6).await;
    acknowledged(&context, 6).await;
    pair.stop().await;
    // The server writes a consumer's state some time after an acknowledgement. After its header, the file has the two sequence numbers
    // of the acknowledged message.
    let state = async || std::fs::read(stream.join("obs/billing/o.dat")).unwrap_or_default();
    eventually(LONG, state, |state| state.get(3) == Some(&6)).await;

    server.process.kill();
    std::fs::remove_dir_all(&messages).expect("removes");
    copy(&earlier, &messages);
    server.restart();
    pair.forget_ids().await;
    // The first of these gets the sequence number of the lost message.
    pair.send(7..=8).await;
    pair.start().await;
    pair.handles(7..=8).await;
    assert_eq!(pair.to.scalar("SELECT gaps FROM outbox_sources").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_restored_receiver_of_a_filtered_work_queue_reports_the_lost_messages() {
    let (_server, sink, context) = Server::with_stream().await;
    context.delete_stream("TASKS").await.expect("deletes");
    let config = Config {
        retention: RetentionPolicy::WorkQueue,
        ..tasks()
    };
    context.create_stream(config).await.expect("creates");
    let source = NatsSource::new("tasks", context.client(), "TASKS", "billing");
    let mut pair = Pair::new(sink, source.filter("lab.account")).await;
    let gaps = "SELECT gaps FROM outbox_sources";
    // Neither a restart nor a message of another subject is a gap.
    for number in 1..=2 {
        pair.start().await;
        pair.pass(number..=number).await;
        let other = context.publish("lab.other", "{}".into()).await;
        other.expect("sends").await.expect("stores");
        pair.stop().await;
    }
    pair.back_up().await;
    pair.start().await;
    pair.pass(3..=4).await;
    acknowledged(&context, 6).await;
    pair.stop().await;
    assert_eq!(pair.to.scalar(gaps).await, 0);

    pair.restore().await;
    let restore = "UPDATE outbox_sources SET caught_up_at = (SELECT caught_up_at FROM backup)";
    pair.to.execute(restore).await;
    pair.start().await;
    pair.pass(5..=5).await;
    pair.stop().await;
    assert_eq!(pair.to.scalar(gaps).await, 1);
}
