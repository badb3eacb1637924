//! The command line.

use crate::{
    Result,
    cases::{CASES, Case},
    database::Kind,
};

const USAGE: &str = "\
usage: benches/compare [OPTION...] [CASE...]

  --on DATABASE       only on postgres, mariadb or sqlite. Can be repeated
  --rounds N          how often each side is measured (default: 3)
  --scale FACTOR      multiplies the number of messages, and the length of a steady load; from 0.001 to 100 (default: 1)
  --peers PROGRAM     also measure the job queues of this `peer` program. `benches/compare --with-peers` builds one
  --released PROGRAM  also measure the library of this `compare` program. `benches/baseline` builds one

Without a CASE, all of these run:
";

pub(crate) struct Options<'a> {
    pub(crate) cases: Vec<&'static Case>,
    pub(crate) databases: Vec<Kind>,
    pub(crate) rounds: usize,
    pub(crate) scale: f64,
    pub(crate) peers: Option<&'a str>,
    pub(crate) released: Option<&'a str>,
}

impl<'a> Options<'a> {
    pub(crate) fn parse(arguments: &[&'a str]) -> Result<Self> {
        let mut options = Self {
            cases: Vec::new(),
            databases: Vec::new(),
            rounds: 3,
            scale: 1.0,
            peers: None,
            released: None,
        };
        let mut arguments = arguments.iter().copied();
        while let Some(argument) = arguments.next() {
            let mut value = || {
                arguments
                    .next()
                    .ok_or(format!("`{argument}` needs a value"))
            };
            match argument {
                "--on" => options.databases.push(Kind::named(value()?)?),
                "--rounds" => match value()?.parse() {
                    Ok(rounds @ 1..) => options.rounds = rounds,
                    _ => return Err("`--rounds` must be a whole number above zero".into()),
                },
                "--scale" => match value()?.parse() {
                    Ok(scale @ 0.001..=100.0) => options.scale = scale,
                    _ => return Err("`--scale` must be a number from 0.001 to 100".into()),
                },
                "--peers" => options.peers = Some(value()?),
                "--released" => options.released = Some(value()?),
                _ if argument.starts_with('-') => return Err(usage().into()),
                name => options.cases.push(Case::named(name)?),
            }
        }
        if options.cases.is_empty() {
            options.cases.extend(CASES);
        }
        if options.databases.is_empty() {
            options.databases.extend(Kind::ALL);
        }
        Ok(options)
    }
}

fn usage() -> String {
    let cases = CASES.iter().map(|case| {
        let databases = Vec::from_iter(case.databases.iter().map(|kind| kind.name()));
        format!(
            "\n  {:18}{} ({})",
            case.name,
            case.about,
            databases.join(", ")
        )
    });
    USAGE.to_owned() + &String::from_iter(cases)
}
