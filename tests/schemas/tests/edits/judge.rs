//! The part of each generated program that asks serde, the schema test and `outbox check` about a pair of builds.

use std::{collections::BTreeMap, fs, panic::catch_unwind, path::Path};

use outbox::{Message, schema::Service};
use outbox_contracts::{
    check::{self, Options, Verdict},
    service::{Entry, Reader, Service as File},
};
use serde::{Deserialize, Serialize};

use crate::runtime::{Facts, Observed, Random, Step};

/// The number of values that each build writes.
const VALUES: u64 = 300;

/// The result for one edit, or for a first `accept` of the unedited message.
#[derive(Serialize, Deserialize)]
pub(crate) struct Outcome {
    /// The harm that serde shows.
    pub(crate) harm: Option<String>,
    /// Whether the harm is that the build loses a value of its own where serde hides the cause.
    pub(crate) is_own_loss: bool,
    /// The reason for which `accept` fails.
    pub(crate) refusal: Option<String>,
    /// The report of `outbox check`, unless its verdict is safe.
    pub(crate) objection: Option<String>,
}

pub(crate) struct Build {
    /// The ids of the fields and variants that the build writes, of those that it reads, and of its catch-all variants.
    written: &'static [usize],
    read: &'static [usize],
    catch_alls: &'static [usize],
    values: Vec<(String, Facts)>,
    version: u32,
    decode: fn(u32, &str) -> Result<Facts, String>,
    /// Whether a payload lacks a value once it is decoded and written again.
    drops_values: fn(&str) -> bool,
    accept: fn(&str),
    service: Service,
}

/// A fact that does not arrive.
struct Loss {
    /// Its path without the items of lists and maps.
    place: Vec<Step>,
    text: String,
}

impl Build {
    pub(crate) fn of<M: Message + Observed>(
        written: &'static [usize],
        read: &'static [usize],
        catch_alls: &'static [usize],
    ) -> Self {
        let mut values = Vec::new();
        let mut random = Random(1);
        for _ in 0..VALUES {
            let value = M::make(&mut random);
            if let Ok(payload) = serde_json::to_string(&value) {
                values.push((payload, facts(&value)));
            }
        }
        Self {
            written,
            read,
            catch_alls,
            values,
            version: M::VERSION,
            decode: |version, payload| {
                if version == M::VERSION {
                    serde_json::from_str::<M>(payload)
                        .map_err(|error| error.to_string())
                        .and_then(|value| match M::validate(&value) {
                            Ok(()) => Ok(value),
                            Err(invalid) => Err(invalid.to_string()),
                        })
                } else {
                    M::from_earlier(version, payload).map_err(|error| error.to_string())
                }
                .map(|value| facts(&value))
            },
            drops_values: |payload| {
                let again = serde_json::from_str::<M>(payload)
                    .and_then(|value| serde_json::to_string(&value));
                let of = |text: &str| facts(&text.parse::<serde_json::Value>().expect("JSON")).0;
                again.is_ok_and(|again| {
                    let again = of(&again);
                    of(payload)
                        .iter()
                        .any(|(path, text)| !text.is_empty() && !again.contains_key(path))
                })
            },
            accept: outbox::__private::check_schema::<M>,
            service: Service::new("shop").publishes::<M>(),
        }
    }

    pub(crate) fn with_router(self, router: &outbox::Router) -> Self {
        Self {
            service: self.service.router(router),
            ..self
        }
    }

    /// Accepts the message for the first time, and then each edit of it. Prints an [`Outcome`] for each.
    pub(crate) fn judge(&self, edits: &[fn() -> Self]) {
        let first = self.accept(&[]);
        let files = Path::new("schemas/t");
        let saved = ["v1.json", "v1.sample.json"].map(|name| (name, fs::read(files.join(name))));
        let deployed = self.file();
        let is_accepted = first.is_none();
        print(self.unreadable(), first, None);
        for edit in edits.iter().filter(|_| is_accepted) {
            let new = edit();
            let harm = new
                .unreadable()
                .or_else(|| self.harm(&new, self))
                .or_else(|| (new.version == 1).then(|| new.harm(self, self))?);
            let refusal = new.accept(&saved);
            // A step that the test refuses gives no service file.
            let objection = refusal.clone().filter(|_| new.version > 1).or_else(|| {
                let report = check::check(
                    &new.file(),
                    std::slice::from_ref(&deployed),
                    None,
                    &Options::default(),
                );
                (report.verdict != Verdict::Safe).then(|| report.lines().join("\n"))
            });
            print(harm, refusal, objection);
        }
    }

    /// Runs the schema test in a package that has only these files. Returns its error.
    fn accept(&self, files: &[(&str, std::io::Result<Vec<u8>>)]) -> Option<String> {
        // The first message finds no folder.
        let _ = fs::remove_dir_all("schemas");
        for (name, text) in files {
            fs::create_dir_all("schemas/t").expect("a folder");
            let text = text.as_ref().expect("an accepted file");
            fs::write(Path::new("schemas/t").join(name), text).expect("a file");
        }
        let accept = self.accept;
        let failure = catch_unwind(|| accept(".")).err()?;
        Some(*failure.downcast().expect("the test's own message"))
    }

