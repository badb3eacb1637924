//! Errors in the configuration of `outbox relay` include their line number, and never a secret.

use outbox_tests::Db;

use crate::{assert_shown, relay::config, relay_brokers::with_aws, run_with};

#[tokio::test]
async fn configuration_errors_include_their_line() {
    let db = Db::sqlite().await;
    let hooks = "[http.hooks]\nurl = \"https://hooks.example\"\n";
    let kafka = "[forward]\na = \"kafka.events\"\n[kafka.events]\nconfig.bootstrap.servers = \"127.0.0.1:1\"\n";
    let cases = [
        String::new(),
        "[forward\n".to_owned(),
        hooks.to_owned(),
        format!("[forward]\n{hooks}"),
        format!("[forward]\na = false\n{hooks}"),
        format!("[forward]\norders.placed = \"http.hooks\"\n{hooks}"),
        format!("[forward]\n\"Orders\" = \"http.hooks\"\n{hooks}"),
        format!("[forward]\n\"orders.*\" = \"http.hook\"\n{hooks}"),
        format!("[forward]\n\"a\" = \"http.hooks\"\n\"a\" = \"http.hooks\"\n{hooks}"),
        "[forward]\na = 1\n".to_owned(),
        format!("[forwards]\na = \"http.hooks\"\n{hooks}"),
        format!("[forward]\na = \"http.hooks\"\n{hooks}[relay]\nlease = \"soon\"\n"),
        format!("[forward]\na = \"http.hooks\"\n{hooks}[relay]\nlisten = true\n"),
        format!("[forward]\na = \"http.hooks\"\n{hooks}timeout = \"${{SECRET}}\"\n"),
        format!("[forward]\na = \"http.hooks\"\n{hooks}secrets = [\"${{MISSING}}\"]\n"),
        format!("[forward]\na = \"http.hooks\"\n{hooks}secrets = [\"${{SECRET}}\"]\n"),
        format!("[forward]\na = \"http.hooks\"\n{hooks}secrets = [\"$SECRET\"]\n"),
        format!("[forward]\na = \"http.hooks\"\n{hooks}password = \"hunter2\"\n"),
        "[forward]\na = \"http.hooks\"\n[http]\nurl = \"https://hooks.example\"\n".to_owned(),
        "[forward]\na = \"http.hooks\"\n[http.hooks]\nurl = \"http://app:hunter2@hooks.example\"\n"
            .to_owned(),
        format!("{kafka}config.acks = 0\n"),
        format!("{kafka}config.sasl.pasword = \"${{SECRET}}\"\n"),
        format!("{kafka}topic = \"shop.{{name}}\"\n"),
        "[forward]\na = \"kafka.events\"\n[kafka.events.config]\n".to_owned(),
        "[forward]\na = \"nats.a\"\n[nats.a]\nurl = \"nats://127.0.0.1:1\"\nuser = \"app\"\n"
            .to_owned(),
        "[forward]\na = \"rabbitmq.a\"\n[rabbitmq.a]\nurl = \"http://127.0.0.1:1\"\n".to_owned(),
        "[forward]\na = \"redis.a\"\n[redis.a]\nurl = \"app:${SECRET}@redis.example\"\n".to_owned(),
        "[forward]\na = \"sns.a\"\n[sns.a]\narn = \"alerts\"\n".to_owned(),
        "[forward]\na = \"sqs.a\"\n[sqs.a]\nurl = \"http://127.0.0.1:1/1/a\"\n".to_owned(),
    ];
    let mut all = String::new();
    for text in cases {
        let file = config(&text);
        let path = file.path().to_str().expect("a path");
        let args = ["relay", "--config", path, "--dry-run"];
        let mut command = with_aws(&db, &args);
        command.env("SECRET", "hunter2").env_remove("MISSING");
        let ran = run_with(command, &args, "").await;
        let error = ran.fails(2).replace(path, "outbox.toml");
        assert!(!error.contains("hunter2"), "{error}");
        all.push_str(&error);
    }
    assert_shown("relay_config", all);
    db.remove().await;
}
