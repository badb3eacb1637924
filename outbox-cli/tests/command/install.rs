//! Completions and man pages.

use crate::{bare, run_with};

#[tokio::test]
async fn completions_and_man_pages_need_no_database() {
    let args = ["completions", "bash"];
    assert!(
        run_with(bare(&args), &args, "")
            .await
            .ok()
            .contains("--dry-run")
    );

    let folder = tempfile::tempdir().expect("a folder");
    let args = ["man-pages", folder.path().to_str().expect("a path")];
    run_with(bare(&args), &args, "").await.ok();
    let page = std::fs::read_to_string(folder.path().join("outbox-relay.1"));
    assert!(page.expect("a page").contains("Forward messages"));
}