    /// The file of a service that publishes the message and handles it.
    fn file(&self) -> File {
        let mut file = File::from_json(&self.service.to_json()).expect("a service file");
        if !file.reads.is_empty() {
            return file;
        }
        file.reads.push(Reader {
            topic: "t".to_owned(),
            handlers: vec![Entry {
                name: "handle".to_owned(),
                subscriber: None,
                converts: false,
                sends: None,
            }],
            versions: file.publishes.clone(),
            ..Reader::default()
        });
        file
    }

    /// Describes a payload on which the build itself fails, or loses a value, or a part that it never gets back.
    fn unreadable(&self) -> Option<String> {
        let mut arrivals = BTreeMap::new();
        for (payload, meant) in &self.values {
            let losses = match self.losses(self, payload, meant) {
                Ok(losses) => losses,
                Err(error) => return Some(format!("its own {payload} fails: {error}")),
            };
            // A value may fit two variants, and mean the same in both.
            let is_ambiguous = losses
                .iter()
                .any(|loss| matches!(loss.place.last(), Some(Step::Variant(_))));
            if let Some(loss) = losses
                .first()
                .filter(|_| !is_ambiguous || (self.drops_values)(payload))
            {
                return Some(format!("in its own {payload}, {}", loss.text));
            }
            for place in meant.0.keys().map(|path| place(path)) {
                let loss = losses.iter().find(|loss| loss.place == place);
                let text = loss.map(|loss| format!("in its own {payload}, {}", loss.text));
                let known = arrivals.entry(place).or_insert(text.clone());
                *known = known.take().and(text);
            }
        }
        arrivals.into_values().flatten().next()
    }

    /// Describes a payload of this build that harms the reader. A loss that `old` has by itself is not the edit's fault.
    fn harm(&self, reader: &Self, old: &Self) -> Option<String> {
        let own_losses =
            |build: &Self, payload, meant| build.losses(build, payload, meant).unwrap_or_default();
        let old_losses = old.values.iter();
        let old_losses =
            Vec::from_iter(old_losses.flat_map(|(payload, meant)| own_losses(old, payload, meant)));
        self.values.iter().find_map(|(payload, meant)| {
            let losses = match self.losses(reader, payload, meant) {
                Ok(losses) => losses,
                Err(error) => return Some(format!("{payload} fails: {error}")),
            };
            let own = own_losses(self, payload, meant);
            let is_old = |loss: &Loss| {
                [&own, &old_losses].iter().all(|known| {
                    known
                        .iter()
                        .any(|known| loss.place.starts_with(&known.place))
                })
            };
            let loss = losses.into_iter().find(|loss| !is_old(loss))?;
            Some(format!("in {payload}, {}", loss.text))
        })
    }

    /// The definition of harm: the payload fails, or a part that both builds know arrives missing, changed or as another variant.
    fn losses(&self, reader: &Self, payload: &str, meant: &Facts) -> Result<Vec<Loss>, String> {
        let got = (reader.decode)(self.version, payload)?;
        let is_shared = |step: &Step| match step {
            Step::Field(id) | Step::Variant(id) => {
                self.written.contains(id) && reader.read.contains(id)
            }
            Step::Item(_) => true,
        };
        // A variant that only the writer has may reach a catch-all, but no ordinary variant that the writer also has.
        let is_mistaken = |whole: &[Step]| {
            got.0.keys().any(|path| match path.split_last() {
                Some((Step::Variant(id), rest)) if rest == whole && !meant.0.contains_key(path) => {
                    self.written.contains(id) && !reader.catch_alls.contains(id)
                }
                _ => false,
            })
        };
        // A catch-all may yield a value to a variant that the writer lacks.
        let is_understood = |path: &[Step]| {
            let is_catch_all =
                |step: &Step| matches!(step, Step::Variant(id) if self.catch_alls.contains(id));
            path.iter().position(is_catch_all).is_some_and(|at| {
                let mut others = got.0.keys().filter(|other| other.starts_with(&path[..at]));
                others.any(|other| matches!(other.get(at), Some(Step::Variant(id)) if !self.written.contains(id)))
            })
        };
        let is_lost = |(path, value): &(&Vec<Step>, &String)| match path.split_last() {
            Some((last @ Step::Variant(id), whole)) if !is_shared(last) => {
                !self.catch_alls.contains(id) && whole.iter().all(is_shared) && is_mistaken(whole)
            }
            _ if !path.iter().all(is_shared) || is_understood(path) => false,
            _ => match got.0.get(*path) {
                Some(arrived) => arrived != *value,
                None if value.is_empty() => got.0.keys().any(|other| other.starts_with(path)),
                None => true,
            },
        };
        let describe = |(path, value): (&Vec<Step>, &String)| Loss {
            place: place(path),
            text: format!("{path:?} was `{value}` and is {:?}", got.0.get(path)),
        };
        Ok(meant.0.iter().filter(is_lost).map(describe).collect())
    }
}

fn facts(value: &dyn Observed) -> Facts {
    let mut facts = Facts::default();
    value.observe(&[], &mut facts);
    facts
}

fn place(path: &[Step]) -> Vec<Step> {
    let steps = path.iter().filter(|step| !matches!(step, Step::Item(_)));
    steps.cloned().collect()
}

fn print(harm: Option<String>, refusal: Option<String>, objection: Option<String>) {
    let outcome = Outcome {
        is_own_loss: harm.as_ref().is_some_and(|harm| {
            harm.starts_with("in its own")
                || harm.starts_with("its own") && harm.contains("did not match any variant")
        }),
        harm,
        refusal,
        objection,
    };
    eprintln!("outcome: {}", serde_json::json!(outcome));
}
