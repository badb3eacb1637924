//! Passwords that change while the relay runs.

use std::{
    fs,
    io::{Read, Write},
    net::TcpListener,
    sync::Arc,
};

use outbox_tests::{Db, Server, on_every_database};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};

use super::{FORWARD, create_relay_role, deliver_one, listens, shows, url_as};
use crate::{
    Ran, bare,
    mysql_login::greeting,
    relay::{self, Running, hooks},
    relay_tls::Pki,
    run_with,
};

on_every_database! {
    // These tests use dedicated servers.
    direct: [a_password_file_is_read_again, a_program_is_run_again, the_pgpass_file_is_read_again, a_token_is_only_sent_over_verified_tls,
        a_password_file_is_read_as_editors_save_it],
    mariadb: [a_password_file_is_read_again],
}

async fn stats(url: &str, options: &[&str]) -> Ran {
    let args = [&["stats", "--database", url], options].concat();
    run_with(bare(&args), &args, "").await
}

/// Writes a file in the data folder of a Postgres, as the server's user.
async fn install(db: &Db, file: &str, text: &str) {
    db.execute(&format!(
        "COPY (SELECT string_to_table('{text}', E'\\n')) TO PROGRAM 'cat > {file}'"
    ))
    .await;
}

/// Starts a server on which the role `courier` needs a password. Postgres asks for it in cleartext.
async fn server_with_login(like: &Db) -> (Server, Db) {
    let server = Server::like(like);
    let db = Db::on(&server).await;
    create_relay_role(&db, "courier").await;
    if let Db::Postgres(_) = db {
        install(
            &db,
            "pg_hba.conf",
            "host all postgres all trust\nhost all all all password",
        )
        .await;
        db.execute("SELECT pg_reload_conf()").await;
    }
    (server, db)
}

/// `contents` is the text of the file that the relay gets through `pass`, with `SECRET` for the password.
async fn rotate(like: &Db, contents: &str, pass: impl Fn(&mut tokio::process::Command, &str)) {
    let ((hooks, _), (_server, db), file) = (
        hooks().await,
        server_with_login(like).await,
        relay::file(""),
    );
    let set = async |password| {
        db.execute(&format!(
            "ALTER USER courier {} '{password}'",
            db.pick("PASSWORD", "IDENTIFIED BY", "")
        ))
        .await
    };
    let store = |password| fs::write(&file, contents.replace("SECRET", password)).expect("writes");
    let (_, address) = db.behind_a_proxy().await;
    set("hunter 1").await;
    store("hunter 1");
    let relay = Running::with(&format!("{FORWARD}{hooks}"), |args| {
        let mut command = bare(args);
        pass(
            command.env("DATABASE_URL", url_as(&db.url_through(&address), "courier")),
            file.path().to_str().expect("a path"),
        );
        command
    });
    deliver_one(&db).await;

    set("hunter/%2&").await;
    address.cut();
    shows(&relay, "/health", "degraded").await;
    store("hunter/%2&");
    deliver_one(&db).await;
    // The search for new topics uses a pool.
    crate::waiting(&db, "lab.new", &db.ago(outbox_tests::wait::secs(1))).await;
    super::all_delivered(&db).await;
    if let Db::Postgres(_) = db {
        listens(&db).await;
    }
    shows(&relay, "/ready", "true").await;

    set("hunter 3").await;
    address.cut();
    shows(&relay, "/ready", "false").await;
    let log = relay.stop().await;
    assert!(!log.contains("hunter"), "{log}");
}

async fn a_password_file_is_read_again(db: Db) {
    rotate(&db, "\u{feff}SECRET\r\n", |command, file| {
        command.args(["--password-file", file]);
    })
    .await;
}

