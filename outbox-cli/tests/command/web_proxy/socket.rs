//! The page on a Unix socket.

use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, symlink},
    path::Path,
};

use outbox_tests::{Db, eventually, wait::LONG};
use tokio::net::UnixStream;

use super::{Answer, Folder, REQUIRED, SECRET, exchange, stop, user};

const WITHOUT_SECRET: &str = "Host: ops.test\nX-User: ann";

async fn get(socket: &Path, headers: &str) -> Answer {
    let stream = eventually(LONG, || UnixStream::connect(socket), Result::is_ok).await;
    exchange(stream.expect("connects"), "GET /", headers, "").await
}

fn mode(socket: &Path) -> u32 {
    socket.metadata().expect("exists").permissions().mode() & 0o777
}

#[tokio::test]
async fn a_stale_socket_is_replaced_and_a_live_one_is_not() {
    let db = Db::sqlite().await;
    let folder = Folder::with(&format!("{REQUIRED}socket = 's'"));
    let socket = folder.0.path().join("s");
    let mut first = folder.start(&db, "web");
    get(&socket, "Host: ops.test").await.is(403);
    assert_eq!(mode(&socket), 0o600);

    let second = folder.run(&db, &["web"]).await;
    assert!(second.fails(1).contains("another process is listening"));
    let dry = folder.run(&db, &["web", "--dry-run"]).await;
    assert!(
        dry.code == 0 && dry.err.contains("in use"),
        "{}",
        dry.shown()
    );
    get(&socket, WITHOUT_SECRET).await.is(200);

    first.kill().await.expect("ends");
    assert!(socket.exists());
    let third = folder.start(&db, "web");
    get(&socket, WITHOUT_SECRET).await.is(200);
    stop(third).await;
    assert!(!socket.exists());
}

#[tokio::test]
async fn a_configured_secret_is_also_required_on_a_socket() {
    let db = Db::sqlite().await;
    let folder = Folder::with(&format!(
        "{REQUIRED}socket = 's'\nsocket_mode = '660'\nsecret_file = 'key'"
    ));
    folder.write("key", &format!("\u{feff}{SECRET}\r\n"));
    let (socket, _process) = (folder.0.path().join("s"), folder.start(&db, "web"));
    get(&socket, WITHOUT_SECRET).await.is(403);
    get(&socket, &user("ann")).await.is(200);
    assert_eq!(mode(&socket), 0o660);
}

#[tokio::test]
async fn unsafe_socket_paths_are_refused_and_left_alone() {
    let (db, folder) = (Db::sqlite().await, Folder::with(""));
    let path = |name| folder.0.path().join(name);
    folder.write("file", "kept");
    symlink("file", path("link")).expect("links");
    fs::create_dir(path("open")).expect("creates");
    fs::set_permissions(path("open"), Permissions::from_mode(0o1777)).expect("changes");
    for (socket, expected) in [
        ("file", "not a socket"),
        ("link", "not a socket"),
        ("open/s", "every user can write"),
        ("missing/s", "No such file"),
        ("", "no file name"),
        (&"s".repeat(200), "too long"),
    ] {
        folder.write("outbox.toml", &format!("{REQUIRED}socket = '{socket}'"));
        for (args, code) in [(&["web", "--dry-run"][..], 2), (&["web"], 1)] {
            let ran = folder.run(&db, args).await;
            assert!(ran.fails(code).contains(expected), "{}", ran.shown());
        }
    }
    assert_eq!(fs::read_to_string(path("link")).expect("reads"), "kept");
}
