//! TLS settings that are wrong, or that would be ignored.

use outbox_tests::{Db, eventually, process::free_port, wait::LONG};

use super::{Crossing, Pki};
use crate::{command, relay_brokers::with_aws};

#[tokio::test]
#[ignore = "needs openssl; run scripts/test"]
async fn a_dry_run_refuses_wrong_files_and_ignored_options() {
    let (pki, db) = (Pki::new(), Db::sqlite().await);
    // Each case has a kind of destination, its lines separated by `;`, and the error. `~` is the folder of the certificates.
    let cases = "
        http url = 'https://HOST'; tls.cafile = '~ca.pem' => unknown field `cafile`, expected one of `ca_file`
        http url = 'https://HOST'; tls.ca_file = '~none' => cannot read `tls.ca_file`
        http url = 'https://HOST'; tls.ca_file = '~ca.key' => `tls.ca_file` has no valid certificate
        http url = 'https://HOST'; tls.cert_file = '~client.pem' => must be set together
        nats url = 'HOST'; tls = { cert_file = '~client.pem', key_file = '~ca.key' } => its own key
        nats url = 'HOST'; tls = { cert_file = '~client.pem', key_file = '~ca.pem' } => no unencrypted private key
        nats url = 'HOST'; tls = { cert_file = '~client.pem', key_file = '-----BEGIN hunter2' } => not its contents
        http url = 'http://HOST'; allow_plain_http = true; tls.ca_file = '~ca.pem' => start the URL with https://
        redis url = 'redis://:hunter2@HOST'; tls.ca_file = '~ca.pem' => start the URL with rediss://
        redis url = 'rediss://HOST?ssl_ca_certs=hunter2' => `ssl_ca_certs` in the URL is ignored
        redis url = 'rediss://HOST/0?ssl_ca_certs=/home/ann@shop/ca.pem' => `ssl_ca_certs` in the URL is ignored
        rabbitmq url = 'amqps://a:hunter2@HOST?heartbeat=5&cacertfile=x' => line 6: `cacertfile` in the URL is ignored
        kafka config.bootstrap.servers = 'HOST'; config.sasl.password = 'hunter2' => the client does not log in
        sqs url = 'http://HOST/1/a'; region = 'eu-central-1'; tls.ca_file = '~ca.pem' => `tls` is ignored";
    for case in cases.trim().lines() {
        let (lines, expected) = case.trim().split_once(" => ").expect("two parts");
        let lines = lines
            .replace(';', "\n")
            .replace("HOST", "127.0.0.1:1")
            .replace('~', &pki.path(""));
        let (kind, shared) = lines.split_once(' ').expect("a kind");
        let destination = Crossing {
            program: &with_aws,
            kind,
            shared,
            source: "",
        };
        let ran = destination.dry_run(&db, "").await;
        let error = ran.fails(2);
        assert!(
            error.contains(expected) && !error.contains("hunter2"),
            "{case}\n{error}"
        );
    }
}

outbox_tests::on_every_database! {
    servers: [an_ignored_database_option_is_a_warning_at_startup_and_fails_a_dry_run],
}

async fn an_ignored_database_option_is_a_warning_at_startup_and_fails_a_dry_run(db: Db) {
    let pki = Pki::new();
    for (name, value) in [
        ("ssl_mode", "verify-full"),
        ("channel_binding", "require"),
        ("ssl-ca", &pki.path("ca.pem")),
    ] {
        let program = &|db: &Db, args: &[&str]| {
            let (mut command, url) = (command(db, args), db.pool_url());
            let separator = if url.contains('?') { '&' } else { '?' };
            command.env(
                "OUTBOX_DATABASE_URL",
                format!("{url}{separator}{name}={value}"),
            );
            command
        };
        let webhook = Crossing {
            program,
            kind: "http",
            shared: "url = 'https://127.0.0.1:1'",
            source: "",
        };
        let expected = format!("`{name}` in the database URL is ignored");
        let ran = webhook.dry_run(&db, "").await;
        assert!(ran.fails(2).contains(&expected), "{}", ran.shown());
        let relay = webhook.start(&db, &webhook.sending(""));
        eventually(
            LONG,
            || db.scalar("SELECT count(*) FROM outbox_relays"),
            |relays| *relays == 1,
        )
        .await;
        let log = relay.stop().await;
        assert!(log.contains(&expected), "{log}");
    }
}

#[tokio::test]
async fn verify_ca_fails_a_dry_run() {
    let text = "relay.listener = 'postgres://127.0.0.1:1/a?sslmode=verify-ca'\nforward.a = 'http.out'\nhttp.out.url = 'https://127.0.0.1:1'";
    let ran = crate::relay_receiving::dry_run(&Db::sqlite().await, text).await;
    assert!(
        ran.fails(2).contains("accepts every publicly issued"),
        "{}",
        ran.shown()
    );
}

#[tokio::test]
#[ignore = "needs openssl; run scripts/test"]
async fn a_server_certificate_that_is_a_ca_is_explained() {
    let (pki, port) = (Pki::new(), free_port());
    let _server = pki
        .serve(
            port,
            &format!("openssl s_server -www -accept 127.0.0.1:{port} -cert ca.pem -key ca.key"),
        )
        .await;
    let webhook = Crossing {
        program: &command,
        kind: "http",
        shared: &format!("url = 'https://127.0.0.1:{port}'"),
        source: "",
    };
    let ran = webhook
        .dry_run(&Db::sqlite().await, &pki.tls("ca", "client"))
        .await;
    assert!(ran.fails(2).contains("CA:FALSE"), "{}", ran.shown());
}
