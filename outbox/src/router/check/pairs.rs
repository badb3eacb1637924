//! Checks a handler by itself, and against another handler of its topic.

use super::{ConstString, HandlerInfo, same};
use crate::row::{lane::Order, topic::MAX_TOPIC};

/// Panics if `second` can't be in one router with an earlier handler of its topic.
#[track_caller]
pub(super) const fn check(first: HandlerInfo, second: HandlerInfo) {
    if is_same_subscriber(&first, &second) {
        ConstString::new()
            .and("topic \"")
            .and(second.topic)
            .and("\" already has a handler\n  first:  ")
            .and_handler(first)
            .and("\n  second: ")
            .and_handler(second)
            .and_advice(first, second)
            .panic();
    }
    if let Some((one, other)) = two_types(&first, &second) {
        ConstString::new()
            .and("`")
            .and(one)
            .and("` and `")
            .and(other)
            .and("` have the same version of topic \"")
            .and(first.topic)
            .and("\", so ")
            .and_handler(first)
            .and(" and ")
            .and_handler(second)
            .and(" get each other's messages; give each type a topic of its own, or add `role = reader` to the narrower one")
            .panic();
    }
}

/// Panics if `own` lacks a version or the order that another handler of its topic has. A pair that `check` refuses gets no second error.
#[track_caller]
pub(super) const fn check_in_step(own: &HandlerInfo, other: &HandlerInfo) {
    if is_same_subscriber(own, other) || two_types(own, other).is_some() {
        return;
    }
    if own.lineage.version < other.lineage.version && own.declared_version.is_none() {
        ConstString::new()
            .and_handler(*own)
            .and(" can't read version ")
            .and_number(other.lineage.version as usize)
            .and(" of topic \"")
            .and(own.topic)
            .and("\", so its copies of those messages would wait forever\ntake `")
            .and(other.message_path())
            .and("`, as ")
            .and_handler(*other)
            .and(" does, or ")
            .and_confirmation(own)
            .panic();
    }
    let is_in_step = !matches!(own.order, Order::None) || matches!(other.order, Order::None);
    // `groups::check` reports this pair.
    let is_refused = own.is_typed() && !other.lineage.group.is_empty();
    if is_in_step || is_refused || own.lineage.declines_order {
        return;
    }
    let text = ConstString::new()
        .and("topic \"")
        .and(own.topic)
        .and("\" is ordered for ")
        .and_handler(*other)
        .and(", but not for ")
        .and_handler(*own);
    if !own.is_typed() {
        text.and("\ntake the type `")
            .and(other.message_path())
            .and("` there too")
            .panic();
    }
    text.and("\nadd `")
        .and_order(other.order, other.lineage.group)
        .and("` to `")
        .and(own.message_path())
        .and("`, or `ordered = false` if it needs no order")
        .panic()
}

/// Returns the paths of two different types that the handlers have for one version, unless one of them is a view.
const fn two_types(
    first: &HandlerInfo,
    second: &HandlerInfo,
) -> Option<(&'static str, &'static str)> {
    if !first.is_typed() || !second.is_typed() || first.lineage.is_view || second.lineage.is_view {
        return None;
    }
    // One type has one chain of earlier versions, so the newest common version decides.
    let ours = first.lineage.version;
    let theirs = second.lineage.version;
    let version = if ours < theirs { ours } else { theirs };
    match (first.lineage.at(version), second.lineage.at(version)) {
        (Some(one), Some(other))
            if !one.is_view
                && !other.is_view
                && !one.is_step
                && !other.is_step
                && !same(one.path, other.path) =>
        {
            Some((one.path, other.path))
        }
        _ => None,
    }
}

const fn is_same_subscriber(first: &HandlerInfo, second: &HandlerInfo) -> bool {
    match (first.subscriber, second.subscriber) {
        (None, None) => true,
        (Some(one), Some(other)) => same(one, other),
        _ => false,
    }
}

