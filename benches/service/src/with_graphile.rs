use graphile_worker::{IntoTaskHandlerResult, TaskHandler, WorkerContext, WorkerOptions};
use sqlx::{PgConnection, PgPool, types::Json};

use crate::{Order, Result, confirm};

impl TaskHandler for Order {
    const IDENTIFIER: &'static str = "order";

    async fn run(self, _: WorkerContext) -> impl IntoTaskHandlerResult {
        confirm(&self);
    }
}

pub async fn publish(order: Order, tx: &mut PgConnection) -> Result {
    sqlx::query("SELECT graphile_worker.add_job('order', $1::json)")
        .bind(Json(order))
        .execute(tx)
        .await?;
    Ok(())
}

pub async fn deliver(pool: PgPool) -> Result {
    let options = WorkerOptions::default().pg_pool(pool).define_job::<Order>();
    let worker = options.init().await?;
    Ok(worker.run().await?)
}
