//! Lists the messages of the running test program. Each test knows only its own type, so it runs the program once more, in a mode in which
//! every generated test only describes its type.

use std::{
    collections::BTreeSet,
    env,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    process::Command,
    sync::OnceLock,
};

use super::Schema;
use crate::Message;

/// The variable that selects that mode, and the word before each printed topic. Its value may name a topic whose types are wanted.
const LIST: &str = "OUTBOX_LIST_TOPICS";

/// The word before the version, the fingerprint and the path of such a type.
const TYPE: &str = "OUTBOX_TYPE";

/// Describes the type and returns true, if another test has asked for that.
pub(super) fn only_lists<M: Message>(has_own_file: bool) -> bool {
    let Some(wanted) = env::var_os(LIST) else {
        return false;
    };
    println!("\n{LIST} {}", M::TOPIC);
    if has_own_file
        && wanted == M::TOPIC
        && let Some(schema) = Schema::of::<M>()
    {
        println!(
            "\n{TYPE} {} {} {}",
            M::VERSION,
            fingerprint(&schema),
            M::PATH
        );
    }
    true
}

pub(super) fn topics() -> Result<&'static BTreeSet<String>, String> {
    static TOPICS: OnceLock<Result<BTreeSet<String>, String>> = OnceLock::new();
    TOPICS
        .get_or_init(|| list("*", LIST))
        .as_ref()
        .map_err(Clone::clone)
}

/// The paths of the other types that would write a different text to this type's schema file.
pub(super) fn rivals(schema: &Schema) -> Result<Vec<String>, String> {
    let version = format!("{} ", schema.version());
    let own = fingerprint(schema);
    let types = list(schema.topic(), TYPE)?;
    let of_version = types
        .iter()
        .filter_map(|line| line.strip_prefix(&version)?.split_once(' '));
    Ok(of_version
        .filter(|(other, _)| *other != own)
        .map(|(_, path)| path.to_owned())
        .collect())
}

fn fingerprint(schema: &Schema) -> String {
    let mut hasher = DefaultHasher::new();
    schema.to_json().hash(&mut hasher);
    hasher.finish().to_string()
}

fn list(topic: &str, word: &str) -> Result<BTreeSet<String>, String> {
    let arguments = ["outbox_schema_of_", "outbox_contract_of_", "--nocapture"];
    let output = env::current_exe()
        .and_then(|program| {
            Command::new(program)
                .args(arguments)
                .env(LIST, topic)
                .output()
        })
        .map_err(|error| format!("the test program can't be run to list its topics: {error}"))?;
    if !output.status.success() {
        return Err(format!(
            "the test program failed to list its topics: {}",
            output.status
        ));
    }
    let printed = String::from_utf8_lossy(&output.stdout);
    Ok(printed
        .lines()
        .filter_map(|line| Some(line.strip_prefix(word)?.trim().to_owned()))
        .collect())
}
