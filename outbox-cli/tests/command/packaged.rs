//! The packages of `scripts/dist` install and run without Rust, and have the Kafka features that other builds leave out.

use std::{fs, path::Path};

use outbox_tests::{
    Db, eventually,
    process::{Process, free_port},
    wait::LONG,
};
use tempfile::TempDir;
use tokio::process::Command;

use crate::{
    command, program,
    relay::{Running, hooks},
    relay_receiving::arrived,
    relay_tls::{Crossing, Pki},
    run_with,
};

const UNPACK: &str = r#"tar -xzf "$DIST"/outbox-cli-*.tar.gz --strip-components 1"#;

/// Runs a shell command in a new folder, with no Rust on the PATH.
async fn install(script: &str) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    let path = std::env::var_os("PATH").expect("a PATH");
    let path = std::env::split_paths(&path).filter(|folder| !folder.join("cargo").exists());
    let mut shell = Command::new("/bin/sh");
    shell
        .args(["-ec", script])
        .env("PATH", std::env::join_paths(path).expect("a PATH"))
        .env(
            "DIST",
            std::env::var("OUTBOX_TEST_DIST").expect("run this by scripts/test --full"),
        )
        .current_dir(&folder);
    let output = shell.output().await.expect("runs");
    assert!(output.status.success(), "{script}: {output:?}");
    folder
}

/// The installed command, in an empty environment.
fn installed(prefix: &Path, db: &Db, args: &[&str]) -> Command {
    let mut command = program(prefix.join("bin/outbox"), args);
    command
        .env_clear()
        .env("OUTBOX_DATABASE_URL", db.pool_url());
    command
}

#[tokio::test]
#[ignore = "belongs to a job; run scripts/test --full dist"]
async fn each_package_installs_and_forwards_without_rust() {
    for (script, files) in [
        (UNPACK, "."),
        (
            r#"python3 -m pip install --no-index --target . "$DIST"/outbox_cli-*.whl"#,
            ".",
        ),
        (
            r#"npm install --offline --global --prefix . "$DIST"/outbox-cli-*.tgz"#,
            "lib/node_modules/outbox-cli",
        ),
    ] {
        let prefix = install(script).await;
        for file in [
            "share/doc/outbox/THIRD-PARTY-LICENSES",
            "share/man/man1/outbox.1",
            "share/zsh/site-functions/_outbox",
        ] {
            assert!(
                prefix.path().join(files).join(file).exists(),
                "{script}: {file}"
            );
        }
        let (db, (hooks, received)) = (Db::sqlite().await, hooks().await);
        db.insert_tasks("a", 1).await;
        let text = format!("[forward]\na = 'http.hooks'\n{hooks}");
        let relay = Running::with(&text, |args| installed(prefix.path(), &db, args));
        arrived(&received, 1).await;
        relay.stop().await;
    }
}

/// That system has no CA certificates and no client libraries of databases.
#[tokio::test]
#[ignore = "belongs to a job; run scripts/test --full dist"]
async fn the_archive_migrates_and_forwards_as_an_unprivileged_user_of_a_bare_debian() {
    let root = install(&format!(
        r#"cp -a "${{OUTBOX_TEST_DEBIAN:?}}"/. . && {UNPACK} -C usr/local"#
    ))
    .await;
    let path = root.path().to_str().expect("a path");
    for db in [Db::postgres().await, Db::mariadb().await] {
        let db = db.empty().await;
        let inside = |args: &[&str]| {
            let mut command = program(
                "/usr/sbin/chroot",
                &["--userspec=65534:65534", path, "/usr/local/bin/outbox"],
            );
            command
                .args(args)
                .env_clear()
                .env("OUTBOX_DATABASE_URL", db.url());
            command
        };
        run_with(inside(&["migrate"]), &["migrate"], "").await.ok();
        db.insert_tasks("a", 1).await;
        let (hooks, received) = hooks().await;
        let relay = Running::with(&format!("[forward]\na = 'http.hooks'\n{hooks}"), |args| {
            let config = fs::read(args.last().expect("a path")).expect("a file");
            fs::write(root.path().join("etc/outbox.toml"), config).expect("writes");
            inside(&["relay", "--config", "/etc/outbox.toml"])
        });
        arrived(&received, 1).await;
        relay.stop().await;
    }
}

