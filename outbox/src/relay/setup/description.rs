//! How a relay describes itself to operators: its host, its build, and its sources, handlers and destinations.

use std::{collections::BTreeSet, env, fs, sync::LazyLock};

use super::Setup;
use crate::{
    relay::{status::health::Operation, support::label},
    router::{Callee, Work},
    store::{Endpoint, EndpointRole},
};

/// The name of the machine or container.
pub(crate) static HOST: LazyLock<Option<String>> = LazyLock::new(|| {
    let name = env::var("HOSTNAME").or_else(|_| env::var("COMPUTERNAME"));
    let name = name.or_else(|_| fs::read_to_string("/proc/sys/kernel/hostname"));
    Some(label(&name.ok()?)).filter(|name| !name.is_empty())
});

static DEFAULT_BUILD: LazyLock<String> = LazyLock::new(|| {
    const LIBRARY: &str = concat!("outbox ", env!("CARGO_PKG_VERSION"));
    let program = env::current_exe().unwrap_or_default();
    match program.file_stem().filter(|name| *name != "outbox") {
        Some(name) => label(&format!("{} with {LIBRARY}", name.display())),
        None => LIBRARY.to_owned(),
    }
});

impl Setup {
    pub(crate) fn build(&self) -> &str {
        self.config.build_id.as_deref().unwrap_or(&DEFAULT_BUILD)
    }

    pub(crate) fn endpoints(&self) -> Vec<Endpoint> {
        let mut endpoints = BTreeSet::new();
        for served in &self.served {
            let name = served
                .target()
                .map_or(served.handler, |target| target.sink.1);
            endpoints.insert(Endpoint {
                topic: served.topic.to_owned(),
                role: match served.work {
                    Work::Many(Callee::Sink(_)) => EndpointRole::Destination,
                    _ => EndpointRole::Handler,
                },
                subscriber: served.route.queue.reported().name().map(str::to_owned),
                name: label(name),
                crate_name: served.crate_name.map(str::to_owned),
                error: None,
            });
        }
        for source in &*self.sources {
            let error = self.health_state.why(Operation::Receiving(source.name));
            let error = error.map(|error| self.error_texts.of(&error));
            endpoints.extend(source.converter.topics.keys().map(|topic| Endpoint {
                topic: (*topic).to_owned(),
                role: EndpointRole::Source,
                subscriber: None,
                name: source.name.to_owned(),
                crate_name: None,
                error: error.clone(),
            }));
        }
        endpoints.into_iter().collect()
    }
}
