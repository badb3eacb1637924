//! The manual's code for ORMs and models, with the real packages. Run these tests with `scripts/test --full frameworks`.

use outbox_tests::{Db, on_every_database};

use super::project::{Language, Project, read, schema_of, succeeds};
use crate::outbox;

on_every_database! {
    direct: [each_adapter_joins_the_transaction_of_its_orm, a_zod_model_is_published_and_checked, a_pydantic_model_is_published_and_checked],
}

const TSC: &str = "tsc --noEmit --strict --skipLibCheck --module nodenext --types node";

async fn each_adapter_joins_the_transaction_of_its_orm(db: Db) {
    outbox(&db, &["migrate", "--inbox"]).await.ok();
    let project = Project::with_frameworks(Language::TypeScript);
    project.save_files_of(&read("outbox/docs/languages/orms.md"));
    project.write("schemas/v1.json", schema_of("ledger.posted"));
    project.generate(&[]).await.ok();
    let mut prisma = project.command("node node_modules/.bin/prisma generate --no-hints");
    // Prisma would otherwise report its use, look for updates, and download an engine that only migrations need.
    prisma
        .env("CHECKPOINT_DISABLE", "1")
        .env("PRISMA_SCHEMA_ENGINE_BINARY", "/bin/false");
    succeeds(prisma).await;
    succeeds(project.program("adapters", Some(&db)).await).await;
    project.tool(&format!("{TSC} adapters.ts")).await;
}

async fn a_zod_model_is_published_and_checked(db: Db) {
    let project = publishes_and_checks(&db, Language::TypeScript).await;
    project
        .tool(&format!("{TSC} export.ts with_model.ts"))
        .await;
}

async fn a_pydantic_model_is_published_and_checked(db: Db) {
    let project = publishes_and_checks(&db, Language::Python).await;
    project
        .tool("mypy --strict --cache-dir /dev/null with_model.py")
        .await;
}

async fn publishes_and_checks(db: &Db, language: Language) -> Project {
    let (project, page) = (
        Project::with_frameworks(language),
        read("outbox/docs/languages/models.md"),
    );
    let export = async |least: &str| {
        let page = page.replace("min(1)", &format!("min({least})"));
        project.save_files_of(&page.replace("ge=1", &format!("ge={least}")));
        succeeds(
            project
                .program(language.pick("export", "models"), None)
                .await,
        )
        .await;
    };
    export("1").await;
    project.generate(&[]).await.ok();
    succeeds(project.program("with_model", Some(db)).await).await;

    let orders = "describe orders --publishes schemas --external orders.placed --out";
    project
        .outbox(&format!("{orders} deployed/orders.json"))
        .await
        .ok();
    project
        .outbox("describe mailer --handles schemas --out deployed/mailer.json")
        .await
        .ok();
    for (least, code) in [("2", 0), ("0", 4)] {
        export(least).await;
        project.outbox(&format!("{orders} new.json")).await.ok();
        let ran = project.outbox("check new.json --against deployed").await;
        assert_eq!(ran.code, code, "{}", ran.shown());
    }
    project
}
