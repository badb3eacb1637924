#![cfg_attr(not(doctest), doc = include_str!("docs/links.md"))]
#![doc = include_str!("../docs/README.md")]
#![allow(
    rustdoc::redundant_explicit_links,
    reason = "the pages name every link's target"
)]

// The pages are in `outbox/docs`, where they link to each other's files, so that a code host can show them. `docs/links.md` maps
// the same link names to modules. It is included first, and in Markdown the first definition of a link wins. Doctests leave it out,
// so that their line numbers are those of the page. rustdoc copies no images, so image links are empty there.

/// Declares a page, followed by links to the API reference. Its examples are tested when the features in `needs` are on. The examples
/// of a page marked `of_drivers` use crates that this one lacks or renames, or need schemas switched on, so
/// `tests/drivers`, `tests/adoption`, `tests/schemas` and `outbox-web` test them.
macro_rules! page {
    ($name:ident, $file:literal, of_drivers, api $api:literal) => {
        #[cfg_attr(not(doctest), doc = include_str!("docs/links.md"))]
        #[cfg_attr(not(doctest), doc = include_str!(concat!("../docs/", $file)))]
        #[doc = concat!("\n\n**In the reference:** ", $api)]
        pub mod $name {}
    };
    ($name:ident, $file:literal, needs [$($feature:literal),*], api $api:literal) => {
        #[cfg_attr(not(doctest), doc = include_str!("docs/links.md"))]
        #[cfg_attr(
            any(not(doctest), all($(feature = $feature),*)),
            doc = include_str!(concat!("../docs/", $file))
        )]
        #[doc = concat!("\n\n**In the reference:** ", $api)]
        pub mod $name {}
    };
}

page!(getting_started, "start/getting-started.md", needs ["sqlite"], api
    "[`message`](macro@crate::message), [`handler`](macro@crate::handler), [`router!`](crate::router!), \
     [`Relay`](crate::Relay)");
page!(existing_service, "start/existing-service.md", of_drivers, api "[`connect`](crate::connect()), [`Relay::spawn`](crate::Relay::spawn)");
page!(sharing, "publish/sharing.md", needs [], api "[`Event`](derive@crate::Event)");
page!(install, "start/install.md", needs [], api "the [crate root](crate)");
page!(axum, "start/axum.md", needs [], api
    "[`Relay::spawn`](crate::Relay::spawn), [`Relay::health`](crate::Relay::health), \
     [`Error::invalid`](crate::Error::invalid)");
page!(choosing, "start/choosing.md", needs [], api "[`Relay`](crate::Relay), [`Outbox`](crate::Outbox)");
page!(processes, "handle/processes.md", needs [], api
    "[`Delivery::begin`](crate::Delivery::begin), [`Publication`](crate::publish::Publication), [`Outbox::cancel`](crate::Outbox::cancel)");
page!(live_clients, "handle/live-clients.md", needs [], api "[`handler`](macro@crate::handler)");
page!(waiting, "handle/waiting.md", needs [], api "[`Delivery::begin`](crate::Delivery::begin)");
page!(commands, "reference/commands.md", needs [], api "[`Outbox`](crate::Outbox), whose methods do the same");
page!(compatibility, "reference/compatibility.md", needs [], api "[`migrate`](crate::migrate()), [`check`](crate::check())");
page!(combinations, "reference/combinations.md", needs [], api "[`Publication`](crate::publish::Publication)");
page!(design, "reference/design.md", needs [], api "[`Relay`](crate::Relay)");
page!(driver_wrapper, "reference/driver-wrapper.md", needs ["postgres"], api
    "[`Enlist`](crate::publish::Enlist), [`Driver`](crate::driver::Driver)");
page!(warnings, "reference/warnings.md", needs [], api "[`message`](macro@crate::message), [`router!`](crate::router!)");
page!(message_limits, "reference/message-limits.md", needs [], api "[`Publication`](crate::publish::Publication)");
page!(operating_limits, "reference/operating-limits.md", needs [], api "[`Outbox`](crate::Outbox)");
page!(relay_file, "reference/relay-file.md", needs [], api "[`RelayBuilder`](crate::relay::RelayBuilder)");
page!(schema_files, "reference/schema-files.md", needs [], api "[`message`](macro@crate::message)");
page!(sources, "reference/sources.md", needs [], api "[`source`](crate::source)");
page!(telemetry, "reference/telemetry.md", needs [], api "[`Relay`](crate::Relay)");
page!(glossary, "reference/glossary.md", needs [], api "the [crate root](crate)");
page!(upgrading, "upgrade/upgrading.md", needs [], api "[`migrate`](crate::migrate()), [`check`](crate::check())");
page!(old_formats, "upgrade/old-formats.md", needs [], api
    "[`migrate`](crate::migrate()), [`Outbox::script`](crate::Outbox::script)");
