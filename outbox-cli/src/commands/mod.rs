//! The implementations of the subcommands.

mod adopt;
mod amend;
mod contracts;
mod dead;
mod describe;
mod doctor;
mod erase;
mod generate;
mod grants;
mod install;
mod journal;
mod migrate;
mod order;
mod output;
mod pause;
mod plain_sql;
mod purge;
#[cfg(not(feature = "relay"))]
mod relay;
mod scan;
pub(crate) mod schema_files;
mod services;
mod stats;
mod story;
mod subscribers;
pub(crate) mod topics;
mod web;

use crate::{
    args::{Args, Command, Dead},
    database::Database,
    failure::Failure,
};

/// Runs the subcommand that the arguments name.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    #[cfg(any(feature = "relay", feature = "web"))]
    if let Some(is_server) = match &args.command {
        Command::Relay(args) => Some(!args.once && !args.dry_run),
        Command::Web(args) => Some(!args.dry_run),
        _ => None,
    } {
        return match crate::signal::unless_stopped_early(dispatch(args)).await? {
            Some(result) => result,
            None if is_server => Ok(()),
            None => Err(Failure::Failed("stopped during the start".to_owned())),
        };
    }
    dispatch(args).await
}

async fn dispatch(args: Args) -> Result<(), Failure> {
    match &args.command {
        Command::Completions(args) => return install::completions(args),
        Command::ManPages(args) => return install::man_pages(args),
        Command::Check(args) if !args.live => return contracts::check(None, args).await,
        Command::Catalogue(args) => return contracts::catalogue(args),
        Command::Describe(args) => return describe::describe(args),
        Command::Generate(own) => return generate::generate(own, args.database.table.as_deref()),
        _ => {}
    }
    let migrates = matches!(&args.command, Command::Migrate(args) if !args.check);
    let max_payload = match &args.command {
        Command::Dead(Dead::Redrive(args)) => Some(args.max_payload),
        Command::Web(args) => Some(args.max_payload),
        _ => None,
    };
    let database = Database::find(&args.database, migrates)?
        .used_by(&args.who)
        .with_max_payload(max_payload)?;
    match &args.command {
        Command::Migrate(args) if args.print => {}
        Command::Grants(_) | Command::PlainSql(_) => {}
        Command::Doctor(_) => database.check_tls()?,
        Command::Migrate(_) => {
            database.check_tls()?;
            database.reach().await?;
        }
        _ => {
            database.check_tls()?;
            database.reach().await?;
            database.check().await?;
        }
    }
    match args.command {
        Command::Migrate(args) => migrate::migrate(&database, &args).await,
        Command::Grants(args) => grants::grants(&database, &args),
        Command::Doctor(args) => doctor::doctor(&database, &args).await,
        Command::Stats(args) => stats::stats(&database, &args).await,
        Command::Show(args) => story::show(&database, &args).await,
        Command::Find(args) => story::find(&database, &args).await,
        Command::Dead(args) => dead::dead(&database, args).await,
        Command::Cancel(args) => amend::cancel(&database, args).await,
        Command::Reschedule(args) => amend::reschedule(&database, args).await,
        Command::Purge(args) => purge::purge(&database, &args).await,
        Command::Pause(args) => pause::pause(&database, &args).await,
        Command::Resume(args) => pause::resume(&database, &args).await,
        Command::Adopt(args) => adopt::adopt(&database, &args).await,
        Command::Keys(args) => order::keys(&database, &args).await,
        Command::PassOver(args) => order::pass_over(&database, &args).await,
        Command::Ungroup(args) => order::ungroup(&database, &args).await,
        Command::Unorder(args) => order::unorder(&database, &args).await,
        Command::Services(args) => services::services(&database, &args).await,
        Command::Subscribers(args) => subscribers::subscribers(&database, &args).await,
        Command::Unsubscribe(args) => subscribers::unsubscribe(&database, &args).await,
        Command::Replay(args) => subscribers::replay(&database, &args).await,
        Command::Journal(args) => journal::journal(&database, &args).await,
        Command::Erase(args) => erase::erase(&database, &args).await,
        Command::Check(args) => contracts::check(Some(&database), &args).await,
        Command::Catalogue(_)
        | Command::Completions(_)
        | Command::Describe(_)
        | Command::Generate(_)
        | Command::ManPages(_) => {
            unreachable!("it has run without a database")
        }
        Command::Web(args) => web::web(&database, &args).await,
        Command::PlainSql(_) => plain_sql::plain_sql(&database),
        #[cfg(feature = "relay")]
        Command::Relay(args) => crate::relay::relay(database, &args).await,
        #[cfg(not(feature = "relay"))]
        Command::Relay(_) => relay::relay(),
    }
}
