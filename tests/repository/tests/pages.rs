//! Checks the README and the manual: links resolve on a code host and in rustdoc, and the named tests exist.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// A page, and the links that it defines: `[name]: target`.
struct Page {
    path: PathBuf,
    text: String,
    links: BTreeMap<String, String>,
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn definitions(text: &str) -> BTreeMap<String, String> {
    let lines = text.lines().filter_map(|line| {
        let (name, target) = line.strip_prefix('[')?.split_once("]: ")?;
        Some((name.to_owned(), target.to_owned()))
    });
    lines.collect()
}

impl Page {
    fn read(path: PathBuf) -> Self {
        let text = read(&path);
        Self {
            links: definitions(&text),
            path,
            text,
        }
    }

    fn name(&self) -> String {
        self.path
            .file_name()
            .expect("a name")
            .to_string_lossy()
            .into_owned()
    }

    /// The text without its blocks of code and its spans of code.
    fn prose(&self) -> String {
        let blocks = self.text.split("```").step_by(2);
        let spans = blocks.flat_map(|text| text.split('`').step_by(2));
        spans.collect::<Vec<_>>().join("`")
    }

    /// The anchors of the headings. Code hosts, mdBook and rustdoc all derive them in this way, unless two headings are alike.
    fn anchors(&self) -> Vec<String> {
        let lines = self.text.split("```").step_by(2).flat_map(str::lines);
        let headings = lines.filter_map(|line| line.strip_prefix('#'));
        let anchors = headings.map(|heading| {
            let mut anchor = heading.trim_start_matches('#').trim().to_lowercase();
            anchor.retain(|c| c.is_alphanumeric() || " -_".contains(c));
            anchor.replace(' ', "-")
        });
        anchors.collect()
    }
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(folder).expect("a folder");
    entries.map(|entry| entry.expect("an entry").path())
}

/// The pages of all groups, without the index.
fn manual() -> Vec<Page> {
    let groups = entries(&root().join("outbox/docs")).filter(|path| path.is_dir());
    let files = groups.flat_map(|group| entries(&group));
    let pages = files.filter(|path| path.extension().is_some_and(|end| end == "md"));
    let pages: Vec<_> = pages.map(Page::read).collect();
    assert!(
        pages.len() > 30,
        "the manual has only {} pages",
        pages.len()
    );
    pages
}

fn index() -> Page {
    Page::read(root().join("outbox/docs/README.md"))
}

fn readme() -> Page {
    Page::read(root().join("README.md"))
}

#[test]
fn the_index_lists_every_page() {
    let index = index();
    for page in manual() {
        let mut targets = index.links.values();
        assert!(
            targets.any(|target| page.path.ends_with(target)),
            "the index does not list {}",
            page.name()
        );
    }
}

#[test]
fn every_link_leads_to_a_file_and_is_used() {
    for page in manual().into_iter().chain([readme(), index()]) {
        let folder = page.path.parent().expect("a folder");
        for (name, target) in &page.links {
            let (file, _) = target.split_once('#').unwrap_or((target, ""));
            assert!(
                folder.join(file).exists(),
                "{}: `{target}` is not there",
                page.name()
            );
            assert!(
                page.text.contains(&format!("][{name}]")),
                "{}: nothing refers to [{name}]",
                page.name()
            );
        }
        let prose = page.prose();
        for link in prose.split("][").skip(1) {
            let (name, _) = link.split_once(']').expect("a link ends");
            assert!(
                page.links.contains_key(name),
                "{}: [{name}] is not defined",
                page.name()
            );
        }
        for link in prose.split("](").skip(1) {
            assert!(
                link.starts_with("https://"),
                "{}: define the link `{}` at the end of the page, so that rustdoc can lead it to a module",
                page.name(),
                link.split(')').next().unwrap_or_default()
            );
        }
    }
}

/// A link to a section is named `page#section`, and leads to the same heading on a code host, on the site and in rustdoc.
#[test]
fn every_link_to_a_section_leads_to_one_heading() {
    let modules = definitions(&read(&root().join("outbox/src/docs/links.md")));
    let mut sections = 0;
    for page in manual().into_iter().chain([readme(), index()]) {
        for (name, target) in &page.links {
            let link = format!("{}: [{name}]", page.name());
            let Some((file, anchor)) = target.split_once('#') else {
                assert!(!name.contains('#'), "{link} leads to no section");
                continue;
            };
            let anchors = Page::read(page.path.with_file_name(file)).anchors();
            let headings = anchors.iter().filter(|other| *other == anchor).count();
            assert_eq!(headings, 1, "{link} must match one heading of {file}");
            let module = name.strip_suffix(&format!("#{anchor}"));
            let module = module.unwrap_or_else(|| panic!("{link} must end in #{anchor}"));
            let expected = format!("{}#{anchor}", modules[module]);
            assert_eq!(modules.get(name), Some(&expected), "{link} in links.md");
            sections += 1;
        }
    }
    assert!(sections > 200, "only {sections} links lead to a section");
}

/// In rustdoc a page's links are defined before the page, and the first definition counts.
#[test]
fn every_link_has_its_counterpart_in_rustdoc() {
    let modules = definitions(&read(&root().join("outbox/src/docs/links.md")));
    let tests = definitions(&read(&root().join("outbox/src/docs/tests.md")));
    for page in manual().into_iter().chain([readme(), index()]) {
        let counterparts: BTreeSet<_> = match page.name().as_str() {
            "delivery-guarantees.md" => modules.keys().chain(tests.keys()).collect(),
            _ => modules.keys().collect(),
        };
        for name in page.links.keys() {
            assert!(
                counterparts.contains(name),
                "{}: [{name}] is not defined in outbox/src/docs",
                page.name()
            );
        }
    }
}

/// rustdoc hides lines that begin with `# `, and a code host shows them.
#[test]
fn no_program_has_hidden_lines() {
    for page in manual().into_iter().chain([readme(), index()]) {
        let blocks = page.text.split("```").skip(1).step_by(2);
        for block in blocks.filter(|block| block.starts_with("rust")) {
            let hidden = block
                .lines()
                .map(str::trim_start)
                .find(|line| line.starts_with("# ") || *line == "#");
            assert_eq!(hidden, None, "{}", page.name());
        }
    }
}

/// A guarantee names its test and the test's file: `` [`name`][file.rs] ``.
#[test]
fn every_guarantee_has_its_test() {
    let page = Page::read(root().join("outbox/docs/start/delivery-guarantees.md"));
    let mut tests = 0;
    for link in page.text.split("[`").skip(1) {
        let (name, rest) = link.split_once("`][").expect("a name and its file");
        let (file, _) = rest.split_once(']').expect("a link ends");
        if !file.ends_with(".rs") {
            continue;
        }
        let target = &page.links[file];
        let source = read(&page.path.with_file_name(target));
        assert!(
            source.contains(&format!("fn {name}(")),
            "the page names the test `{name}`, which is not in {target}"
        );
        tests += 1;
    }
    assert!(tests > 40, "the page names {tests} tests only");
}
