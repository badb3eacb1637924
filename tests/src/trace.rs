//! Captures the relay's `tracing` output about the messages of a test.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    future::Future,
    sync::{Arc, Mutex, MutexGuard, Once, PoisonError},
};

use tracing::{
    Event, Level, Metadata, Subscriber,
    field::{Field, Visit},
    span,
};
use tracing_subscriber::{
    Layer, Registry,
    layer::{Context, SubscriberExt as _},
    registry::LookupSpan,
};
use uuid::Uuid;

/// A span or event that carries a watched id, or an event inside such a span.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The span's name, or `event`.
    pub name: String,
    /// Its fields; an event's text is `message`.
    pub fields: BTreeMap<String, String>,
    /// For a span: whether it has ended.
    pub closed: bool,
}

/// Sets the global subscriber, once. Without it, a callsite that another thread reaches first is disabled even for a test with its own
/// subscriber: while only one subscriber exists, tracing asks the current thread's subscriber, and that thread has none.
pub fn install() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        // Without a propagator, each test's log would begin with the relay's warning about that.
        opentelemetry::global::set_text_map_propagator(
            opentelemetry_sdk::propagation::TraceContextPropagator::new(),
        );
        let subscriber = tracing_subscriber::registry().with(Recorder);
        tracing::subscriber::set_global_default(subscriber).expect("the only subscriber");
    });
}

/// Starts recording the spans and events about this message.
pub fn watch(id: Uuid) {
    install();
    watched().ids.insert(id.to_string());
}

/// The spans and events recorded about this message.
#[must_use]
pub fn records(id: Uuid) -> Vec<Record> {
    let watched = watched();
    let of = watched.records.get(&id.to_string());
    of.cloned().unwrap_or_default()
}

/// Runs a test on its own thread. Returns its result, and what its relays logged at `INFO` level and above.
///
/// # Panics
///
/// If the test panics.
pub async fn listened<T: Send + 'static, F: Future<Output = T>>(
    test: impl FnOnce() -> F + Send + 'static,
) -> (T, Vec<String>) {
    let said = Arc::new(Mutex::new(Vec::new()));
    let returned = alone(Listener(Arc::clone(&said)), test).await;
    let said = said.lock().unwrap_or_else(PoisonError::into_inner);
    (returned, said.clone())
}

/// Runs a test on its own thread. Returns its result, and every event and span that was emitted, with all their fields.
///
/// # Panics
///
/// If the test panics.
pub async fn overheard<T: Send + 'static, F: Future<Output = T>>(
    test: impl FnOnce() -> F + Send + 'static,
) -> (T, String) {
    let said = Arc::new(Mutex::new(String::new()));
    let returned = alone(Eavesdropper(Arc::clone(&said)), test).await;
    let said = said.lock().unwrap_or_else(PoisonError::into_inner);
    (returned, said.clone())
}

async fn alone<T: Send + 'static, F: Future<Output = T>>(
    layer: impl Layer<Registry> + Send + Sync + 'static,
    test: impl FnOnce() -> F + Send + 'static,
) -> T {
    install();
    let run = move || {
        let listener = tracing_subscriber::registry().with(layer);
        tracing::subscriber::with_default(listener, || {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("a runtime")
                .block_on(test())
        })
    };
    tokio::task::spawn_blocking(run).await.expect("the test")
}

struct Eavesdropper(Arc<Mutex<String>>);

impl Eavesdropper {
    fn note(&self, record: impl FnOnce(&mut Fields)) {
        let mut fields = Fields::default();
        record(&mut fields);
        let mut said = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        said.push_str(&format!("{:?}\n", fields.0));
    }
}

impl<S: Subscriber> Layer<S> for Eavesdropper {
    fn on_new_span(&self, attrs: &span::Attributes<'_>, _: &span::Id, _: Context<'_, S>) {
        self.note(|fields| attrs.record(fields));
    }

    fn on_record(&self, _: &span::Id, values: &span::Record<'_>, _: Context<'_, S>) {
        self.note(|fields| values.record(fields));
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        self.note(|fields| event.record(fields));
    }
}

struct Listener(Arc<Mutex<Vec<String>>>);

impl<S: Subscriber> Layer<S> for Listener {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let metadata = event.metadata();
        if metadata.target().starts_with("outbox") && *metadata.level() <= Level::INFO {
            let mut fields = Fields::default();
            event.record(&mut fields);
            let text = fields.0.remove("message").unwrap_or_default();
            let mut said = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            said.push(text);
        }
    }
}

#[derive(Debug)]
struct Watched {
    ids: BTreeSet<String>,
    records: BTreeMap<String, Vec<Record>>,
}

fn watched() -> MutexGuard<'static, Watched> {
    static WATCHED: Mutex<Watched> = Mutex::new(Watched {
        ids: BTreeSet::new(),
        records: BTreeMap::new(),
    });
    WATCHED.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Recorder;

/// A span's watched id and its index in the records. It is stored in the span's extensions.
struct Place {
    id: String,
    at: usize,
}

#[derive(Default)]
struct Fields(BTreeMap<String, String>);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.insert(field.name().to_owned(), format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name().to_owned(), value.to_owned());
    }
}

fn add(id: &str, name: &str, fields: Fields) -> usize {
    let mut watched = watched();
    let records = watched.records.entry(id.to_owned()).or_default();
    records.push(Record {
        name: name.to_owned(),
        fields: fields.0,
        closed: false,
    });
    records.len() - 1
}

fn is_watched(id: Option<&String>) -> bool {
    id.is_some_and(|id| watched().ids.contains(id))
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Recorder {
    fn enabled(&self, _: &Metadata<'_>, _: Context<'_, S>) -> bool {
        true
    }

    fn on_new_span(&self, attrs: &span::Attributes<'_>, span: &span::Id, context: Context<'_, S>) {
        let mut fields = Fields::default();
        attrs.record(&mut fields);
        let id = fields.0.get("id").cloned();
        if let (true, Some(id), Some(span)) = (is_watched(id.as_ref()), id, context.span(span)) {
            let at = add(&id, attrs.metadata().name(), fields);
            span.extensions_mut().insert(Place { id, at });
        }
    }

    fn on_record(&self, span: &span::Id, values: &span::Record<'_>, context: Context<'_, S>) {
        let Some(span) = context.span(span) else {
            return;
        };
        if let Some(Place { id, at }) = span.extensions().get() {
            let mut fields = Fields::default();
            values.record(&mut fields);
            let mut watched = watched();
            if let Some(record) = watched.records.get_mut(id).and_then(|all| all.get_mut(*at)) {
                record.fields.extend(fields.0);
            }
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let around = context.event_scope(event).and_then(|mut scope| {
            scope.find_map(|span| {
                span.extensions()
                    .get::<Place>()
                    .map(|place| place.id.clone())
            })
        });
        if let Some(id) = around {
            fields.0.insert("inside".to_owned(), id.clone());
            add(&id, "event", fields);
        } else if let Some(id) = fields.0.get("id").cloned()
            && is_watched(Some(&id))
        {
            add(&id, "event", fields);
        }
    }

    fn on_close(&self, span: span::Id, context: Context<'_, S>) {
        let Some(span) = context.span(&span) else {
            return;
        };
        if let Some(Place { id, at }) = span.extensions().get() {
            let mut watched = watched();
            if let Some(record) = watched.records.get_mut(id).and_then(|all| all.get_mut(*at)) {
                record.closed = true;
            }
        }
    }
}
