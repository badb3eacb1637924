//! The command refuses a file above its limits, and reads any other in less than 1 GiB of memory.

use std::fs::File;

use outbox_tests::Db;

use crate::{command, outbox, run_with, settled};

#[tokio::test]
async fn an_oversized_file_is_refused() {
    let db = Db::sqlite().await;
    let id = settled(&db, "dead", "job", "a", "no").await.to_string();
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("export.json");
    let size = (16 << 20) + 1;
    File::create(&path)
        .and_then(|file| file.set_len(size))
        .expect("a file");
    let path = path.to_str().expect("UTF-8");
    for args in [
        &["dead", "redrive", &id, "--payload", path][..],
        &["dead", "redrive", &id, "--headers", path],
        &["check", "--live", path],
    ] {
        let ran = outbox(&db, args).await;
        assert!(
            ran.fails(2).contains("larger than the limit of 16 MiB"),
            "{}",
            ran.shown()
        );
    }

    // The limit of a payload's file follows that of the payload.
    let payload = format!("\"{}\"", "x".repeat(16 << 20));
    let args = ["dead", "redrive", &id, "--payload", "-", "--dry-run"];
    let ran = run_with(command(&db, &args), &args, &payload).await;
    assert!(ran.fails(2).contains("16 MiB"), "{}", ran.shown());
    let args = [&args[..], &["--max-payload", "20000000"]].concat();
    run_with(command(&db, &args), &args, &payload).await.ok();
    db.remove().await;
}

#[cfg(target_os = "linux")]
mod memory {
    use serde_json::{Value, json};

    use crate::{Ran, program, run_with};

    const GENERATE: &str = "generate python schemas --out outbox.py";
    const CHECK: &str = "check service.json --against deployed.json";
    const CATALOGUE: &str = "catalogue service.json --out site";
    const FILE: &str = "schemas/v1.json";

    /// Runs the command in a folder with these files, and with at most 1 GiB of memory.
    async fn run(line: &str, files: &[(&str, String)]) -> Ran {
        let folder = tempfile::tempdir().expect("a folder");
        std::fs::create_dir(folder.path().join("schemas")).expect("a folder");
        for (name, text) in files {
            std::fs::write(folder.path().join(name), text).expect("a file");
        }
        let script = format!("ulimit -c 0 && ulimit -d 1048576 && \"$0\" {line}; exit $?");
        let mut command = program("sh", &["-c", &script, env!("CARGO_BIN_EXE_outbox")]);
        // The stack of each thread counts as data.
        command
            .current_dir(&folder)
            .env("TOKIO_WORKER_THREADS", "2");
        run_with(command, &[line], "").await
    }

    async fn is_refused(line: &str, files: &[(&str, String)], text: &str) {
        let ran = run(line, files).await;
        assert!(ran.fails(2).contains(text), "{}", ran.shown());
    }

    fn message(topic: &str, mut schema: Value) -> Value {
        schema["x-outbox-topic"] = topic.into();
        schema["x-outbox-version"] = 1.into();
        schema["x-outbox-contract"] = json!({});
        schema
    }

