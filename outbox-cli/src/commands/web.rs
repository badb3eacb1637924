//! `outbox web`.

use crate::{args::Web, database::Database, failure::Failure};

#[cfg(feature = "web")]
pub(crate) async fn web(database: &Database, args: &Web) -> Result<(), Failure> {
    use crate::{
        config::Variables,
        show::{print, safe, tell},
        signal::stopped,
        web::Page,
    };

    let mut secrets = Variables::default();
    let page = match &args.config {
        Some(path) => Page::read(path, &mut secrets)?,
        None => Page::local(args.port),
    };
    let note = |text: &str| tell(&safe(&secrets.hidden_in(text)));
    let redact = |failure: Failure| failure.worded(|text| secrets.hidden_in(text));
    if args.dry_run {
        if let Some(warning) = page.check().await.map_err(redact)? {
            note(&format!("warning: {warning}"));
        }
        return print(&page.report(&secrets));
    }
    let stop = stopped()?;
    let announce = |text: &str| note(&format!("{text}; press Ctrl-C to stop"));
    let server = page.start(database, announce).await.map_err(redact)?;
    stop.await;
    server.stop().await;
    Ok(())
}

#[cfg(not(feature = "web"))]
pub(crate) async fn web(_: &Database, _: &Web) -> Result<(), Failure> {
    Err(Failure::Usage(
        "this build has no web interface; reinstall the command with `--features web`".to_owned(),
    ))
}
