//! `scripts/lib/inputs.txt` assigns every file to the jobs that depend on it, and `scripts/test --full --since` applies that.

use std::{collections::BTreeSet, path::Path, process::Command};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// Runs a script that must succeed, and returns the first word of each line of its output.
fn run(folder: impl AsRef<Path>, script: &str) -> BTreeSet<String> {
    let ran = Command::new("bash")
        .args([
            "-euo",
            "pipefail",
            "-c",
            &format!("source \"$ROOT/scripts/lib/inputs.sh\"; {script}"),
        ])
        .current_dir(folder)
        .env("ROOT", ROOT)
        .env_remove("CARGO_TARGET_DIR")
        .output()
        .expect("bash runs");
    assert!(ran.status.success(), "{script}: {ran:?}");
    let output = String::from_utf8_lossy(&ran.stdout);
    output
        .lines()
        .filter_map(|line| line.split_whitespace().next())
        .map(str::to_owned)
        .collect()
}

fn jobs_of(file: &str) -> BTreeSet<String> {
    run(ROOT, &format!("ls {file} | with_jobs"))
}

#[test]
fn every_file_has_a_rule_and_every_job_has_inputs() {
    let unassigned = run(ROOT, "git ls-files | with_jobs | sed -n 's/^unassigned//p'");
    assert!(
        unassigned.is_empty(),
        "add these files to scripts/lib/inputs.txt: {unassigned:?}"
    );
    let jobs = run(ROOT, "scripts/test --full --list");
    assert_eq!(run(ROOT, "git ls-files | with_jobs | grep -v ^none"), jobs);
    assert_eq!(jobs_of("Cargo.lock"), jobs);
    assert!(run(ROOT, "echo new/file | with_jobs").contains("unassigned"));
}

#[test]
fn a_file_affects_only_the_jobs_that_exercise_it() {
    assert_eq!(
        Vec::from_iter(jobs_of("outbox/docs/*/*")),
        [
            "adoption",
            "debezium",
            "diesel-async",
            "frameworks",
            "packages"
        ]
    );
    let claims = jobs_of("outbox/src/relay/claim/*");
    assert!(
        claims.contains("postgres") && !claims.contains("kafka") && !claims.contains("packages")
    );
    for file in ["receive/read.rs", "deliver/call.rs"] {
        let jobs = jobs_of(&format!("outbox/src/relay/{file}"));
        assert!(jobs.contains("brokers") && jobs.contains("kafka"), "{file}");
    }
}

#[test]
fn a_test_with_a_full_size_affects_a_job_that_uses_it() {
    for file in run(
        ROOT,
        r"git grep -lE 'scaled\(|OUTBOX_TEST_FULL' tests/tests",
    ) {
        let jobs = jobs_of(&file);
        assert!(
            jobs.contains("large-postgres") || jobs.contains("random-postgres"),
            "{file}"
        );
    }
}

/// A repository in which the jobs `kafka` and `packages` have passed.
fn repository() -> tempfile::TempDir {
    let copy = tempfile::tempdir().expect("a folder");
    let prepare = r#"cp -r "$ROOT"/{scripts,Cargo.toml,Cargo.lock,.gitignore} .
        echo 'run_full() { echo "ran $1"; }' >>scripts/lib/jobs.sh
        git init -q; git add .; git -c user.name=a -c user.email=a@example.com -c commit.gpgsign=false commit -qm first
        scripts/test --full kafka packages"#;
    run(&copy, prepare);
    copy
}

#[test]
fn another_clone_resumes_from_the_jobs_that_passed_on_committed_files() {
    let script = "{
            echo text >CHANGELOG.md; scripts/test --full packages editor; rm CHANGELOG.md
            sed -i 's/^passed/FAILED/' target/jobs/full/editor.result
            scripts/test --full --record; rm target/jobs/full/*
            echo >>scripts/kafka; scripts/test --full kafka; git checkout scripts/kafka
        } >&2
        scripts/test --full --resume kafka packages editor | sed -n 's/^ran//p'";
    let copy = repository();
    assert_eq!(Vec::from_iter(run(&copy, script)), ["editor", "packages"]);
    run(
        &copy,
        "echo true >>scripts/kafka; ! scripts/test --full --status kafka",
    );
}

#[test]
fn results_stay_valid_until_their_inputs_change() {
    let copy = repository();
    let listed = |change: &str| {
        Vec::from_iter(run(
            &copy,
            &format!("{change}; scripts/test --full --since HEAD --list"),
        ))
    };
    let resumed = || {
        Vec::from_iter(run(
            &copy,
            "scripts/test --full --resume kafka packages | sed -n 's/^ran//p'",
        ))
    };

    let release = r#"sed -i -E 's/^version = .*/version = "9.9.9"/; /^outbox/ s/"=[^"]*"/"=9.9.9"/' Cargo.toml
        sed -i '/^name = "outbox"$/ { n; s/".*"/"9.9.9"/ }' Cargo.lock"#;
    assert!(listed(release).is_empty() && resumed().is_empty());
    // A crate's manifest decides which jobs its own entry affects.
    assert!(
        listed(r#"sed -i '/^name = "outbox-kafka"$/,/^$/ { /humantime/d }' Cargo.lock"#).is_empty()
    );
    let other_version =
        r#"sed -i -E '/^name = "outbox/,/^$/ s/^( "[^ ]+) .*/\1 9.9.9",/' Cargo.lock"#;
    assert!(listed(other_version).len() > 30);
    run(&copy, "git checkout -q Cargo.lock");
    assert_eq!(listed("echo text >CHANGELOG.md"), ["packages"]);
    run(&copy, "! scripts/test --full --status packages");
    assert_eq!(resumed(), ["packages"]);
    assert!(listed(r#"sed -i '/^name = "tokio"$/ { n; s/".*"/"9.9.9"/ }' Cargo.lock"#).len() > 30);
    assert_eq!(resumed(), ["kafka", "packages"]);
    run(&copy, "! scripts/test --full --since unknown --list");
}
