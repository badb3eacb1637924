//! The builder's setting for hooks around handlers.

use crate::{
    handler::{Call, IntoOutcome},
    relay::RelayBuilder,
};

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
    /// Runs a hook around every call of a handler, for example to set a task-local or to report errors. Default: none.
    ///
    /// The hook returns `()` or a `Result`, like a handler. It can fail an attempt, but can't make one succeed:
    ///
    /// * If the handler fails, the relay acts on the handler's result, whatever the hook returns.
    /// * Otherwise, an error or a panic of the hook fails the attempt, for all messages of a batch.
    /// * If the hook returns before [`Call::run`] has finished, the attempt fails, and the handler is cancelled.
    ///
    /// The hook's time counts towards the handler's timeout. The message is decoded, and the handler's other arguments are extracted,
    /// before the hook runs. Forwards have no hook. If you add several hooks, the first one is the outermost.
    ///
    /// The future can't borrow from the closure. To use a captured value, write `move |call| { let x = x.clone(); async move { .. } }`.
    ///
    /// ```no_run
    /// tokio::task_local! { static TENANT: Option<String>; }
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let relay = outbox::Relay::builder("shop", pool, router)
    ///     .around(|call| async move {
    ///         let (handler, tenant) = (call.handler(), call.header("tenant").map(str::to_owned));
    ///         if let Err(error) = TENANT.scope(tenant, call.run()).await {
    ///             eprintln!("{handler} failed: {error}");
    ///         }
    ///     })
    ///     .build()
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias("middleware", "layer"))]
    #[rustfmt::skip] // The compiler quotes the line with the bound to a caller whose async closure captures a value.
    pub fn around<F>(
        mut self,
        hook: impl Fn(Call) -> F + Send + Sync + 'static, // `move |call| { let x = x.clone(); async move { .. } }`
    ) -> Self
    where
        F: Future<Output: IntoOutcome> + Send + 'static,
    {
        self.config.hooks.push(hook);
        self
    }
}
