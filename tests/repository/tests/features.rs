//! Sets of the library's features, in a crate that uses them; and what drivers each feature brings along.

use std::{collections::BTreeSet, fs, path::PathBuf};

use serde_json::Value;

/// The packages that are a database's driver, and the features that want them.
const DRIVERS: [(&str, &[&str]); 9] = [
    ("sqlx-mysql", &["mysql", "mysql-rsa"]),
    ("sqlx-postgres", &["postgres"]),
    ("sqlx-sqlite", &["sqlite"]),
    (
        "libsqlite3-sys",
        &["sqlite", "diesel-2-sqlite", "rusqlite-0_43"],
    ),
    (
        "diesel",
        &[
            "diesel-2",
            "diesel-2-mariadb",
            "diesel-2-sqlite",
            "diesel-async-0_10",
        ],
    ),
    ("diesel-async", &["diesel-async-0_10"]),
    ("rusqlite", &["rusqlite-0_43"]),
    ("sea-orm", &["sea-orm-1", "sea-orm-2"]),
    (
        "tokio-postgres",
        &["deadpool-postgres-0_15", "tokio-postgres-0_7"],
    ),
];

/// The features on which most of the library's code depends.
const DATABASES: [&str; 3] = ["mysql", "postgres", "sqlite"];

/// Needs the system's OpenSSL, which not every machine has.
const NOT_HERE: &str = "tls-native-tls";

/// Features that meet in some lines of the library.
const TOGETHER: [&str; 5] = [
    "contracts,garde,sqlite",
    "testing,sqlite",
    "testing,postgres",
    "testing,mysql",
    "postgres,tls-rustls",
];

/// The folder of the workspace.
fn root() -> PathBuf {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..");
    root.canonicalize().expect("the workspace")
}

/// Runs cargo in a folder; what it prints.
fn cargo(folder: &PathBuf, arguments: &[&str]) -> String {
    let ran = outbox_ui_cases::cargo()
        .args(arguments)
        .current_dir(folder)
        .output()
        .expect("cargo runs");
    let told = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "cargo {arguments:?}: {told}");
    String::from_utf8_lossy(&ran.stdout).into_owned()
}

/// The features that a package of the workspace has.
fn features(package: &str) -> Vec<String> {
    let told = cargo(&root(), &["metadata", "--no-deps", "--format-version=1"]);
    let told: Value = serde_json::from_str(&told).expect("JSON");
    let packages = told["packages"].as_array().expect("packages");
    let package = packages.iter().find(|found| found["name"] == package);
    let features = package.expect("the package")["features"].as_object();
    let names = features.expect("features").keys().cloned();
    names
        .filter(|name| name != NOT_HERE && name != "default" && !name.starts_with('_'))
        .collect()
}

/// Requires that the library and a crate that uses it compile with these features and no others, without a warning.
fn compiles(features: &str) {
    let features: Vec<_> = features
        .split(',')
        .filter(|name| !name.is_empty())
        .collect();
    let features: Vec<_> = features
        .iter()
        .map(|name| format!("outbox-consumer/{name}"))
        .collect();
    let features = format!("--features={}", features.join(","));
    // Not by `cargo check`: what is compiled only without a feature is linted nowhere else.
    let lint = [
        "clippy",
        "--quiet",
        "-p",
        "outbox",
        "-p",
        "outbox-consumer",
        &features,
    ];
    let ran = outbox_ui_cases::cargo()
        .args(lint)
        .args(["--", "-D", "warnings"])
        .current_dir(root())
        .output()
        .expect("cargo runs");
    let told = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "{features}: {told}");
}

