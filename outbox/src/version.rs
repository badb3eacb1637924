//! The versions of a message that a build reads, and the conversion of older payloads.

pub(crate) mod back;
pub(crate) mod file;
mod function;
pub mod step;

use std::fmt;

#[cfg(feature = "contracts")]
use crate::message::MessageInfo;
use crate::{
    Message,
    decode::{Undecodable, decode},
    message::TableChanges,
    row::lane::Order,
};

/// A version of a message, linked to the earlier ones that this build still reads.
#[derive(Debug, Clone, Copy)]
pub struct Lineage {
    pub(crate) version: u32,
    /// The message's path; see [`Message::PATH`].
    pub(crate) path: &'static str,
    has_tenant: bool,
    /// Set by `role = reader`, which says that another type may have the same topic and version.
    pub(crate) is_view: bool,
    /// See [`Message::OUTBOX_EVENT`].
    pub(crate) is_in_enum: bool,
    /// Whether this version or an earlier one is declared `sealed`.
    pub(crate) needs_seal: bool,
    pub(crate) order: Order,
    /// The order group, or an empty string.
    pub(crate) group: &'static str,
    /// Whether this version or an earlier one has `ordered = false`.
    pub(crate) declines_order: bool,
    pub(crate) announces: &'static [TableChanges],
    /// Whether a step reads this version, which then has no type of its own.
    pub(crate) is_step: bool,
    /// Whether the conversion of this version's type can fail.
    #[cfg_attr(
        not(feature = "contracts"),
        expect(dead_code, reason = "only service files need it")
    )]
    pub(crate) may_fail: bool,
    earlier: Option<&'static Lineage>,
    #[cfg(feature = "contracts")]
    message: Option<fn() -> MessageInfo>,
}

impl Lineage {
    /// The lineage of `M`.
    #[must_use]
    pub const fn of<M: Message>() -> Self {
        Self {
            version: M::VERSION,
            path: M::PATH,
            has_tenant: M::HAS_TENANT,
            is_view: M::OUTBOX_HAS_ROLE && M::IS_READ,
            is_in_enum: M::OUTBOX_EVENT.is_some(),
            needs_seal: M::SEALED_ONLY || matches!(M::EARLIER, Some(earlier) if earlier.needs_seal),
            order: M::ORDER,
            group: M::ORDER_GROUP,
            declines_order: M::DECLINES_ORDER
                || matches!(M::EARLIER, Some(earlier) if earlier.declines_order),
            announces: M::OUTBOX_ANNOUNCES,
            is_step: false,
            may_fail: false,
            earlier: M::EARLIER,
            #[cfg(feature = "contracts")]
            message: Some(MessageInfo::of::<M>),
        }
    }

    /// The lineage of a version that `M` reads with a step. It must not use `M::EARLIER`, of which it is a part.
    #[must_use]
    pub const fn of_step<M: Message>(version: u32, earlier: Option<&'static Self>) -> Self {
        Self {
            has_tenant: M::HAS_TENANT,
            is_view: M::OUTBOX_HAS_ROLE && M::IS_READ,
            is_in_enum: M::OUTBOX_EVENT.is_some(),
            needs_seal: M::SEALED_ONLY || matches!(earlier, Some(earlier) if earlier.needs_seal),
            order: M::ORDER,
            group: M::ORDER_GROUP,
            declines_order: matches!(earlier, Some(earlier) if earlier.declines_order),
            announces: match earlier {
                Some(earlier) => earlier.announces,
                None => &[],
            },
            is_step: true,
            earlier,
            ..Self::of_topic(M::PATH, version)
        }
    }

    /// The lineage of a message that did not compile.
    pub(crate) const fn unknown() -> Self {
        Self::of_topic("", 1)
    }

    /// The lineage of one version of an untyped topic. The topic serves as its path, which can't equal the path of a message type.
    pub(crate) const fn of_topic(topic: &'static str, version: u32) -> Self {
        Self {
            version,
            path: topic,
            has_tenant: false,
            is_view: false,
            is_in_enum: false,
            needs_seal: false,
            order: Order::None,
            group: "",
            declines_order: false,
            announces: &[],
            is_step: false,
            may_fail: false,
            earlier: None,
            #[cfg(feature = "contracts")]
            message: None,
        }
    }

    /// The oldest version that this build reads. It reads all versions from there to the newest.
    pub(crate) const fn oldest(&self) -> u32 {
        let mut at = self;
        while let Some(earlier) = at.earlier {
            at = earlier;
        }
        at.version
    }

    /// The earlier versions, newest first.
    #[cfg(feature = "contracts")]
    pub(crate) fn earlier(&self) -> impl Iterator<Item = &'static Self> {
        std::iter::successors(self.earlier, |lineage| lineage.earlier)
    }

    /// The message type. `None` if its handler did not compile, or if the topic has no type.
    #[cfg(feature = "contracts")]
    pub(crate) fn message(&self) -> Option<MessageInfo> {
        self.message.map(|message| message())
    }

    /// Whether any of the versions has a tenant.
    pub(crate) fn has_tenants(&self) -> bool {
        self.has_tenant || self.earlier.is_some_and(Self::has_tenants)
    }

    /// Whether any of the versions is ordered.
    pub(crate) fn has_order(&self) -> bool {
        self.order != Order::None || self.earlier.is_some_and(Self::has_order)
    }

    /// The message type that has this version.
    pub(crate) const fn at(&self, version: u32) -> Option<&Self> {
        let mut at = self;
        while at.version != version {
            match at.earlier {
                Some(earlier) => at = earlier,
                None => return None,
            }
        }
        Some(at)
    }
}

/// A message that names its previous version: `from = OrderPlacedV1`.
pub trait Successor: Message {
    /// The message of the previous version.
    type Earlier: Message + Upcast<Self>;

    /// The lineage of the previous version.
    const EARLIER: &'static Lineage = &Lineage {
        may_fail: <Self::Earlier as Upcast<Self>>::MAY_FAIL,
        ..Lineage::of::<Self::Earlier>()
    };
}

/// A message that converts into the next version.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be converted into `{M}`",
    label = "stored messages of this version could not be read",
    note = "write `impl From<{Self}> for {M}` or `TryFrom` with an error that implements `Display`, or use `from = none` if no messages of this version are stored any more"
)]
pub trait Upcast<M> {
    /// False for a `From` impl.
    const MAY_FAIL: bool;

    /// Converts the message.
    fn upcast(self) -> Result<M, String>;
}

#[diagnostic::do_not_recommend]
impl<E, M: TryFrom<E, Error: fmt::Display>> Upcast<M> for E {
    // A `Result` needs no tag if its error has no values.
    const MAY_FAIL: bool = size_of::<Result<(), M::Error>>() > 0;

    fn upcast(self) -> Result<M, String> {
        M::try_from(self).map_err(|error| error.to_string())
    }
}

/// Decodes a payload of an earlier version, and converts it version by version into an `M`.
pub fn lift<M: Successor>(version: u32, payload: &str) -> Result<M, Undecodable> {
    if version > M::Earlier::VERSION {
        return step::read(version, payload);
    }
    decode::<M::Earlier>(version, payload)?
        .upcast()
        .map_err(|why| {
            Undecodable::with_detail(
                &format!("payload of version {version} can't be converted"),
                why,
            )
        })
}
