//! The example `checkout` behaves as the manual's page "Multi-step processes" says.

use std::process::Command;

mod quotes;
mod support;

fn checkout() -> Command {
    let mut command = Command::new(support::example("checkout"));
    command
        .env_remove("DATABASE_URL")
        .env_remove("OUTBOX_TEST_POSTGRES");
    command
}

#[test]
fn without_a_database_the_error_names_the_fix() {
    let output = checkout().output().expect("the example starts");
    assert!(!output.status.success());
    let stderr = String::from_utf8_lossy(&output.stderr);
    let fix = "./scripts/test --serve cargo run --example checkout";
    assert!(stderr.contains(fix), "{stderr}");
}

#[test]
fn the_page_quotes_the_example() {
    let page = include_str!("../../outbox/docs/handle/processes.md");
    let shop = include_str!("../checkout/shop.rs");
    let billing = include_str!("../checkout/billing.rs");
    assert_eq!(quotes::check(page, &[shop, billing]), 5);
}

mod postgres {
    use sqlx::{AssertSqlSafe, ConnectOptions as _, PgPool};

    use super::checkout;

    /// The customer starts with 10000 cents, and the shop must end with exactly the price of the
    /// shipped orders. A deadlock in one of the races would show up as a failed attempt.
    const OUTPUT: &str = "\
1. Billing approves the charge in time.
   order 1: shipped, 2500 cents paid
2. Billing declines the charge.
   order 2: declined, 0 cents paid
3. Billing never answers.
   order 3: awaiting_payment, 0 cents paid
   order 3: timed_out, 0 cents paid
4. Billing approves the charge after the timeout.
   order 4: timed_out, 0 cents paid
   order 4: refunded, 0 cents paid
5. The answer races the timeout, and the answer is first.
   both handlers are waiting for a lock
   order 5: shipped, 3000 cents paid
6. The answer races the timeout, and the timeout is first.
   both handlers are waiting for a lock
   order 6: refunded, 0 cents paid
7. Messages of orders 1 and 4 arrive a second time.
   order 1: shipped, 2500 cents paid
   order 4: refunded, 0 cents paid
8. The totals.
   the customer has 4500 cents and the shop has 5500, 10000 in total
   the shipped orders are worth 5500 cents
   messages left in the outbox: 0
   failed attempts: 0
";

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "needs a server; run scripts/test"]
    async fn orders_finish_and_the_money_balances_without_a_failed_attempt() {
        let url = std::env::var("OUTBOX_TEST_POSTGRES")
            .expect("OUTBOX_TEST_POSTGRES is not set; run ./scripts/test, which starts a server");
        let server = PgPool::connect(&url).await.expect("the server answers");
        let run = async |sql: String| {
            let done = sqlx::raw_sql(AssertSqlSafe(sql)).execute(&server).await;
            done.expect("the statement runs");
        };
        let name = format!("outbox_test_{}", uuid::Uuid::now_v7().simple());
        run(format!("CREATE DATABASE {name}")).await;
        let database = (*server.connect_options()).clone().database(&name);
        // The example recreates its schema, so a second run gives the same result.
        for _ in 0..2 {
            let mut command = checkout();
            command.env("DATABASE_URL", database.to_url_lossy().as_str());
            let output = tokio::task::spawn_blocking(move || command.output())
                .await
                .expect("the task does not panic")
                .expect("the example starts");
            let stdout = String::from_utf8_lossy(&output.stdout);
            let stderr = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success(), "{stderr}\nafter:\n{stdout}");
            assert_eq!(stdout, OUTPUT);
        }
        run(format!("DROP DATABASE {name} WITH (FORCE)")).await;
    }
}
