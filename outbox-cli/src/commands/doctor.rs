//! `outbox doctor`.

use outbox::operator::{Finding, Role};
use serde_json::{Value, json};

use crate::{
    args::Doctor,
    database::{Database, Pool},
    failure::{Failure, for_a_shell},
    show::{counted, print, print_json, safe, wrapped},
};

/// No check can see how the application begins its transactions, so this is not a finding, and does not affect the exit code.
const SQLITE_RULE: &str = "a relay is a second writer to this file, also while it is idle. In all of your programs, use WAL, give every \
    connection a busy timeout, and begin every transaction that writes with BEGIN IMMEDIATE, even if it publishes nothing. Otherwise \
    they can fail with \"database is locked\"";

pub(super) async fn doctor(database: &Database, args: &Doctor) -> Result<(), Failure> {
    match database.reach().await {
        // A pooler that refuses the connection is a finding.
        Err(failure) if failure.text().contains("startup parameter") => {}
        reached => reached?,
    }
    let roles = Vec::from_iter(args.kinds.iter().map(Role::from));
    let mut findings = database.outbox.doctor(&database.handle, &roles).await?;
    for finding in &mut findings {
        finding.fix = for_a_shell(&finding.fix);
    }
    let is_ok = !findings
        .iter()
        .any(|finding| finding.is_error || args.strict);
    let note = matches!(database.pool, Pool::Sqlite(_)).then_some(SQLITE_RULE);
    let printed = if args.json {
        print_json(&json!({
            "ok": is_ok,
            "findings": Vec::from_iter(findings.iter().map(as_json)),
            "notes": note.as_slice(),
        }))
    } else {
        let note = note.map(|note| wrapped(&format!("note: {note}")) + "\n");
        print(&(note.unwrap_or_default() + &report(&findings)))
    };
    match printed {
        // A reader such as `head` must not turn the verdict into a success.
        Ok(()) | Err(Failure::Closed) if !is_ok => Err(Failure::Breaks),
        printed => printed,
    }
}

fn severity(finding: &Finding) -> &'static str {
    if finding.is_error { "error" } else { "warning" }
}

fn as_json(finding: &Finding) -> Value {
    json!({
        "check": finding.check,
        "severity": severity(finding),
        "problem": finding.problem,
        "fix": finding.fix,
        "sql": finding.sql,
    })
}

fn report(findings: &[Finding]) -> String {
    if findings.is_empty() {
        return "no problems found".to_owned();
    }
    let mut text = String::new();
    let mut errors = 0;
    let mut warnings = 0;
    for finding in findings {
        let Finding {
            check,
            problem,
            fix,
            sql,
            ..
        } = finding;
        errors += u64::from(finding.is_error);
        warnings += u64::from(!finding.is_error);
        text += &wrapped(&format!("{} [{check}]: {problem}", severity(finding)));
        text += &wrapped(&format!(
            "fix: {fix}{}",
            if sql.is_empty() { "" } else { ":" }
        ));
        for statement in sql {
            text += &format!("    {}\n", safe(statement));
        }
        text.push('\n');
    }
    format!(
        "{text}{}, {}",
        counted(errors, "error"),
        counted(warnings, "warning")
    )
}