page!(brokers, "brokers/brokers.md", needs [], api
    "[`Sink`](crate::sink::Sink), [`Outgoing`](crate::sink::Outgoing), [`HandlerError`](crate::HandlerError)");
page!(receiving, "brokers/receiving.md", needs ["sqlite", "testing"], api
    "[`source`](crate::source), [`router!`](crate::router!), [`Relay::sources`](crate::Relay::sources)");
page!(ready_made_relay, "brokers/ready-made-relay.md", needs [], api
    "[`Forwards`](crate::sink::Forwards), [`Relay::forwarding`](crate::Relay::forwarding), for a program of your own");
page!(tls, "brokers/tls.md", needs [], api "[`sink`](crate::sink), [`source`](crate::source)");
page!(publishing, "publish/publishing.md", needs ["postgres", "garde"], api
    "[`message`](macro@crate::message), [`Publication`](crate::publish::Publication), [`Published`](crate::Published), \
     [`Event`](derive@crate::Event), [`Outbox`](crate::Outbox), [`Error`](crate::Error)");
page!(events, "publish/events.md", needs [], api "[`event`](macro@crate::event), [`Event`](derive@crate::Event)");
page!(replacing, "publish/replacing.md", needs ["postgres"], api
    "[`Publication::replace`](crate::publish::Publication::replace), [`Replacement`](crate::publish::Replacement)");
page!(tenants, "handle/tenants.md", needs [], api
    "[`message`](macro@crate::message), [`RelayBuilder::tenants`](crate::relay::RelayBuilder::tenants)");
page!(sealing, "publish/sealing.md", needs ["aes-gcm"], api
    "[`Seal`](crate::seal::Seal), [`OutboxBuilder::seal`](crate::OutboxBuilder::seal)");
page!(order, "publish/order.md", needs [], api
    "[`message`](macro@crate::message), [`Outbox::blocked_keys`](crate::Outbox::blocked_keys), \
     [`Outbox::pass_over`](crate::Outbox::pass_over), [`Outbox::unorder`](crate::Outbox::unorder), \
     [`Outbox::ungroup`](crate::Outbox::ungroup)");
page!(subscribers, "handle/subscribers.md", needs [], api
    "[`Delivery::message_id`](crate::Delivery::message_id), [`Outbox::subscribers`](crate::Outbox::subscribers), \
     [`Outbox::unsubscribe`](crate::Outbox::unsubscribe), [`Outbox::transfer`](crate::Outbox::transfer)");
page!(recurring, "publish/recurring.md", needs ["postgres", "schedule"], api
    "the macro `schedule!`, `Schedule`, `Tick` and `RelayBuilder::schedule`, with the feature `schedule`");
page!(handlers, "handle/handlers.md", needs ["postgres"], api
    "[`handler`](macro@crate::handler), [`router!`](crate::router!), [`Delivery`](crate::Delivery), \
     [`State`](crate::State), [`FromDelivery`](crate::handler::FromDelivery), [`HandlerError`](crate::HandlerError), \
     [`ResultExt`](crate::ResultExt), [`RelayBuilder::around`](crate::relay::RelayBuilder::around), \
     [`set_header_hook`](crate::publish::set_header_hook)");
page!(batches, "handle/batches.md", needs [], api
    "[`handler`](macro@crate::handler), [`Batch`](crate::handle::Batch), [`Item`](crate::handle::Item)");
page!(exactly_once, "handle/exactly-once.md", of_drivers, api
    "[`Delivery::begin`](crate::Delivery::begin), [`Delivery::settle_in`](crate::Delivery::settle_in), \
     [`Inbox`](crate::inbox::Inbox), [`Outbox::migrate_inbox`](crate::Outbox::migrate_inbox)");
page!(idempotent_endpoints, "handle/idempotent-endpoints.md", of_drivers, api
    "[`inbox`](crate::inbox), with the feature `axum-0_8`");