/// Starts a broker that tells its clients to connect to the port `advertised`.
async fn broker(pki: &Pki, port: u16, advertised: u16) -> Process {
    let line = format!(
        "{} broker --listener-url tcp://127.0.0.1:{port} --advertised-listener-url tcp://127.0.0.1:{advertised}",
        std::env::var("OUTBOX_TEST_TANSU").expect("run this by scripts/test")
    );
    pki.serve(port, &line).await
}

#[tokio::test]
#[ignore = "belongs to a job; run scripts/test --full dist"]
async fn kafka_uses_mutual_tls_and_offers_scram() {
    let (prefix, pki, port, plain) = (install(UNPACK).await, Pki::new(), free_port(), free_port());
    let _servers = [
        broker(&pki, plain, port).await,
        pki.terminate(port, plain).await,
    ];
    let kafka = Crossing {
        program: &|db, args| installed(prefix.path(), db, args),
        kind: "kafka",
        shared: &format!("config.bootstrap.servers = '127.0.0.1:{port}'"),
        source: "config.group.id = 'g'",
    };
    kafka.check(&pki).await;
    let ran = kafka
        .dry_run(&Db::sqlite().await, "config.'ssl.ca.location' = 'ca.pem'")
        .await;
    assert!(
        ran.fails(2).contains("`config.ssl.ca.location` is ignored"),
        "{}",
        ran.shown()
    );

    // This broker has no users, so the test can show only that the client asks for SCRAM, and reports the refusal.
    let login =
        "config.sasl = { mechanism = 'SCRAM-SHA-512', username = 'app', password = 'hunter2' }";
    let settings = format!("{login}\n{}", pki.tls("ca", "client"));
    let ran = kafka.dry_run(&Db::sqlite().await, &settings).await;
    assert!(
        ran.err.contains("SCRAM-SHA-512 mechanism handshake failed"),
        "{}",
        ran.shown()
    );
    assert!(!ran.err.contains("hunter2"));
}

#[tokio::test]
#[ignore = "belongs to a job; run scripts/test --full dist"]
async fn kafka_writes_and_reads_gzip_and_zstd() {
    let (prefix, port) = (install(UNPACK).await, free_port());
    let _server = crate::relay_brokers::tansu(port);
    let payload = format!("\"{}\"", "compressible ".repeat(500));
    for codec in ["gzip", "zstd"] {
        let kafka = Crossing {
            program: &|db, args| installed(prefix.path(), db, args),
            kind: "kafka",
            shared: &format!("config.bootstrap.servers = '127.0.0.1:{port}'\ntopic = '{codec}'"),
            source: "",
        };
        let (db, (hooks, received)) = (Db::sqlite().await, hooks().await);
        db.execute(&format!(
            "INSERT INTO outbox (topic, payload) VALUES ('a', '{payload}')"
        ))
        .await;
        kafka
            .send(&db, &format!("config.compression.type = '{codec}'"))
            .await;
        let reading =
            |group| kafka.receiving(&format!("config.group.id = '{codec}-{group}'"), &hooks);

        // The tests' own build lacks the codecs, which shows that the broker serves the record compressed.
        let plain = Running::with(&reading("plain"), |args| command(&db, args));
        eventually(
            LONG,
            || plain.page("/health"),
            |page| page.contains("cannot decompress"),
        )
        .await;
        plain.stop().await;

        let relay = kafka.start(&db, &reading("packaged"));
        arrived(&received, 1).await;
        relay.stop().await;
        assert_eq!(received.lock().expect("not poisoned")[0].1, payload);
    }
}
