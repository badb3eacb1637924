//! Links between pages, relative to the URL of the current request.
//!
//! The page does not know where it is mounted, and a proxy may strip a path prefix. Relative links work in all these cases.

/// Builds relative links from the URL of one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Links {
    /// The relative path to the page's root directory. It is empty or ends with a slash.
    folder: String,
    home: String,
}

impl Links {
    /// `path` is the path that the browser sent, and `inner` is the part of it that the page's router received.
    pub(crate) fn new(path: &str, inner: &str) -> Self {
        let inner = inner.trim_start_matches('/');
        if inner.is_empty() {
            // `/outbox` and `/outbox/` both show the overview, but relative links resolve differently from each.
            let name = path.rsplit('/').next().unwrap_or_default();
            return match name {
                "" => Self::at("./", "./"),
                name => Self::at(&format!("{name}/"), name),
            };
        }
        let up = "../".repeat(inner.matches('/').count());
        let mount = path.strip_suffix(inner).unwrap_or_default();
        let mount = mount.trim_end_matches('/');
        let home = match mount.rsplit('/').next().unwrap_or_default() {
            "" => match &*up {
                "" => "./".to_owned(),
                up => up.to_owned(),
            },
            name => format!("{up}../{name}"),
        };
        Self::at(&up, &home)
    }

    fn at(folder: &str, home: &str) -> Self {
        Self {
            folder: folder.to_owned(),
            home: home.to_owned(),
        }
    }

    /// The link to the overview.
    pub(crate) fn home(&self) -> &str {
        &self.home
    }

    /// The link to one of the page's paths, given without a leading slash.
    pub(crate) fn to(&self, path: &str) -> String {
        format!("{}{path}", self.folder)
    }

    /// The link to a path with one query parameter.
    pub(crate) fn with(&self, path: &str, name: &str, value: &str) -> String {
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.append_pair(name, value);
        format!("{}?{}", self.to(path), query.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::Links;

    /// Resolves a relative link as a browser would.
    fn resolved(from: &str, to: &str) -> String {
        let mut parts: Vec<_> = from.split('/').collect();
        parts.pop();
        for part in to.split('/') {
            match part {
                "." => {}
                ".." => drop(parts.pop()),
                part => parts.push(part),
            }
        }
        parts.join("/")
    }

    #[test]
    fn links_resolve_to_the_same_path_from_every_page() {
        for (path, inner, home, dead) in [
            ("/outbox", "/", "/outbox", "/outbox/dead"),
            ("/outbox/dead", "/dead", "/outbox", "/outbox/dead"),
            (
                "/outbox/messages/1",
                "/messages/1",
                "/outbox",
                "/outbox/dead",
            ),
            (
                "/outbox/messages/1/x",
                "/messages/1/x",
                "/outbox",
                "/outbox/dead",
            ),
            ("/a/b/dead", "/dead", "/a/b", "/a/b/dead"),
            ("/", "/", "/", "/dead"),
            ("/dead", "/dead", "/", "/dead"),
            ("/messages/1", "/messages/1", "/", "/dead"),
        ] {
            let links = Links::new(path, inner);
            assert_eq!(resolved(path, links.home()), home, "{path}: {links:?}");
            assert_eq!(resolved(path, &links.to("dead")), dead, "{path}: {links:?}");
        }
    }

    #[test]
    fn query_values_are_encoded() {
        let links = Links::new("/outbox", "/");
        let link = links.with("topic", "name", "a&b=c d/é");
        assert_eq!(link, "outbox/topic?name=a%26b%3Dc+d%2F%C3%A9");
    }
}
