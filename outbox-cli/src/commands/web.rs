//! `outbox web`.

use crate::{args::Web, database::Database, failure::Failure};

#[cfg(feature = "web")]
pub(crate) async fn web(database: &Database, args: &Web) -> Result<(), Failure> {
    use crate::{
        database::each,
        show::{print, tell},
    };

    // The journal needs a name.
    let user = || std::env::var("USER").ok().filter(|user| !user.is_empty());
    let name = database.operator.clone().or_else(user);
    let name = name.unwrap_or_else(|| "operator".to_owned());
    let page = each!(database, pool => outbox_web::builder(pool));
    let page = page.outbox(database.outbox.clone());
    let page = page.local(&name, args.port).await.map_err(|error| {
        Failure::Failed(format!("cannot listen on port {}: {error}", args.port))
    })?;
    print(page.url())?;
    tell(
        "open this URL in a browser; anyone on this machine who has it gets full access; press Ctrl-C to stop",
    );
    let stopped = async { drop(tokio::signal::ctrl_c().await) };
    let served = page.serve(stopped).await;
    served.map_err(|error| Failure::Failed(format!("the web server failed: {error}")))
}

#[cfg(not(feature = "web"))]
pub(crate) async fn web(_: &Database, _: &Web) -> Result<(), Failure> {
    Err(Failure::Usage(
        "this build has no web interface; reinstall the command with `--features web`".to_owned(),
    ))
}
