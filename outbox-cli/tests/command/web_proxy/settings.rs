//! A start and a dry run refuse the same settings, and name the line and the fix.

use outbox_tests::Db;

use super::{Folder, REQUIRED};

#[tokio::test]
async fn unsafe_and_invalid_settings_are_refused() {
    let db = Db::sqlite().await;
    // Each case has its lines separated by `;`, and the error. `PROXY` lacks only an address, and `VALID` lacks nothing.
    let cases = "
        web = true => line 1: `web` must be a table
        [web]; listen = '127.0.0.1:0' => line 2: unknown setting `listen` in [web]
        [web]; port = 70000 => up to 65535
        [web]; port = 0; VALID => line 2: `port` cannot be combined
        PROXY => exactly one of `listen` and `socket`
        VALID listen = '127.0.0.1:0' => exactly one of `listen` and `socket`
        PROXY listen = '127.0.0.1:0' => line 4: anyone who reaches this port
        PROXY listen = '8080' => an IP address and a port
        PROXY listen = '127.0.0.1:0'; socket_mode = '600' => applies only to a `socket`
        VALID socket_mode = '666' => line 5: with this `socket_mode`, every local user
        VALID socket_mode = '777' => `socket_mode` must be
        VALID secret = 'hunter2-hunter2-hunter2-hunter2-' => line 5: the secret must not be written
        VALID secret = '${SHORT}' => at least 32
        VALID secret = '${NOT_SET}' => NOT_SET is not set
        VALID secret_file = 'hunter2' => cannot read `secret_file`
        VALID secret_file = 'outbox.toml' => no spaces
        VALID secret = '${SECRET}'; secret_file = 'a' => not both
        VALID secrets = 'hunter2' => unknown field `secrets`
        [web.proxy]; socket = 's'; user_header = 'u' => needs `hosts`
        [web.proxy]; socket = 's'; user_header = 'u'; hosts = ['*'] => line 4: `hosts` takes
        [web.proxy]; socket = 's'; user_header = 'u'; hosts = ['https://a.test'] => without a scheme
        [web.proxy]; socket = 's'; hosts = ['a'] => needs `user_header`
        [web.proxy]; socket = 's'; hosts = ['a']; user_header = 'X-Outbox-Secret' => no other purpose
        VALID groups_header = 'x-user' => must be different
        VALID groups.a = ['pause'] => needs `groups_header`
        VALID groups_header = 'g'; groups.'' = ['pause'] => one exact name
        VALID groups_header = 'g'; groups.'a,b' = ['pause'] => `groups_separator`
        VALID users.'*' = ['pause'] => without wildcards
        VALID users.ann.lee = ['pause'] => a quoted name
        VALID users.ann = ['all'] => line 5: unknown permission `all`; expected one of see_payloads, redrive
        VALID prefix = 'outbox' => line 5: `prefix` must be
        VALID prefix = '/{id}' => `prefix` must be
        VALID prefix = '/a/../b' => `prefix` must be";
    for case in cases.trim().lines() {
        let (lines, expected) = case.trim().split_once(" => ").expect("two parts");
        let lines = lines
            .replace("VALID", "PROXY socket = 's';")
            .replace("PROXY", REQUIRED);
        let folder = Folder::with(&lines.replace(';', "\n"));
        let dry = if cfg!(feature = "relay") {
            "relay"
        } else {
            "web"
        };
        for args in [&[dry, "--dry-run"][..], &["web"]] {
            let ran = folder.run(&db, args).await;
            let error = ran.fails(2);
            assert!(
                error.contains(expected) && !error.contains("hunter2"),
                "{case}\n{error}"
            );
        }
    }
    let ran = Folder::with("").run(&db, &["web"]).await;
    assert!(ran.fails(2).contains("the [web] table is missing"));
}

#[tokio::test]
async fn a_dry_run_lists_the_grants_and_leaves_no_file() {
    let db = Db::sqlite().await;
    let folder = Folder::with(&format!(
        "{REQUIRED}socket = 's'\nusers.ann = ['run_now', 'cancel', 'dead_letter']"
    ));
    let ran = folder.run(&db, &["web", "--dry-run"]).await;
    assert!(
        ran.ok()
            .contains("user ann    run_now, cancel, dead_letter"),
        "{}",
        ran.out
    );
    assert_eq!(folder.0.path().read_dir().expect("lists").count(), 1);
}