async fn a_password_file_is_read_as_editors_save_it(db: Db) {
    let ((_server, db), file) = (server_with_login(&db).await, relay::file(""));
    db.execute("ALTER USER courier PASSWORD '{hunter2'").await;
    let (url, path) = (
        url_as(&db.url(), "courier"),
        file.path().to_str().expect("a path"),
    );
    let utf_16 = Vec::from_iter(
        "\u{feff}{hunter2\r\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes),
    );
    let mut wrong = Vec::new();
    for (contents, expected) in [
        (&utf_16[..], "exit code 0"),
        (b"{hunter2\r\n  \r\n\t", "exit code 0"),
        (b"{hunter2 \n", "white space"),
        (b"{\n\"password\": \"hunter2\",\n}", "expected one line"),
        (b"{hunter\xb2", "save the file as UTF-8"),
        (&utf_16[2..], "gave no password"),
    ] {
        fs::write(path, contents).expect("writes");
        let shown = stats(&url, &["--password-file", path]).await.shown();
        wrong.extend((!shown.contains(expected) || shown.contains("hunter")).then_some(shown));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

async fn a_program_is_run_again(db: Db) {
    let secret = "{\n  \"engine\": \"postgres\",\n  \"username\": \"courier\",\n  \"password\": \"SECRET\"\n}\n";
    rotate(&db, secret, |command, file| {
        command.args(["--password-command", &format!("cat '{file}'")]);
    })
    .await;
}

async fn the_pgpass_file_is_read_again(db: Db) {
    rotate(
        &db,
        "127.0.0.1:*:other:courier:wrong\n127.0.0.1:*:*:courier:SECRET\n",
        |command, file| {
            command.env("PGPASSFILE", file);
        },
    )
    .await;
}

async fn a_token_is_only_sent_over_verified_tls(db: Db) {
    let ((_server, db), pki) = (server_with_login(&db).await, Pki::new());
    for (from, to) in [("server.pem", "server.crt"), ("server.key", "server.key")] {
        install(
            &db,
            to,
            &fs::read_to_string(pki.path(from)).expect("a file"),
        )
        .await;
    }
    for sql in [
        "ALTER USER courier PASSWORD '127.0.0.1'",
        "ALTER SYSTEM SET ssl = on",
        "SELECT pg_reload_conf()",
    ] {
        db.execute(sql).await;
    }
    let login = async |mode: &str, ca: &str| {
        let url = format!(
            "{}?sslmode={mode}&sslrootcert={}",
            url_as(&db.url(), "courier"),
            pki.path(ca)
        );
        stats(
            &url,
            &[
                "--cleartext",
                "--password-command",
                "printenv OUTBOX_LOGIN_HOST",
            ],
        )
        .await
    };
    let unverified = login("verify-ca", "ca.pem").await;
    assert!(
        unverified
            .err
            .contains("error: --cleartext needs verified TLS"),
        "{}",
        unverified.shown()
    );
    assert!(
        login("verify-full", "other.pem")
            .await
            .fails(1)
            .contains("TLS")
    );
    login("verify-full", "ca.pem").await.ok();
}

fn read_packet(client: &mut impl Read) -> Option<Vec<u8>> {
    let mut header = [0; 4];
    client.read_exact(&mut header).ok()?;
    let mut packet = vec![0; u16::from_le_bytes([header[0], header[1]]).into()];
    client.read_exact(&mut packet).ok().map(|()| packet)
}

/// Debian's MariaDB has no plugin that asks for cleartext, so a stand-in does.
#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn mysql_gets_a_cleartext_password_only_with_the_flag() {
    let pki = Pki::new();
    let chain = vec![CertificateDer::from_pem_file(pki.path("server.pem")).expect("a certificate")];
    let key = PrivateKeyDer::from_pem_file(pki.path("server.key")).expect("a key");
    #[allow(
        deprecated,
        reason = "sqlx uses ring too, and two providers make clients panic"
    )]
    let provider = rustls::crypto::ring::default_provider();
    let tls = Arc::new(
        rustls::ServerConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .expect("ring has them")
            .with_no_client_auth()
            .with_single_cert(chain, key)
            .expect("they match"),
    );
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!(
        "mysql://app@{}/shop?ssl-ca={}&ssl-mode=",
        listener.local_addr().expect("an address"),
        pki.path("ca.pem")
    );
    let server = std::thread::spawn(move || {
        [(); 2].map(|()| {
            let (mut client, _) = listener.accept().expect("a client");
            client.write_all(&greeting(true)).expect("greets");
            read_packet(&mut client)?;
            let mut client = rustls::StreamOwned::new(
                rustls::ServerConnection::new(Arc::clone(&tls)).expect("TLS"),
                client,
            );
            read_packet(&mut client)?;
            client
                .write_all(b"\x16\0\0\x03\xfemysql_clear_password\0")
                .expect("asks");
            read_packet(&mut client)
        })
    });
    let options = ["--password-command", "echo '$HOME; token'", "--cleartext"];
    let unverified = stats(&format!("{url}verify_ca"), &options).await;
    assert!(
        unverified
            .err
            .contains("error: --cleartext needs verified TLS"),
        "{}",
        unverified.shown()
    );
    assert!(
        stats(&format!("{url}verify_identity"), &options[..2])
            .await
            .fails(1)
            .contains("add --cleartext")
    );
    stats(&format!("{url}verify_identity"), &options).await;
    assert_eq!(
        server.join().expect("ends"),
        [None, Some(b"$HOME; token\0".to_vec())]
    );
}

#[tokio::test]
async fn a_program_without_a_password_is_reported_without_its_output() {
    let unused = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!(
        "postgres://app@{}/shop",
        unused.local_addr().expect("an address")
    );
    for (program, code, problem) in [
        (
            "sh -c 'echo hunter2; echo hunter2 >&2; exit 3'",
            1,
            "exit status: 3",
        ),
        (
            "sh -c 'echo hunter2; exec sleep 60'",
            1,
            "no password within 5s",
        ),
        ("yes hunter2", 1, "more than 65536 bytes"),
        ("printf 'warning\\nhunter2'", 1, "expected one line"),
        (r#"echo '{"token": "hunter2"}'"#, 1, "with `password`"),
        ("TOKEN=hunter2 vault read", 2, "`env`"),
        ("true", 1, "gave no password"),
        ("./missing hunter2", 1, "cannot be started"),
        (r"'C:\tools\pw.exe' hunter2", 1, r"`C:\tools\pw.exe`"),
        (
            r#""C:\my tools\pw.exe" hunter2"#,
            1,
            r"`C:\my tools\pw.exe`",
        ),
        ("echo 'hunter2", 2, "unclosed quote"),
    ] {
        let ran = stats(&url, &["--password-command", program]).await;
        assert!(
            ran.fails(code).contains(problem) && !ran.err.contains("hunter2"),
            "{}",
            ran.shown()
        );
    }
}
