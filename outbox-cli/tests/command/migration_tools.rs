//! The printed scripts, applied by Flyway, Alembic and Django. Run these tests with `scripts/test --full migration-tools`.

use outbox_tests::{Db, on_every_database};

use crate::{program, run_with, tool_scripts::fits};

on_every_database! {
    unpooled: [
        #[ignore = "belongs to a job; run scripts/test --full migration-tools"]
        the_scripts_fit_flyway,
        #[ignore = "belongs to a job; run scripts/test --full migration-tools"]
        the_scripts_fit_alembic,
        #[ignore = "belongs to a job; run scripts/test --full migration-tools"]
        the_scripts_fit_django,
    ],
}

const PROJECTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/migration-tools");

/// Runs a program that adds its input to a project as the next migration, and then migrates.
async fn fits_project(db: &Db, tool: &str, interpreter: &str, file: &str) {
    let [tools, languages] = ["OUTBOX_TEST_MIGRATION_TOOLS", "OUTBOX_TEST_LANGUAGES"].map(|name| {
        std::env::var(name).expect("`scripts/test --full migration-tools` fetches the tools")
    });
    let folder = tempfile::tempdir().expect("a folder");
    let project = folder.path().join("project");
    fits(db, tool, async |db, n, text| {
        if n == 1 {
            let _ = std::fs::remove_dir_all(&project);
            std::fs::create_dir(&project).expect("a folder");
        }
        let args = [format!("{PROJECTS}/{file}"), db.url(), n.to_string()];
        let args = args.each_ref().map(String::as_str);
        let mut command = program(interpreter, &args);
        command
            .current_dir(&project)
            .env("CLASSPATH", format!("{tools}/jars/*"))
            .env("PYTHONPATH", format!("{tools}/python:{languages}/python"));
        run_with(command, &args, text).await.ok();
    })
    .await;
}

async fn the_scripts_fit_flyway(db: Db) {
    fits_project(&db, "flyway", "java", "WithFlyway.java").await;
}

async fn the_scripts_fit_alembic(db: Db) {
    fits_project(&db, "alembic", "python3", "with_alembic.py").await;
}

async fn the_scripts_fit_django(db: Db) {
    fits_project(&db, "django", "python3", "with_django.py").await;
}
