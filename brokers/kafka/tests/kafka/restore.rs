//! The source follows its database, and not its group.
//!
//! Tansu drops the metadata of commits, so these tests use the mock cluster. Unlike Kafka, the mock never counts a group as empty again, so
//! a test copies the commits to a new group instead. `apache.rs` has the whole scenario with one group.

use outbox::source::{Location, Options};
use outbox_tests::{eventually, sources::restore::Pair, wait::LONG};
use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
};

use crate::{kafka_source::mocked, topic::Topic};

/// Waits until the offsets that the group has committed for two partitions add up to this number.
pub(crate) async fn committed(topic: &Topic, records: u32) {
    let consumer: BaseConsumer = topic.config.create().expect("a consumer");
    let sum = async || {
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition_range(&topic.name, 0, 1);
        let commits = consumer.committed_offsets(partitions, LONG).ok()?;
        let offsets = commits
            .to_topic_map()
            .into_values()
            .map(|offset| match offset {
                Offset::Offset(offset) => offset,
                _ => 0,
            });
        Some(offsets.sum::<i64>())
    };
    eventually(LONG, sum, |sum| *sum == Some(records.into())).await;
}

async fn send_to(topic: &Topic, partition: i32, number: u32) {
    let body = format!(r#"{{"account":"b","number":{number}}}"#);
    topic
        .send(topic.record().partition(partition).payload(body.as_bytes()))
        .await;
}

fn options() -> Options {
    Options::new("kafka")
        .topic("lab.account")
        .id_from(Location::Position)
}

/// Continues with a group that has the same commits, and has never had a member.
fn empty_group(topic: &mut Topic, pair: &mut Pair, name: &str) {
    let old: BaseConsumer = topic.config.create().expect("a consumer");
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_range(&topic.name, 0, 1);
    let commits = old.committed_offsets(partitions, LONG).expect("commits");
    let new: BaseConsumer = topic
        .config
        .set("group.id", name)
        .create()
        .expect("a consumer");
    new.commit(&commits, CommitMode::Sync).expect("commits");
    pair.switch_to(topic.source(options()));
}

/// Stores one record of the first partition before a backup, and three more of both partitions after it.
async fn past_a_backup(topic: &Topic) -> Pair {
    let mut pair = Pair::new(topic.sink(), topic.source(options())).await;
    pair.start().await;
    send_to(topic, 0, 1).await;
    pair.handles(1..=1).await;
    pair.back_up().await;
    for (partition, number) in [(0, 2), (1, 2), (1, 2)] {
        send_to(topic, partition, number).await;
        pair.handles(2..=2).await;
    }
    committed(topic, 4).await;
    pair
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_database_gets_exactly_the_records_that_it_lacks_once_the_group_is_empty() {
    let (_brokers, mut topic) = mocked(2);
    let mut pair = past_a_backup(&topic).await;
    pair.restore().await;
    pair.start().await;
    pair.fails("stop the group's other members").await;
    pair.stop().await;

    empty_group(&mut topic, &mut pair, "restored");
    pair.start().await;
    for _ in 0..3 {
        pair.handles(2..=2).await;
    }
    send_to(&topic, 0, 3).await;
    pair.handles(3..=3).await;
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_from_before_the_first_record_gets_the_records_that_it_lacks() {
    let (_brokers, mut topic) = mocked(2);
    let mut pair = Pair::new(topic.sink(), topic.source(options())).await;
    // In the second round, the source takes over a group that has commits.
    for number in [1, 2] {
        pair.start().await;
        pair.start().await;
        pair.reads().await;
        pair.back_up().await;
        for partition in [0, 1] {
            send_to(&topic, partition, number).await;
            pair.handles(number..=number).await;
        }
        committed(&topic, 2 * number).await;
        pair.stop().await;
        pair.restore().await;
        empty_group(&mut topic, &mut pair, &format!("restored-{number}"));
        pair.start().await;
        for _ in 0..2 {
            pair.handles(number..=number).await;
        }
        committed(&topic, 2 * number).await;
        pair.stop().await;
        let clear = "UPDATE outbox_sources SET position = NULL";
        pair.to.execute(clear).await;
        empty_group(&mut topic, &mut pair, &format!("cleared-{number}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_whose_position_is_cleared_trusts_its_group() {
    let (_brokers, mut topic) = mocked(2);
    let mut pair = past_a_backup(&topic).await;
    pair.stop().await;
    pair.restore().await;
    let skip = "UPDATE outbox_sources SET position = NULL WHERE name = 'kafka'";
    pair.to.execute(skip).await;
    // At the second start, the second partition still has a commit of the old history, with a higher count than the database's.
    for (partition, number) in [(0, 5), (1, 6)] {
        empty_group(&mut topic, &mut pair, &format!("group-{number}"));
        pair.start().await;
        send_to(&topic, partition, number).await;
        pair.handles(number..=number).await;
        committed(&topic, number).await;
        pair.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_does_not_continue_after_records_that_another_member_has_lost() {
    let (_brokers, topic) = mocked(2);
    let mut pair = Pair::new(topic.sink(), topic.source(options())).await;
    pair.start().await;
    pair.start().await;
    for partition in [0, 1] {
        send_to(&topic, partition, 1).await;
        pair.handles(1..=1).await;
    }
    committed(&topic, 2).await;
    pair.back_up().await;
    // Only one of the two members stores this record.
    send_to(&topic, 0, 2).await;
    pair.handles(2..=2).await;
    committed(&topic, 3).await;
    pair.restore().await;
    pair.fails("the database lacks records").await;
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_without_offsets_continues_from_the_database() {
    let (_brokers, mut topic) = mocked(2);
    let mut pair = past_a_backup(&topic).await;
    pair.stop().await;
    pair.forget_ids().await;
    topic.config.set("group.id", "expired");
    pair.switch_to(topic.source(options()));
    for partition in [0, 1] {
        send_to(&topic, partition, 3).await;
    }
    pair.start().await;
    for _ in 0..2 {
        pair.handles(3..=3).await;
    }
    assert_eq!(pair.to.scalar("SELECT gaps FROM outbox_sources").await, 0);
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_topic_is_read_from_its_start_and_reported() {
    let (_brokers, topic) = mocked(2);
    let mut pair = past_a_backup(&topic).await;
    pair.stop().await;
    pair.forget_ids().await;
    let (_brokers, recreated) = mocked(2);
    pair.switch_to(recreated.source(options()));
    send_to(&recreated, 0, 7).await;
    pair.start().await;
    pair.handles(7..=7).await;
    let gaps = || pair.to.scalar("SELECT gaps FROM outbox_sources");
    eventually(LONG, gaps, |gaps| *gaps == 2).await;
    pair.stop().await;
}
