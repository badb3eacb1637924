//! The bank's books balance after a relay is killed, also when the example is run again.

use std::process::{Command, Output};

mod support;

fn payments() -> Command {
    let mut command = Command::new(support::example("payments"));
    command
        .env_remove("DATABASE_URL")
        .env_remove("OUTBOX_TEST_POSTGRES");
    command
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn without_a_database_it_says_what_to_do() {
    let Output { status, stderr, .. } = payments().output().expect("the example starts");
    assert!(!status.success());
    let said = text(&stderr);
    assert!(
        said.contains("./scripts/test --serve cargo run --example payments"),
        "{said}"
    );
}

mod postgres {
    use sqlx::{AssertSqlSafe, ConnectOptions as _, PgPool};

    use super::{payments, text};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "needs a server; run scripts/test"]
    async fn the_books_balance_after_a_crash() {
        let url = std::env::var("OUTBOX_TEST_POSTGRES")
            .expect("OUTBOX_TEST_POSTGRES names no server; run ./scripts/test, which starts one");
        let server = PgPool::connect(&url).await.expect("the server answers");
        let run = async |sql: String| {
            let done = sqlx::raw_sql(AssertSqlSafe(sql)).execute(&server).await;
            done.expect("the statement runs");
        };
        let name = format!("outbox_test_{}", uuid::Uuid::now_v7().simple());
        run(format!("CREATE DATABASE {name}")).await;
        let database = (*server.connect_options()).clone().database(&name);
        // The example recreates its tables, so it can run again.
        for _ in 0..2 {
            let mut command = payments();
            command.env("DATABASE_URL", database.to_url_lossy().as_str());
            let output = tokio::task::spawn_blocking(move || command.output())
                .await
                .expect("the command is waited for")
                .expect("the example starts");
            let (printed, said) = (text(&output.stdout), text(&output.stderr));
            assert!(
                output.status.success(),
                "it failed: {said}\nafter:\n{printed}"
            );
            for line in [
                "9 settled, 3 rolled back for insufficient funds; messages in the outbox: 9",
                "messages still in the outbox: 9",
                "this relay delivered 9 messages and stopped",
                "receipts written: 9; messages that were handled twice",
                "total of all accounts, unchanged: 40000",
                "settled transfers with a receipt: 9",
                "rolled back transfers with a receipt: 0",
                "dead letters: 0",
            ] {
                assert!(printed.contains(line), "`{line}` is missing in:\n{printed}");
            }
            assert!(
                !printed.contains("have one receipt: 0"),
                "the kill hit no handler:\n{printed}"
            );
        }
        run(format!("DROP DATABASE {name} WITH (FORCE)")).await;
    }
}
