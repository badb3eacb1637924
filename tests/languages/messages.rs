//! The messages from which the tests generate publishers. `outbox-schema-tests` guards their schema files, and the tests of the
//! command compare the generated code with these types.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    num::NonZeroI32,
};

use garde::Validate;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

#[outbox::message(topic = "corpus.numbers")]
#[derive(Validate)]
#[garde(allow_unvalidated)]
pub(crate) struct Numbers {
    signed: Option<i64>,
    unsigned: Option<u64>,
    huge: Option<u128>,
    small: Option<u8>,
    nonzero: Option<NonZeroI32>,
    double: Option<f64>,
    single: Option<f32>,
    #[garde(range(min = 1, max = 9_007_199_254_740_993_i64))]
    ranged: Option<i64>,
    #[garde(range(min = 0.0, max = 0.1))]
    ratio: Option<f64>,
}

#[outbox::message(topic = "corpus.texts")]
#[derive(Validate)]
#[garde(allow_unvalidated)]
pub(crate) struct Texts {
    #[garde(length(min = 2, max = 4))]
    bytes: Option<String>,
    #[garde(length(chars, min = 2, max = 4))]
    chars: Option<String>,
    #[garde(length(utf16, min = 2, max = 4))]
    utf16: Option<String>,
    #[garde(pattern(r"^\d+$"))]
    digits: Option<String>,
    #[garde(pattern(r"(?i)^(k|ab)+.\s?$"))]
    dialect: Option<String>,
    #[garde(email)]
    email: Option<String>,
    id: Option<Uuid>,
    address: Option<IpAddr>,
    letter: Option<char>,
}

/// A description with */ and """ and a backslash: \
#[outbox::message(topic = "corpus.shapes")]
#[derive(Validate)]
#[garde(allow_unvalidated)]
pub(crate) struct Shapes {
    #[serde(default)]
    class: u8,
    #[serde(rename = "__proto__", skip_serializing_if = "Option::is_none")]
    prototype: Option<bool>,
    #[serde(default)]
    #[garde(length(max = 2), dive)]
    lines: Vec<Line>,
    /// Without `dive`, the rules of this field do not apply.
    loose: Option<Loose>,
    internal: Option<Internal>,
    external: Option<External>,
    adjacent: Option<Adjacent>,
    untagged: Option<Untagged>,
    flat: Option<Flat>,
    tree: Option<Tree>,
    pair: Option<(u8, String)>,
    map: Option<BTreeMap<String, i64>>,
    set: Option<BTreeSet<u8>>,
    #[serde(default)]
    any: serde_json::Value,
}

#[derive(Serialize, Deserialize, JsonSchema, Validate)]
#[serde(deny_unknown_fields)]
struct Line {
    #[garde(range(min = 1))]
    quantity: u32,
}

#[derive(Serialize, Deserialize, JsonSchema, Validate)]
struct Loose {
    #[garde(length(max = 1))]
    text: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(tag = "by", rename_all = "lowercase")]
enum Internal {
    Card { digits: String },
    Invoice,
    Wrapped(Tree),
}

#[derive(Serialize, Deserialize, JsonSchema)]
enum External {
    Unit,
    Newtype(u64),
    Struct { flag: bool },
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(tag = "t", content = "c")]
enum Adjacent {
    Unit,
    Tuple(u8, u8),
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
enum Untagged {
    Number(u64),
    Text(String),
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Flat {
    own: u8,
    #[serde(flatten)]
    payment: Internal,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Tree {
    children: Vec<Tree>,
}

#[outbox::message(topic = "ledger.posted", ordered(group = "ledger"))]
pub(crate) struct Posted {
    #[outbox(key)]
    pub(crate) account: u64,
    pub(crate) by: String,
}

#[outbox::message(topic = "ledger.changed", ordered)]
#[serde(tag = "kind", content = "data")]
pub(crate) enum Changed {
    Opened {
        #[outbox(key)]
        id: Uuid,
    },
    Renamed(#[outbox(key)] String),
    Moved(bool, #[outbox(key)] i32),
}

#[outbox::message(topic = "mail.bounced")]
pub(crate) enum Bounced {
    Hard {
        #[outbox(key)]
        to: String,
    },
    Soft(#[outbox(key)] u32),
}

#[outbox::message(topic = "mail.tracked")]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(crate) enum Tracked {
    Opened {
        #[outbox(key)]
        #[serde(rename = "mailId")]
        mail: u32,
    },
    Clicked {
        #[outbox(key)]
        link: String,
    },
}

#[outbox::message(topic = "mail.queued", expires = "10m", then = "delete", subscribers)]
pub(crate) struct Queued {
    #[outbox(tenant)]
    shop: String,
    #[outbox(key)]
    to: Option<String>,
}
