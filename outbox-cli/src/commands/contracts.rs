//! `outbox check` and `outbox catalogue`, which read service files.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use outbox_contracts::{
    build::Build,
    catalogue::Catalogue,
    check::{self, Live, Options, Relay, Route, Stored, Verdict},
    file, package,
    service::Service,
};

use crate::{
    args,
    database::Database,
    failure::Failure,
    show::{print, print_json, safe},
};

pub(super) async fn check(database: Option<&Database>, args: &args::Check) -> Result<(), Failure> {
    let mut new = read(&args.file)?;
    // Only `outbox describe` writes these two, and its files describe no Rust package.
    if new.routing.relay.is_none() && !new.routing.direct {
        new.package_topics = package_topics(&args.file)?;
    }
    let mut deployed = Vec::new();
    let mut names = Vec::new();
    let mut empty = Vec::new();
    for place in args.against.iter().flatten() {
        let files = files_in(place)?;
        // The folder is still empty for the very first service.
        let is_missing = files.is_empty() && !(args.first_deploy && place.is_dir());
        empty.extend(is_missing.then(|| place.display().to_string()));
        // The checked file must not pass for its own deployed build.
        let is_other = |file: &&PathBuf| file.canonicalize().ok() != args.file.canonicalize().ok();
        for file in files.iter().filter(is_other) {
            deployed.push(read(file)?);
            names.push(file.display().to_string());
        }
    }
    // A shell can expand a pattern to nothing.
    empty.extend(
        args.against
            .as_ref()
            .is_some_and(Vec::is_empty)
            .then(|| "--against".to_owned()),
    );
    let live = match database {
        Some(database) => Some(live(database).await?),
        None => None,
    };
    let allowances_file = args.file.with_extension("allowed");
    let options = Options {
        files: names,
        expected: args.expect.clone(),
        is_first_deploy: args.first_deploy,
        allowances: allowances(&allowances_file)?,
        allowances_file: allowances_file.display().to_string(),
    };
    let mut report = check::check_builds(&new, &deployed, live.as_ref(), &options);
    empty.iter().for_each(|place| report.lacks_files(place));
    let printed = if args.json {
        print_json(&serde_json::json!(report))
    } else {
        print(&Vec::from_iter(report.lines().iter().map(|line| safe(line))).join("\n"))
    };
    // A closed pipe must not turn a bad verdict into a success.
    match report.verdict {
        Verdict::Breaks => Err(Failure::Breaks),
        Verdict::Unknown => Err(Failure::Unknown),
        Verdict::Safe => printed,
    }
}

/// Reads the first word of each line. The rest is a comment.
fn allowances(path: &Path) -> Result<Vec<String>, Failure> {
    match file::read(path) {
        Ok(text) => Ok(text
            .lines()
            .filter_map(|line| Some(line.split_whitespace().next()?.to_owned()))
            .collect()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(Failure::Usage(format!("{}: {error}", path.display()))),
    }
}

/// The topics of the Rust package that contains the service file. A copy outside its package has none.
fn package_topics(file: &Path) -> Result<Vec<String>, Failure> {
    let file = file.canonicalize().unwrap_or_default();
    let Some(root) = file
        .ancestors()
        .skip(1)
        .find(|folder| folder.join("Cargo.toml").is_file())
    else {
        return Ok(Vec::new());
    };
    let folders = package::topic_folders(root).map_err(Failure::Usage)?;
    Ok(folders.into_iter().map(|folder| folder.topic).collect())
}

async fn live(database: &Database) -> Result<Live, Failure> {
    let inventory = database.outbox.inventory(&database.handle).await?;
    let relays = inventory.relays.into_iter().map(|relay| Relay {
        name: relay.name.unwrap_or_else(|| relay.id.to_string()),
        service: match relay.service_file {
            Some(text) => Service::from_json(&text)
                .map_err(|why| format!("its service file can't be read: {why}")),
            None => Err("it has registered no service file".to_owned()),
        },
        routes: Vec::from_iter(relay.routes.into_iter().map(|served| {
            (
                Route {
                    topic: served.topic,
                    subscriber: served.subscriber,
                    version: served.version,
                },
                served.is_typed,
            )
        })),
    });
    let stored = inventory.stored.into_iter().map(|stored| Stored {
        route: Route {
            topic: stored.topic,
            subscriber: stored.subscriber,
            version: stored.version,
        },
        count: stored.count,
        ids: stored.ids.iter().map(ToString::to_string).collect(),
    });
    Ok(Live {
        relays: relays.collect(),
        stored: stored.collect(),
    })
}

pub(super) fn catalogue(args: &args::Catalogue) -> Result<(), Failure> {
    let mut services = Vec::new();
    for place in &args.files {
        let files = files_in(place)?;
        if files.is_empty() {
            return Err(Failure::Usage(format!(
                "`{}` matches no service file; correct the path",
                place.display()
            )));
        }
        for file in files {
            services.push(read(&file)?.service);
        }
    }
    let catalogue = Catalogue::new(&args.title, &services);
    for (name, text) in [
        ("index.html", catalogue.page().map_err(Failure::Usage)?),
        (
            "asyncapi.json",
            format!("{:#}\n", catalogue.asyncapi(&args.api_version)),
        ),
    ] {
        // A web server that serves the folder never sees half a file.
        let draft = args.out.join(format!(".{name}.{}", std::process::id()));
        let path = args.out.join(name);
        let written = fs::create_dir_all(&args.out)
            .and_then(|()| fs::write(&draft, text))
            .and_then(|()| fs::rename(&draft, &path));
        if let Err(error) = written {
            let _ = fs::remove_file(&draft);
            return Err(Failure::Failed(format!(
                "cannot write {}: {error}",
                path.display()
            )));
        }
    }
    print(&safe(&format!(
        "wrote index.html and asyncapi.json to {}",
        args.out.display()
    )))
}

fn read(path: &Path) -> Result<Build, Failure> {
    let build = file::read(path)
        .map_err(|error| error.to_string())
        .and_then(|text| Build::from_json(&text));
    build.map_err(|why| Failure::Usage(format!("{}: {why}", path.display())))
}

/// Returns a file itself, or the JSON files in a folder and its subfolders, except hidden ones. A missing path has no files.
pub(super) fn files_in(place: &Path) -> Result<Vec<PathBuf>, Failure> {
    let unreadable = |error: io::Error| Failure::Usage(format!("{}: {error}", place.display()));
    if !place.is_dir() {
        return Ok(Vec::from_iter(
            place
                .try_exists()
                .map_err(unreadable)?
                .then(|| place.to_owned()),
        ));
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(place).map_err(unreadable)? {
        let entry = entry.map_err(unreadable)?;
        let path = entry.path();
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        // An error here also ends a cycle of links.
        if path
            .metadata()
            .map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))?
            .is_dir()
        {
            files.extend(files_in(&path)?);
        } else if path
            .extension()
            .is_some_and(|extension| extension.eq_ignore_ascii_case("json"))
        {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}