    fn schema_file(schema: Value) -> [(&'static str, String); 1] {
        [(FILE, message("a", schema).to_string())]
    }

    /// The files of a service that publishes and handles these messages, and of its deployed build.
    fn service_files(messages: &[Value]) -> [(&'static str, String); 2] {
        let reader = |message: &Value| json!({ "topic": message["x-outbox-topic"], "handlers": [{ "name": "h" }], "versions": [message] });
        let reads = Vec::from_iter(messages.iter().map(reader));
        let file =
            json!({ "x-outbox-service": 1, "name": "shop", "publishes": messages, "reads": reads });
        ["service.json", "deployed.json"].map(|name| (name, file.to_string()))
    }

    fn object(fields: usize, field: &Value) -> Value {
        let properties = Value::from_iter((0..fields).map(|n| (format!("f{n}"), field.clone())));
        json!({ "type": "object", "properties": properties })
    }

    /// An object whose fields all refer to one definition with a description of this length.
    fn sharing(fields: usize, bytes: usize) -> Value {
        let mut schema = object(fields, &json!({ "$ref": "#/$defs/a" }));
        schema["$defs"] = json!({ "a": { "type": "string", "description": "x".repeat(bytes) } });
        schema
    }

    #[tokio::test]
    async fn a_file_of_many_small_values_is_refused_before_it_is_parsed() {
        let list = format!("[\n{}1]", r#"{"a":1},"#.repeat(1_900_000));
        let schema = message("a", json!({ "examples": "LIST" }));
        let [(_, service), _] = service_files(std::slice::from_ref(&schema));
        for (line, name, text) in [
            (GENERATE, FILE, r#""LIST""#),
            (GENERATE, FILE, &schema.to_string()),
            (CHECK, "service.json", &service),
        ] {
            let file = [(name, text.replacen(r#""LIST""#, &list, 1))];
            let error = format!("{name}: the file has more than 1500000 values by line 2;");
            is_refused(line, &file, &error).await;
        }
    }

    #[tokio::test]
    async fn references_into_one_definition_do_not_multiply_its_examples() {
        let inner = json!({ "examples": vec![json!({ "a": 1 }); 30_000] });
        let nested = (0..60).fold(inner, |inner, _| json!({ "items": inner }));
        let field = |depth| {
            (
                format!("f{depth}"),
                json!({ "$ref": format!("#/$defs/a{}", "/items".repeat(depth)) }),
            )
        };
        let schema =
            json!({ "properties": Value::from_iter((0..60).map(field)), "$defs": { "a": nested } });
        is_refused(
            GENERATE,
            &schema_file(schema),
            "with its references, the schema has more than",
        )
        .await;
    }

    #[tokio::test]
    async fn many_messages_do_not_multiply_a_shared_file() {
        let shared = json!({ "examples": vec![json!({ "a": 1 }); 20_000] });
        let names = Vec::from_iter((0..60).map(|n| format!("schemas/{n}.json")));
        let mut files = vec![("schemas/shared.json", shared.to_string())];
        for (n, name) in names.iter().enumerate() {
            files.push((
                name,
                message(&format!("t{n}"), json!({ "$ref": "shared.json" })).to_string(),
            ));
        }
        is_refused(GENERATE, &files, "pass fewer schema files").await;
    }

    #[tokio::test]
    async fn a_long_title_does_not_buy_more_alternatives() {
        let mut schema = object(1, &json!({ "description": "x".repeat(1 << 20) }));
        schema["title"] = "x".repeat(14 << 20).into();
        schema["allOf"] = vec![json!({ "anyOf": [true, true] }); 9].into();
        is_refused(GENERATE, &schema_file(schema), "more than 600000 parts").await;
    }

    #[tokio::test]
    async fn a_huge_pattern_is_listed_instead_of_parsed() {
        let schema = object(
            1,
            &json!({ "type": "string", "pattern": r"\w".repeat(300_000) }),
        );
        run(GENERATE, &schema_file(schema))
            .await
            .has("it has more than 32768 bytes");
    }

    #[tokio::test]
    async fn nested_ids_do_not_multiply_their_addresses() {
        let anchors = Value::from_iter((0..20_000).map(|n| json!({ "$anchor": format!("a{n}") })));
        let id = "x".repeat(900) + "/";
        let nested = (0..100).fold(
            json!({ "allOf": anchors }),
            |inner, _| json!({ "$id": id, "items": inner }),
        );
        run(GENERATE, &schema_file(json!({ "$defs": { "a": nested } })))
            .await
            .ok();
    }

    #[tokio::test]
    async fn a_service_file_is_refused_if_its_fields_would_be_copied_too_often() {
        let wide = object(20_000, &json!({ "type": "string" }));
        let deep = (0..55).fold(wide.clone(), |inner, _| object(1, &inner));
        let long_name = json!({ "type": "object", "properties": { "n".repeat(100_000): wide } });
        for schema in [deep, long_name, sharing(2_000, 1 << 20)] {
            let files = service_files(&[message("a", schema)]);
            is_refused(CATALOGUE, &files, "too large for its depth").await;
        }
    }

    #[tokio::test]
    async fn a_catalogue_of_a_wide_recursive_type_stays_small() {
        let mut schema = object(30, &json!({ "$ref": "#" }));
        schema["description"] = "x".repeat(20_000).into();
        run(CATALOGUE, &service_files(&[message("a", schema)]))
            .await
            .ok();
    }

    #[tokio::test]
    async fn a_catalogue_shortens_a_description_that_it_has_often_repeated() {
        let schema = sharing(40, 2 << 20);
        run(CATALOGUE, &service_files(&[message("a", schema)]))
            .await
            .ok();
    }

    #[cfg(feature = "web")]
    #[tokio::test]
    async fn a_huge_relay_file_is_refused() {
        let keys = ".a".repeat(70);
        let text = String::from_iter((0..100_000).map(|n| format!("k{n}{keys}=1\n")));
        let db = outbox_tests::Db::sqlite().await;
        let line = &format!("web --config relay.toml --database '{}'", db.url());
        is_refused(
            line,
            &[("relay.toml", text)],
            "larger than the limit of 1 MiB",
        )
        .await;
        db.remove().await;
    }
}
