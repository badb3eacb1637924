//! Type checkers and linters accept the generated code and the programs that use it, and refuse the mistakes.

use outbox_tests::scaled;

use super::{
    existing::add_cases,
    project::{Language, Project, succeeds},
};

const DIALECTS: [&str; 2] = ["--dialect", "postgres,mysql,sqlite"];

#[tokio::test]
#[ignore = "needs Node and Python; run scripts/test"]
async fn typescript_passes_tsc_and_eslint_and_mistakes_fail() {
    let project = Project::generated(Language::TypeScript, &[]).await;
    add_cases(&project, &DIALECTS).await;
    project.copy("outbox-generate/runtime/typescript", "runtime/");
    succeeds(project.program("mistakes", None).await).await;
    project.tool("tsc").await;
    project
        .tool("eslint --max-warnings 0 --ignore-pattern built")
        .await;
}

#[tokio::test]
#[ignore = "needs Node and Python; run scripts/test"]
async fn python_passes_mypy_and_ruff_and_mistakes_fail() {
    let project = Project::generated(Language::Python, &[]).await;
    add_cases(&project, &DIALECTS).await;
    project.copy("outbox-generate/runtime/python", "runtime/");
    succeeds(project.program("mistakes", None).await).await;
    project.tool("ruff check").await;
    // The other programs import the drivers, whose types take mypy much longer than everything else.
    let files = ["outbox.py mistakes.py runtime", "."][scaled(0, 1)];
    project
        .tool(&format!("mypy --strict --cache-dir /dev/null {files}"))
        .await;
}
