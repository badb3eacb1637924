//! The cipher that the library ships.

use outbox::seal::{Keyring, Seal as _, Sealed, ShortForm};
use outbox_tests::{
    Db, Recorder, on_every_database,
    recorder::{TASKS, Task},
    relay,
};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

use crate::support::{drained, names, row};

on_every_database! {
    sqlite: [a_rotated_keyring_opens_old_payloads_and_tells_unknown_from_destroyed_keys],
}

/// 32 bytes with the value 1.
const KEY: &str = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";

fn keyring(keys: &[(&str, u8)]) -> Keyring {
    Keyring::new(keys.iter().map(|&(name, byte)| (name, [byte; 32]))).expect("a keyring")
}

async fn a_rotated_keyring_opens_old_payloads_and_tells_unknown_from_destroyed_keys(db: Db) {
    let outbox = |keys| {
        let builder = db.outbox_builder().seal(keys, ShortForm::NotSealed);
        builder.build().expect("an outbox")
    };
    let rotated = keyring(&[("new", 2), ("old", 1)]).destroyed("gone");
    let rotated = outbox(rotated.expect("a keyring"));
    let new = db.publish_to(&rotated, &Task::named("new")).await.id;
    assert!(row(&db, new).await.payload.contains(r#"sealed":"new""#));
    let mut ids = Vec::new();
    for name in ["old", "gone", "unknown"] {
        let outbox = outbox(keyring(&[(name, 1)]));
        ids.push(db.publish_to(&outbox, &Task::named(name)).await.id);
    }
    let recorder = Recorder::succeeding();
    drained(&relay!(db, TASKS, recorder; outbox(&rotated), concurrency(1))).await;
    assert_eq!(names(&recorder), ["new", "old"]);
    assert_eq!(row(&db, ids[1]).await.state, "dead");
    assert_eq!(row(&db, ids[2]).await.state, "pending");
}

/// The calls of `ring` are those of that example. Both directions matter during a rolling deploy.
#[test]
fn the_keyring_and_the_example_of_0_2_0_open_each_others_payloads() {
    let example = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &[1; 32]).expect("a key"));
    let keys: Keyring = format!("2026:{KEY}").parse().expect("parses");

    let (nonce, mut bytes) = ([7; 12], b"{}".to_vec());
    example
        .seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from("a"),
            &mut bytes,
        )
        .expect("seals");
    bytes.extend(nonce);
    let key_name = "2026".to_owned();
    assert_eq!(
        keys.open("a", Sealed { key_name, bytes }).expect("opens"),
        b"{}"
    );

    let mut sealed = keys.seal("a", b"{}").expect("seals");
    let (bytes, nonce) = sealed.bytes.split_last_chunk_mut().expect("a nonce");
    let opened = example.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from("a"), bytes);
    assert_eq!(opened.expect("opens"), b"{}");
}

#[test]
fn a_changed_or_moved_payload_is_not_opened() {
    let keys = keyring(&[("2026", 1)]);
    let mut sealed = keys.seal("a", b"{}").expect("seals");
    assert_ne!(sealed, keys.seal("a", b"{}").expect("seals"));
    assert!(keys.open("b", sealed.clone()).is_err());
    assert!(keyring(&[("2026", 2)]).open("a", sealed.clone()).is_err());
    sealed.bytes[0] ^= 1;
    assert!(keys.open("a", sealed.clone()).is_err());
    sealed.bytes.truncate(5);
    assert!(keys.open("a", sealed).is_err());
}

#[test]
fn a_wrong_keyring_is_refused_without_quoting_a_key() {
    for (text, expected) in [
        (String::new(), "key 1 of the keyring is not of the form"),
        (KEY.to_owned(), "key 1 of the keyring is not of the form"),
        (format!("a:{KEY},{KEY}:b"), "key 2 of the keyring is not"),
        ("a:AQEBAQEB".to_owned(), "32 bytes"),
        (format!(":{KEY}"), "invalid name"),
        (format!("a:{KEY}, a:{KEY}"), "the name of an earlier one"),
    ] {
        let error = text.parse::<Keyring>().expect_err("is refused").to_string();
        assert!(
            error.contains(expected) && !error.contains("AQEB"),
            "{error}"
        );
    }
}