page!(drivers, "publish/drivers.md", of_drivers, api
    "[`connect`](crate::connect()), [`blocking`](crate::publish::blocking()), [`Enlist`](crate::publish::Enlist), \
     [`Driver`](crate::store::Driver), [`EnlistBlocking`](crate::publish::EnlistBlocking)");
page!(diesel, "publish/diesel.md", of_drivers, api
    "[`connect`](crate::connect()), [`blocking`](crate::publish::blocking()), [`Delivery::settle_in`](crate::Delivery::settle_in)");
page!(changing_a_message, "publish/changing-a-message.md", needs [], api
    "[`message`](macro@crate::message), [`DeadLetters::redrive_with`](crate::operator::DeadLetters::redrive_with)");
page!(renaming, "publish/renaming.md", needs ["sqlite", "testing"], api
    "[`message`](macro@crate::message), [`Event`](derive@crate::Event)");
page!(contracts, "publish/contracts.md", of_drivers, api
    "`schema::Service`, [`RelayBuilder::service_file`](crate::relay::RelayBuilder::service_file)");
page!(compile_errors, "start/compile-errors.md", needs ["postgres"], api
    "[`message`](macro@crate::message), [`handler`](macro@crate::handler), [`router!`](crate::router!), \
     [`FromRef`](derive@crate::FromRef), [`Event`](derive@crate::Event)");
page!(how_it_works, "start/how-it-works.md", needs [], api
    "[`Relay`](crate::Relay), [`MessageState`](crate::operator::MessageState)");
page!(running_relays, "operate/running-relays.md", needs ["postgres"], api
    "[`Relay`](crate::Relay), [`RelayBuilder`](crate::relay::RelayBuilder), [`RelayHandle`](crate::relay::RelayHandle), \
     [`Health`](crate::relay::Health)");
page!(services, "operate/services.md", needs ["postgres"], api
    "[`Relay::builder`](crate::Relay::builder), [`RelayBuilder::shares_with`](crate::relay::RelayBuilder::shares_with), \
     [`Outbox::services`](crate::Outbox::services), [`Outbox::transfer`](crate::Outbox::transfer)");
page!(many_outboxes, "operate/many-outboxes.md", needs ["postgres"], api
    "[`Outboxes`](crate::relay::Outboxes), [`RelayBuilder::outboxes`](crate::relay::RelayBuilder::outboxes), [`Origin`](crate::handle::Origin)");
page!(managed_databases, "operate/managed-databases.md", needs [], api
    "[`with_credentials`](crate::with_credentials), [`Relay::is_ready`](crate::Relay::is_ready)");
page!(failover, "operate/failover.md", needs [], api "[`connect`](crate::connect()), [`Relay::health`](crate::Relay::health)");
page!(capacity, "operate/capacity.md", needs [], api "[`RelayBuilder`](crate::relay::RelayBuilder)");
page!(settings, "reference/settings.md", needs ["postgres"], api
    "[`RelayBuilder`](crate::relay::RelayBuilder), [`OutboxBuilder`](crate::OutboxBuilder), \
     [`Retention`](crate::operator::retention::Retention), [`handler`](macro@crate::handler)");
page!(operations, "operate/operations.md", needs ["postgres"], api
    "[`Outbox::stats`](crate::Outbox::stats), [`DeadLetters`](crate::operator::DeadLetters), \
     [`Outbox::pause`](crate::Outbox::pause), [`Outbox::cancel`](crate::Outbox::cancel), \
     [`Outbox::purge`](crate::Outbox::purge), [`Bulk`](crate::operator::Bulk), [`Outbox::story`](crate::Outbox::story), \
     [`Outbox::journal`](crate::Outbox::journal)");
page!(after_a_restore, "operate/after-a-restore.md", needs [], api
    "[`OutboxBuilder::environment`](crate::OutboxBuilder::environment), [`Outbox::adopt`](crate::Outbox::adopt), \
     [`Outbox::pause_all`](crate::Outbox::pause_all)");
page!(rehearsal, "operate/rehearsal.md", needs ["postgres"], api
    "[`Router::rehearse`](crate::Router::rehearse), [`Rehearsal`](crate::relay::Rehearsal), \
     [`RehearsalReport`](crate::relay::RehearsalReport)");
