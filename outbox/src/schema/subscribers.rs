//! Finds the handlers whose subscriber name has changed between two builds of a service.

use outbox_contracts::service::{Entry, Service};

/// Returns a warning for each handler or forward that now has another subscriber name.
pub(super) fn renames(saved: &Service, present: &Service) -> Vec<String> {
    let mut warnings = Vec::new();
    for (topic, old) in entries(saved) {
        let of_topic = || {
            entries(present)
                .filter(move |(other, _)| *other == topic)
                .map(|(_, entry)| entry)
        };
        if of_topic().any(|new| new.subscriber == old.subscriber) {
            continue;
        }
        let is_new = |new: &&Entry| {
            entries(saved).all(|(other, old)| other != topic || old.subscriber != new.subscriber)
        };
        // The function may have been renamed too.
        let successor = of_topic()
            .find(|new| new.name == old.name)
            .or_else(|| of_topic().find(is_new));
        warnings.extend(successor.map(|new| warning(topic, old, new)));
    }
    warnings
}

fn entries(service: &Service) -> impl Iterator<Item = (&str, &Entry)> {
    service.reads.iter().flat_map(|reader| {
        let entries = reader.handlers.iter().chain(&reader.forwards);
        entries.map(|entry| (&*reader.topic, entry))
    })
}

fn warning(topic: &str, old: &Entry, new: &Entry) -> String {
    let [from, to] = [old, new].map(|entry| entry.subscriber.as_deref().unwrap_or_default());
    let (was, undo) = match from {
        "" => ("had no subscriber name".to_owned(), "leave it unnamed"),
        _ => (format!("was the subscriber `{from}`"), "keep that name"),
    };
    format!(
        "`{}` {was} for `{topic}`. If that build is deployed, both builds will handle each message, during the deploy and after a \
         rollback, so {undo}. To change it all the same, stop the old relays, start the new ones, and run \
         `{} unsubscribe {topic}@{from} --to={to}`",
        old.name,
        crate::Outbox::default().settings().table.command()
    )
}