/// Panics if the argument `version` is not that of the handler's message.
#[track_caller]
pub(super) const fn check_version(handler: &HandlerInfo) {
    if let Some(declared) = handler.declared_version
        && declared != handler.lineage.version
    {
        ConstString::new()
            .and_handler(*handler)
            .and(" has `version = ")
            .and_number(declared as usize)
            .and("`, but takes version ")
            .and_number(handler.lineage.version as usize)
            .and(" of topic \"")
            .and(handler.topic)
            .and("\"; the message's type determines the version, so remove the argument")
            .panic();
    }
}

/// Panics if the handler lacks a subscriber name that its message requires, or if its subscriber name is too long.
#[track_caller]
pub(super) const fn check_subscriber(handler: HandlerInfo) {
    let Some(name) = handler.subscriber else {
        if handler.all_have_names {
            ConstString::new()
                .and_handler(handler)
                .and(" has no subscriber name, but its message is declared with `subscribers`\nname it: ")
                .and_naming(handler)
                .panic();
        }
        return;
    };
    if handler.topic.len() + 1 + name.len() > MAX_TOPIC {
        ConstString::new()
            .and_handler(handler)
            .and(" has a subscriber name that is too long: name and topic together may have at most 254 bytes")
            .panic();
    }
}

impl ConstString {
    const fn and_advice(self, first: HandlerInfo, second: HandlerInfo) -> Self {
        let versions = (first.lineage.version, second.lineage.version);
        if same(first.name, second.name)
            && same(first.at, second.at)
            && same(first.message_path(), second.message_path())
        {
            return self.and(
                "\nthe same handler is included twice: either list it or join its router, not both; if it takes an enum, give each variant a topic of its own",
            );
        }
        let known = !first.message_path().is_empty() && !second.message_path().is_empty();
        if known && versions.0 != versions.1 {
            return self
                .and("\nthey take versions ")
                .and_number(versions.0 as usize)
                .and(" and ")
                .and_number(versions.1 as usize)
                .and(
                    ": keep the handler of the newest version; `from` converts earlier versions for it",
                );
        }
        if known && !same(first.message_path(), second.message_path()) {
            return self
                .and("\nthey take different messages, `")
                .and(first.message_path())
                .and("` and `")
                .and(second.message_path())
                .and("`: give each a topic of its own");
        }
        if let Some(name) = first.subscriber {
            return self
                .and("\nboth are the subscriber \"")
                .and(name)
                .and("\": give each a name of its own");
        }
        let advice = self
            .and("\nto have both called, name only the new one: ")
            .and_naming(first);
        let advice = if first.is_forward() || second.is_forward() {
            advice.and(" or ").and_naming(second)
        } else {
            advice
        };
        advice.and(
            "\nleave a deployed one as it is, because with a new name it handles messages twice",
        )
    }

    /// Appends the syntax that sets the subscriber name of a handler or a forward. The placeholder is not a valid name, so that it does not
    /// compile if it is pasted.
    const fn and_naming(self, handler: HandlerInfo) -> Self {
        if handler.is_forward() {
            self.and("`")
                .and(handler.name)
                .and("(subscriber = \"NAME\")`")
        } else {
            self.and("`#[outbox::handler(subscriber = \"NAME\")]`")
        }
    }

    /// Appends the advice to state that a handler reads fewer versions on purpose.
    pub(super) const fn and_confirmation(self, handler: &HandlerInfo) -> Self {
        self.and("add `version = ")
            .and_number(handler.lineage.version as usize)
            .and("` to the arguments of `")
            .and(handler.name)
            .and("` if that is intended")
    }

    /// Appends the argument `ordered` that declares this order.
    pub(super) const fn and_order(self, order: Order, group: &str) -> Self {
        match (matches!(order, Order::Pass), group.is_empty()) {
            (false, true) => self.and("ordered"),
            (true, true) => self.and("ordered(pass)"),
            (false, false) => self.and("ordered(group = \"").and(group).and("\")"),
            (true, false) => self.and("ordered(pass, group = \"").and(group).and("\")"),
        }
    }

    pub(super) const fn and_handler(self, handler: HandlerInfo) -> Self {
        self.and("`").and(handler.name).and("` at ").and(handler.at)
    }
}
