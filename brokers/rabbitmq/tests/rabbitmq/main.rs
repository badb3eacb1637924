//! Tests that forward messages from a database to RabbitMQ queues.
//!
//! RabbitMQ takes a lot of CPU time to start, and each test runs in its own process. A single test therefore starts one server and
//! runs all scenarios against it. `OUTBOX_TEST_RABBITMQ` is the path of `rabbitmq-server`, and defaults to Debian's.

mod client;
mod destinations;
mod rabbitmq_sink;
mod rabbitmq_source;
mod server;
mod trouble;

use std::panic::AssertUnwindSafe;

use futures_util::{FutureExt as _, future::join_all};
use outbox_rabbitmq::RabbitMq;
use outbox_tests::recorder::{OtherTask, Task};

use self::server::Server;

static ROUTER: outbox::Router<RabbitMq> = outbox::router![Task => RabbitMq];

static BOTH: outbox::Router<RabbitMq> = outbox::router![Task => RabbitMq, OtherTask => RabbitMq];

fn to(server: &Server, queue: &'static str) -> RabbitMq {
    RabbitMq::new(server.address()).routing_key(move |_| queue.to_owned())
}

/// Runs scenarios concurrently, each with its own queues, and returns the names of those that panicked.
macro_rules! failures {
    ($server:expr; $($scenario:path),* $(,)?) => {{
        let scenarios = [$(
            AssertUnwindSafe($scenario($server))
                .catch_unwind()
                .map(|ended| ended.is_err().then_some(stringify!($scenario)))
                .boxed_local()
        ),*];
        join_all(scenarios).await.into_iter().flatten().collect::<Vec<_>>()
    }};
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn all_scenarios_pass_on_one_server() {
    let mut server = Server::new().await;
    let mut failed = failures!(
        &server;
        rabbitmq_sink::a_message_arrives_through_an_exchange_with_its_properties_and_headers,
        rabbitmq_sink::a_missing_destination_fails_the_startup_check,
        destinations::an_ordered_enum_needs_one_queue_or_an_exchange,
        rabbitmq_sink::unroutable_messages_wait_until_the_queue_exists,
        rabbitmq_sink::an_oversized_message_is_dead_lettered,
        rabbitmq_sink::headers_that_exceed_a_frame_are_dead_lettered_and_disturb_no_other_message,
        rabbitmq_sink::a_lost_confirmation_causes_a_duplicate_with_the_same_id,
        rabbitmq_sink::messages_wait_while_the_queue_is_full,
        rabbitmq_sink::a_missing_exchange_or_permission_costs_no_attempt,
        rabbitmq_sink::an_unavailable_topic_does_not_block_other_topics,
        rabbitmq_sink::a_routing_key_that_is_too_long_is_reported_and_costs_no_attempt,
        trouble::a_slow_server_gets_each_message_once,
        trouble::unusual_keys_are_delivered,
        trouble::the_server_decides_whether_a_message_is_too_large,
    );
    failed.extend(failures!(
        &server;
        rabbitmq_source::a_relay_starts_while_rabbitmq_is_down_and_receives_what_the_sink_sends,
        rabbitmq_source::a_full_backlog_keeps_its_place,
        rabbitmq_source::a_reader_waits_for_the_messages_that_a_stale_reader_holds,
        rabbitmq_source::every_record_of_another_client_is_accounted_for,
        rabbitmq_source::an_unreadable_message_is_reported_and_costs_no_other_message,
        rabbitmq_source::slow_draining_does_not_use_up_the_delivery_limit,
        rabbitmq_source::no_more_is_prefetched_than_the_backlog_holds,
        rabbitmq_source::foreign_messages_are_read,
        rabbitmq_source::a_source_refuses_unsafe_queues_and_wrong_settings,
    ));
    failed.extend(failures!(&server; trouble::ten_topics_on_a_frozen_server_leave_room_for_others));
    // A scenario that has failed may have left the server frozen, or in an alarm.
    server.signal("-CONT");
    failed.extend(failures!(&server; trouble::an_alarm_is_named_and_holds_up_only_its_topics));
    server.control("set_vm_memory_high_watermark 0.4").await;
    failed.extend(failures!(
        &mut server;
        rabbitmq_sink::no_message_is_lost_and_a_relay_can_start_after_the_server_is_killed,
    ));
    assert!(failed.is_empty(), "these scenarios failed: {failed:#?}");
}
