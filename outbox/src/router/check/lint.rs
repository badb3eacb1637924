//! Compile-time warnings, for mistakes that a correct program can also look like.
//!
//! Const evaluation can fail, but it can't warn. So a check returns a code, and the macros write `Lint::<{ code }>::WARNING`, which is
//! deprecated for every code but [`NONE`]. The warning is rustc's lint `deprecated`, and its text is fixed.

/// Selects a warning by its code.
#[derive(Debug)]
pub struct Lint<const CODE: u8>;

/// There is nothing to report.
pub const NONE: u8 = 0;

impl Lint<NONE> {
    /// Not deprecated.
    pub const WARNING: () = ();
}

macro_rules! lints {
    ($($name:ident = $code:literal: $text:literal,)*) => {
        $(
            #[doc = $text]
            pub const $name: u8 = $code;

            impl Lint<$code> {
                /// Causes the warning.
                #[deprecated = $text]
                pub const WARNING: () = ();
            }
        )*

        /// Fails the compilation with the text of a warning.
        #[track_caller]
        pub const fn deny(code: u8) {
            panic!("{}", match code {
                $($code => $text,)*
                _ => return,
            })
        }
    };
}

lints! {
    TWO_TYPES = 1: "an earlier entry of this router takes another type with the same topic and version, so each would be called with the \
        other's messages; give each type a topic of its own, or add `role = reader` to the type that is a narrower view of the other",
    OLD_VERSION = 2: "this subscriber can't read the newest version that the router takes of its topic, so those messages would wait \
        forever; take the newest type, or confirm the old one by adding its `version = N` next to `subscriber`",
    DROPPED_VERSION = 3: "a subscriber of this topic no longer reads this version, so those messages would wait forever; convert from it \
        with `from`, or confirm the subscriber's type by adding its `version = N` next to `subscriber`",
    UNORDERED = 4: "another entry of this router has the same topic as `ordered`, but this one does not; take a type that is declared \
        `ordered`, or write `ordered = false` on the type",
    SAME_ROW = 5: "an earlier variant has the same topic and version, so no reader can tell the two apart; give each message a topic of \
        its own, as `#[outbox::event(prefix = \"...\")]` does, or write `#[outbox(shared_topics)]` on the enum",
    NO_DEFAULT = 6: "the message can't read what it writes, because this field can be left out and has no default; add \
        `#[serde(default)]` to the field, or `role = publisher` to a message that this program never reads",
    OTHER_NAME = 7: "the message can't read what it writes, because this is written under one name and read under another; rename it in \
        both directions, add a `#[serde(alias = \"...\")]`, or add `role = publisher` to a message that this program never reads",
    NEVER_READ = 8: "the message can't read what it writes, because this is skipped in one direction only; write `#[serde(skip)]`, or \
        add `role = publisher` to a message that this program never reads",
    UNKNOWN_TAG = 9: "the message can't read what it writes, because its own tag is an unknown field; remove `tag` or \
        `deny_unknown_fields`, or add `role = publisher` to a message that this program never reads",
    VALIDATOR = 10: "these rules of the crate `validator` don't run; to run them at each publish and delivery, the message needs both \
        `#[derive(validator::Validate)]` and the argument `validator` in `#[outbox::message(..)]`; if you run them yourself, write `validator = false`",
    NO_HANDLER = 11: "this router has no handler for this message; list one before the `;`, or remove the message from this list",
}

/// Returns the code, or [`NONE`] if the program is correct.
#[must_use]
pub const fn unless(is_correct: bool, code: u8) -> u8 {
    if is_correct { NONE } else { code }
}
