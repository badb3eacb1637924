//! The arguments that the editor offers. Their names come from the parsers, and their tooltips from the tables of the API docs.

use crate::{event, event_enum, handler, message, router};

const MESSAGE: &str = include_str!("../../docs/message.md");
const EVENT_ENUM: &str = include_str!("../../docs/event_enum.md");
const HANDLER: &str = include_str!("../../docs/handler.md");
const ROUTER: &str = include_str!("../../docs/router.md");

/// A place where the user chooses among our words.
#[derive(Clone, Copy, Debug)]
pub(super) enum Place {
    Message,
    Field,
    Ordered,
    /// `ordered(..)` on an event enum, whose group has a default.
    OrderedEnum,
    Announces,
    Role,
    EventEnum,
    Variant,
    Event,
    Payload,
    StateField,
    Handler,
    Section,
    Forward,
    Source,
}

impl Place {
    pub(super) fn names(self) -> Vec<&'static str> {
        let mut names = match self {
            Self::Message => message::ARGUMENTS.to_vec(),
            Self::Field => message::FIELD_ARGUMENTS.to_vec(),
            Self::Ordered | Self::OrderedEnum => vec!["pass", "group"],
            Self::Announces => message::ANNOUNCES_OPTIONS.to_vec(),
            Self::Role => vec!["reader", "publisher"],
            Self::EventEnum => event_enum::enum_arguments(),
            Self::Variant => event_enum::variant_arguments(),
            Self::Event => event::ARGUMENTS.to_vec(),
            Self::Payload => message::payload::PAYLOAD_ARGUMENTS.to_vec(),
            Self::StateField => vec!["skip"],
            Self::Handler => handler::ARGUMENTS.to_vec(),
            Self::Section => vec!["requires", "receives"],
            Self::Forward => router::forward_arguments(),
            Self::Source => router::SOURCE_ARGUMENTS.to_vec(),
        };
        // No item can be named `crate`, and only our own macros write the arguments that begin with underscores.
        names.retain(|name| *name != "crate" && !name.starts_with('_'));
        names
    }

    /// The forms, meaning and default of an argument, from the first section that has a row for it.
    pub(super) fn tooltip(self, name: &str) -> String {
        let mut tooltips = self.sections().into_iter().map(|section| {
            let rows = section.lines().filter_map(|row| describe(row, name));
            Vec::from_iter(rows).join("\n\n")
        });
        tooltips.find(|text| !text.is_empty()).unwrap_or_default()
    }

    fn sections(self) -> Vec<&'static str> {
        let arguments = |page| section(page, "# Arguments");
        match self {
            Self::Message | Self::Ordered | Self::Role => vec![arguments(MESSAGE)],
            Self::Field => vec![section(MESSAGE, "# Keys and tenants")],
            Self::Announces => vec![section(MESSAGE, "# Announced changes")],
            Self::EventEnum | Self::OrderedEnum | Self::Variant => {
                vec![arguments(EVENT_ENUM), arguments(MESSAGE)]
            }
            Self::Event => vec![include_str!("../../docs/event.md")],
            Self::Payload => vec![include_str!("../../docs/payload.md")],
            Self::StateField => vec![include_str!("../../docs/from_ref.md")],
            Self::Handler => vec![arguments(HANDLER)],
            Self::Section | Self::Forward | Self::Source => {
                vec![arguments(ROUTER), arguments(HANDLER)]
            }
        }
    }
}

fn section(page: &'static str, heading: &str) -> &'static str {
    let (_, rest) = page.split_once(heading).unwrap_or_default();
    rest.split_once("\n# ").map_or(rest, |(section, _)| section)
}

/// Turns a row of a table into a paragraph, if its first cell has the name.
fn describe(row: &str, name: &str) -> Option<String> {
    let mut cells = row.strip_prefix('|')?.split('|').map(str::trim);
    let forms = cells.next()?;
    let purpose = cells.next()?;
    let default = cells.next()?;
    let outside_quotes = forms.split('"').step_by(2);
    outside_quotes
        .flat_map(|text| text.split(|c: char| !c.is_alphanumeric() && c != '_'))
        .find(|word| *word == name)?;
    // A link to another section leads nowhere in a tooltip.
    let purpose = purpose.split("; see [").next()?.trim_end_matches('.');
    Some(match default {
        "" => format!("{forms}: {purpose}."),
        _ if default.starts_with("Required") => format!("{forms}: {purpose}. {default}."),
        _ => format!("{forms}: {purpose}. Default: {default}."),
    })
}

#[cfg(test)]
mod tests {
    use super::Place::*;

    #[test]
    fn every_argument_has_a_row_in_the_api_docs() {
        let of_messages = [Message, Field, Ordered, Announces, Role, Payload];
        let of_events = [EventEnum, OrderedEnum, Variant, Event];
        let of_routers = [StateField, Handler, Section, Forward, Source];
        for place in [&of_messages[..], &of_events, &of_routers].concat() {
            for name in place.names() {
                assert_ne!(place.tooltip(name), "", "`{name}` of {place:?}");
            }
        }
    }

    #[test]
    fn the_tooltip_of_a_macro_names_all_its_arguments() {
        for (function, place) in [
            ("fn message(", Message),
            ("fn event(", EventEnum),
            ("fn derive_event(", Event),
            ("fn payload(", Payload),
            ("fn handler(", Handler),
        ] {
            let mut items = include_str!("../lib.rs").split("\n\n");
            let item = items.find(|item| item.contains(function)).expect("a macro");
            let (_, list) = item.split_once("Arguments:").expect("a list");
            let listed = Vec::from_iter(list.split('`').skip(1).step_by(2));
            assert_eq!(listed, [place.names(), vec!["crate"]].concat());
        }
    }
}