page!(personal_data, "operate/personal-data.md", needs ["postgres"], api
    "[`Outbox::erase`](crate::Outbox::erase), [`RelayBuilder::error_text`](crate::relay::RelayBuilder::error_text), \
     [`Retention`](crate::operator::retention::Retention)");
page!(traffic, "operate/traffic.md", needs [], api
    "[`Outbox::traffic`](crate::Outbox::traffic), [`Stats::activity_of`](crate::operator::Stats::activity_of), \
     [`RelayBuilder::build_id`](crate::relay::RelayBuilder::build_id), [`RelayBuilder::traffic_history`](crate::relay::RelayBuilder::traffic_history)");
page!(web, "operate/web.md", of_drivers, api
    "[`Outbox::story`](crate::Outbox::story), [`Outbox::journal`](crate::Outbox::journal); the rest is in the crate \
     `outbox-web`");
page!(web_proxy, "operate/web-proxy.md", needs [], api "[`Outbox::journal`](crate::Outbox::journal)");
page!(web_actions, "operate/web-actions.md", needs [], api
    "[`Messages`](crate::operator::Messages), [`DeadLetters`](crate::operator::DeadLetters)");
page!(cli, "operate/cli.md", needs [], api "[`Outbox`](crate::Outbox), whose methods do the same");
page!(privileges, "operate/privileges.md", needs [], api
    "[`Outbox::grant_script`](crate::Outbox::grant_script), [`Outbox::doctor`](crate::Outbox::doctor)");
page!(observability, "operate/observability.md", needs ["opentelemetry", "postgres"], api
    "[`Outbox::stats`](crate::Outbox::stats), [`Relay::health`](crate::Relay::health), \
     [`RelayBuilder::on_dead_letter`](crate::relay::RelayBuilder::on_dead_letter)");
page!(troubleshooting, "operate/troubleshooting.md", needs [], api
    "[`Outbox::stats`](crate::Outbox::stats), [`Error`](crate::Error)");
page!(databases, "reference/databases.md", needs ["postgres", "sqlite"], api
    "[`DatabasePool`](crate::DatabasePool), [`OutboxBuilder`](crate::OutboxBuilder)");
page!(tables, "reference/tables.md", needs [], api "[`migrate`](crate::migrate()), [`Outbox::stats`](crate::Outbox::stats)");
page!(plain_sql, "publish/plain-sql.md", needs [], api "[`Outbox::plain_sql`](crate::Outbox::plain_sql)");
page!(typescript, "languages/typescript.md", needs [], api "[`Publication`](crate::publish::Publication), [`Inbox`](crate::inbox::Inbox)");
page!(python, "languages/python.md", needs [], api "[`Publication`](crate::publish::Publication), [`Inbox`](crate::inbox::Inbox)");
page!(orms, "languages/orms.md", needs [], api "[`Publication`](crate::publish::Publication), [`Inbox`](crate::inbox::Inbox)");
page!(models, "languages/models.md", needs [], api "[`Publication`](crate::publish::Publication)");
page!(deploy_check, "languages/deploy-check.md", needs [], api "[`Publication`](crate::publish::Publication)");
page!(generated_code, "languages/generated-code.md", needs [], api "[`Publication`](crate::publish::Publication), [`Inbox`](crate::inbox::Inbox)");
page!(change_data_capture, "brokers/change-data-capture.md", needs ["postgres"], api
    "[`OutboxBuilder::captured`](crate::OutboxBuilder::captured), [`Outbox::purge`](crate::Outbox::purge)");

#[cfg_attr(not(doctest), doc = include_str!("docs/tests.md"))]
#[cfg_attr(not(doctest), doc = include_str!("docs/links.md"))]
#[doc = include_str!("../docs/start/delivery-guarantees.md")]
pub mod delivery_guarantees {}

#[cfg_attr(not(doctest), doc = include_str!("docs/links.md"))]
#[cfg_attr(any(not(doctest), feature = "postgres"), doc = include_str!("../docs/operate/migrations.md"))]
pub mod migrations {}

// These two pages also document the modules of the same name, and their examples are tested there.
#[cfg_attr(not(doctest), doc = include_str!("docs/links.md"))]
#[cfg_attr(not(doctest), doc = include_str!("../docs/publish/schema.md"))]
pub mod schema {}

#[cfg_attr(not(doctest), doc = include_str!("docs/links.md"))]
#[cfg_attr(not(doctest), doc = include_str!("../docs/start/testing.md"))]
pub mod testing {}
