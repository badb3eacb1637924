//! The manual's table of features that exclude each other is true, and lists every pair of publish options that is refused.

use std::{collections::BTreeMap, fs, path::Path, time::Duration};

use outbox::Error;
use outbox_tests::{Db, keys::Keys, on_every_database, wait::secs};
use uuid::Uuid;

use super::messages::{Any, ORDERED, PLAIN};

on_every_database!(the_manual_lists_the_features_that_exclude_each_other);

const PAGE: &str = include_str!("../../../../outbox/docs/reference/combinations.md");

const OPTIONS: [&str; 12] = [
    "ordered topic",
    "change data capture",
    "`replace`",
    "`reschedule`",
    "`cancel`",
    "delay",
    "expiry",
    "own id",
    "dedup key",
    "dedup period of zero",
    "dedup window",
    "seal",
];

/// Publishes a message with these options, and rolls it back.
async fn publish(db: &Db, options: [&str; 2]) -> Result<(), Error> {
    let has = |option| options.contains(&option);
    let mut outbox = db.outbox_builder().captured(has("change data capture"));
    if has("seal") {
        outbox = outbox.seal(Keys::named("2026"), outbox::seal::ShortForm::NotSealed);
    }
    let outbox = outbox.build()?;
    let message = Any::new(
        if has("ordered topic") { ORDERED } else { PLAIN },
        true,
        "ann",
        1,
    );
    let mut publication = message.start().to(&outbox);
    for option in options {
        publication = match option {
            "delay" => publication.delay(secs(60)),
            "expiry" => publication.expires_in(secs(60)),
            "own id" => publication.id(Uuid::now_v7()),
            "dedup key" => publication.dedup_key("one", secs(60)),
            "dedup period of zero" => publication.dedup_key("one", Duration::ZERO),
            "dedup window" if has("`replace`") => publication.dedup_window(secs(60)),
            "dedup window" => publication.id(Uuid::now_v7()).dedup_window(secs(60)),
            _ => publication,
        };
    }
    let mut tx = db.begin().await;
    let result = async {
        let id = if has("`replace`") {
            publication.replace("one", &mut tx).await?.id()
        } else {
            publication.publish(&mut tx).await?.id
        };
        if has("`reschedule`") {
            outbox.reschedule(id, secs(60), &mut tx).await?;
        }
        if has("`cancel`") {
            outbox.cancel(id, &mut tx).await?;
        }
        Ok(())
    }
    .await;
    tx.rollback().await;
    result
}

/// The rows of the table under this heading: the two features, and a part of the error.
fn table(heading: &str) -> BTreeMap<[&'static str; 2], &'static str> {
    let (_, section) = PAGE.split_once(heading).expect("the heading is there");
    let lines = section.lines().skip_while(|line| !line.starts_with("|---"));
    let rows = lines.skip(1).take_while(|line| line.starts_with('|'));
    rows.map(|row| {
        let cells = Vec::from_iter(row.split('|').map(str::trim));
        ([cells[1], cells[2]], cells[3].trim_matches('"'))
    })
    .collect()
}

async fn the_manual_lists_the_features_that_exclude_each_other(db: Db) {
    let mut listed = table("## Refused at run time");
    for (n, one) in OPTIONS.into_iter().enumerate() {
        for other in OPTIONS.into_iter().skip(n + 1) {
            match (
                publish(&db, [one, other]).await,
                listed.remove(&[one, other]),
            ) {
                (Ok(()), None) => {}
                (Err(error), Some(text))
                    if error.is_config() && error.to_string().contains(text) => {}
                (result, text) => {
                    panic!("{one} with {other}: {result:?}, but the manual has {text:?}")
                }
            }
        }
    }
    assert_eq!(listed, BTreeMap::new(), "these pairs were not tried");

    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../ui-tests/fail");
    let files = fs::read_dir(folder)
        .expect("lists")
        .map(|file| file.expect("lists").path());
    let files = files.filter(|path| {
        path.extension()
            .is_some_and(|extension| extension == "stderr")
    });
    let errors = String::from_iter(files.map(|path| fs::read_to_string(path).expect("reads")));
    let listed = table("## Refused by the compiler");
    assert!(!listed.is_empty());
    for (pair, text) in listed {
        assert!(
            errors.contains(text),
            "{pair:?}: no program fails with {text:?}"
        );
    }
}
