//! TLS settings that are wrong, or that would be ignored.

use std::net::SocketAddr;

use outbox_tests::{
    Db, eventually,
    process::free_port,
    wait::{LONG, within},
};

use super::{Crossing, Pki};
use crate::{
    bare, command, outbox,
    relay::{Running, config},
    relay_brokers::with_aws,
    run_with,
};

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
        rabbitmq url = 'amqps://a:hunter2@HOST?heartbeat=5&cacertfile=x' => line 7: `cacertfile` in the URL is ignored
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

/// Nothing accepts on this port, so a connection stays in its queue.
struct Untouched(std::net::TcpListener);

impl Untouched {
    fn new() -> (Self, SocketAddr) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        listener.set_nonblocking(true).expect("does not block");
        let address = listener.local_addr().expect("an address");
        (Self(listener), address)
    }

    fn assert(&self) {
        assert!(self.0.accept().is_err(), "the command has connected");
    }
}

#[tokio::test]
#[ignore = "needs openssl; run scripts/test"]
async fn a_relay_does_not_start_with_an_ignored_option() {
    let (pki, db) = (Pki::new(), Db::sqlite().await);
    let ((server, address), ca) = (Untouched::new(), pki.path("ca.pem"));
    let webhook = format!("forward.a = 'http.out'\nhttp.out.url = 'https://{address}'");
    for (text, expected) in [
        (
            format!(
                "forward.a = 'redis.out'\n[redis.out]\nurl = 'redis://:hunter2@{address}'\ntls.ca_file = '{ca}'"
            ),
            "line 4: `tls` is ignored, and the connection is not encrypted; start the URL with rediss://",
        ),
        (
            format!("relay.listener = 'postgres://{address}/a?sslpassword=hunter2'\n{webhook}"),
            "`sslpassword` in `listener` is ignored",
        ),
    ] {
        let file = config(&format!("relay.listen = false\n{text}"));
        let path = file.path().to_str().expect("a path");
        for more in [None, Some("--once"), Some("--dry-run")] {
            let args = Vec::from_iter(["relay", "--config", path].into_iter().chain(more));
            let ran = within(LONG, outbox(&db, &args)).await;
            let error = ran.fails(2);
            assert!(
                error.contains(expected) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
    server.assert();
}

#[tokio::test]
async fn no_command_connects_with_an_ignored_database_option() {
    let (server, address) = Untouched::new();
    for (scheme, query, name) in [
        (
            "postgres",
            "sslmode=require&sslrootcert=ca.pem",
            "sslrootcert",
        ),
        ("postgres", "ssl_mode=verify-full", "ssl_mode"),
        (
            "postgres",
            "sslmode=require&channel_binding=require",
            "channel_binding",
        ),
        ("mysql", "ssl-mode=required&ssl-ca=ca.pem", "ssl-ca"),
    ] {
        let run = async |line: &str| {
            let args = Vec::from_iter(line.split(' '));
            let mut command = bare(&args);
            command.env(
                "DATABASE_URL",
                format!("{scheme}://app:hunter2@{address}/shop?{query}"),
            );
            run_with(command, &args, "").await
        };
        for line in [
            "stats",
            "migrate",
            "doctor",
            "web",
            "relay --config none.toml",
            "relay --config none.toml --dry-run",
        ] {
            let ran = run(line).await;
            let expected = format!("`{name}` in the database URL is ignored");
            assert!(ran.fails(2).contains(&expected), "{}", ran.shown());
        }
        // These take only the kind of database from the URL.
        for line in ["migrate --print --for plain", "grants relay --to app"] {
            run(line).await.ok();
        }
    }
    server.assert();
}

#[tokio::test]
async fn verify_ca_is_only_a_warning() {
    const WARNING: &str = "accepts every publicly issued";
    let url = format!("postgres://127.0.0.1:{}/a?sslmode=verify-ca", free_port());
    let text = format!(
        "relay.listener = '{url}'\nforward.a = 'http.out'\nhttp.out.url = 'https://127.0.0.1:1'"
    );
    let ran = crate::relay_receiving::dry_run(&Db::sqlite().await, &text).await;
    assert!(
        ran.err.starts_with("warning: `verify-ca` for `listener`"),
        "{}",
        ran.shown()
    );
    assert_eq!(ran.err.matches(WARNING).count(), 1, "{}", ran.shown());

    let args = ["stats", "--database", &url];
    let ran = run_with(bare(&args), &args, "").await;
    assert!(
        ran.err.contains(WARNING) && ran.err.contains("error: cannot connect"),
        "{}",
        ran.shown()
    );
}

outbox_tests::on_every_database! {
    direct: [a_relay_starts_with_ordinary_options_and_logs_none_of_their_values],
}

async fn a_relay_starts_with_ordinary_options_and_logs_none_of_their_values(db: Db) {
    let url = format!(
        "{}?sslmode=prefer&channel_binding=prefer&passphrase=hunter2",
        db.url()
    );
    let pgpass = config("*:*:*:hunter2\n");
    let text = format!(
        "listener = '{url}'\n[forward]\na = 'nats.out'\n[nats.out]\nurl = 'nats://app:hunter2@127.0.0.1:{}'",
        free_port()
    );
    let relay = Running::with(&text, |args| {
        let mut command = command(&db, args);
        command
            .env("OUTBOX_DATABASE_URL", &url)
            .env("PGPASSFILE", pgpass.path());
        command.env("RUST_LOG", "debug,sqlx_postgres::options::parse=trace");
        command
    });
    let registered = || db.scalar("SELECT count(*) FROM outbox_relays");
    eventually(LONG, registered, |relays| *relays == 1).await;
    let log = relay.stop().await;
    assert!(!log.contains("hunter2"), "{log}");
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

#[tokio::test]
async fn a_tls_mode_in_the_environment_that_the_driver_would_ignore_is_refused() {
    for (name, value, query, is_refused) in [
        ("PGSSLMODE", "verify_full", "", true),
        ("PGSSLMODE", "required", "", true),
        ("PGREQUIRESSL", "1", "", true),
        ("PGSSLMODE", "verify-full", "", false),
        ("PGSSLMODE", "verify_full", "?sslmode=verify-full", false),
        ("PGREQUIRESSL", "1", "?sslmode=require", false),
    ] {
        let url = format!("postgres://app@127.0.0.1:{}/shop{query}", free_port());
        let args = ["stats", "--database", &url];
        let mut command = bare(&args);
        command.env(name, value);
        let ran = run_with(command, &args, "").await;
        let expected = if is_refused {
            format!("{name} is ignored")
        } else {
            "cannot connect".to_owned()
        };
        assert!(ran.err.contains(&expected), "{}", ran.shown());
    }
}