/// Requires that a user of the library with these features gets the drivers that they name, and no other.
fn brings_only(features: &[&str]) {
    let mut name = format!("consumer-{}", features.join("-"));
    // All features together would exceed the longest file name.
    name.truncate(100);
    let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(&name);
    let manifest = format!(
        "[package]\nname = \"{name}\"\nversion = \"0.1.0\"\nedition = \"2024\"\n\n[workspace]\n\n[dependencies]\n\
         outbox = {{ path = {:?}, features = {features:?} }}\n",
        root().join("outbox")
    );
    fs::create_dir_all(folder.join("src")).expect("a folder");
    fs::write(folder.join("Cargo.toml"), manifest).expect("a file");
    fs::write(folder.join("src/lib.rs"), "").expect("a file");
    fs::copy(root().join("Cargo.lock"), folder.join("Cargo.lock")).expect("a file");

    let tree = cargo(
        &folder,
        &["tree", "--offline", "--prefix=none", "--edges=normal,build"],
    );
    let packages = tree.lines().filter_map(|line| line.split(' ').next());
    let packages: Vec<_> = packages.collect();
    assert!(packages.contains(&"sqlx-core"), "{packages:?}");
    // A C library can stand in one lock file once, whether it is built or not.
    let lock = fs::read_to_string(folder.join("Cargo.lock")).expect("a lock file");
    for (driver, wanted_by) in DRIVERS {
        let wanted = features.iter().any(|name| wanted_by.contains(name));
        assert_eq!(
            packages.contains(&driver),
            wanted,
            "{driver} with {features:?}"
        );
        let locked = lock.contains(&format!("name = \"{driver}\""));
        assert_eq!(
            locked, wanted,
            "{driver} in the lock file with {features:?}"
        );
    }
}

#[test]
fn the_consumer_has_each_feature_of_the_library() {
    assert_eq!(
        features("outbox-consumer"),
        features("outbox"),
        "say in ui-tests/crates/consumer what is done with the feature"
    );
}

#[test]
#[ignore = "needs the crates of all drivers; run scripts/test"]
fn no_feature_pulls_in_another_driver() {
    for feature in features("outbox") {
        brings_only(&[&feature]);
    }
}

/// Each build takes half a minute. So only `scripts/test --full` has one for each feature beside the databases.
#[test]
#[ignore = "takes minutes; run scripts/test --full features"]
fn no_feature_needs_a_database_that_it_does_not_name() {
    compiles("");
    DATABASES.into_iter().for_each(compiles);
    let mut others = features("outbox");
    others.retain(|name| !DATABASES.contains(&name.as_str()));
    if std::env::var_os("OUTBOX_TEST_FULL").is_some() {
        others.iter().for_each(|feature| compiles(feature));
    }
    others.retain(|name| !DATABASES.iter().any(|database| name.starts_with(database)));
    compiles(&others.join(","));
}

#[test]
#[ignore = "takes minutes; run scripts/test --full features"]
fn features_go_together() {
    TOGETHER.into_iter().for_each(compiles);
    let features = features("outbox");
    let all: Vec<_> = features.iter().map(String::as_str).collect();
    brings_only(&all);
    compiles(&all.join(","));
}

/// Cargo compiles a package again for each set of its features, so `cargo test` and `scripts/test` must ask for the same ones.
#[test]
#[ignore = "needs the crates of all drivers and brokers; run scripts/test"]
fn each_dependency_is_built_once() {
    let shared = dependencies(&[
        "--workspace",
        "--exclude=outbox-drivers-tests",
        "--features=outbox-cli/brokers",
    ]);
    let is_shared = |package: &str| shared.iter().any(|(shared, _)| shared == package);
    let default_members = &[][..];
    for build in [default_members, &["-poutbox"], &["-poutbox-featureless"]] {
        let mut other = dependencies(build);
        if build == ["-poutbox-featureless"] {
            other.retain(|(package, _)| !package.starts_with("outbox"));
        }
        other.retain(|(package, features)| {
            is_shared(package) && !shared.contains(&(package.clone(), features.clone()))
        });
        assert!(
            other.is_empty(),
            "{build:?} compiles these again, with the features in brackets; ask for more of them in \
             tests/workspace-hack/Cargo.toml, or for the library in tests/Cargo.toml and outbox/Cargo.toml: {other:#?}"
        );
    }
}

/// The packages of a build, with their features.
fn dependencies(build: &[&str]) -> BTreeSet<(String, String)> {
    let mut arguments = vec![
        "tree",
        "--prefix=none",
        "--edges=normal,build,dev",
        "--format={p} [{f}]",
    ];
    arguments.extend(build);
    let tree = cargo(&root(), &arguments);
    let packages = tree.lines().filter_map(|line| line.split_once(" ["));
    packages
        .map(|(package, features)| {
            let package = package.trim_end_matches(" (proc-macro)").to_owned();
            (package, features.trim_end_matches(" (*)").to_owned())
        })
        .collect()
}
