//! A headless Chromium for each test. Like a user, it finds links, buttons and fields by their text.

use std::{
    io::{BufRead as _, BufReader},
    os::unix::{fs::MetadataExt as _, process::CommandExt as _},
    path::Path,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use tempfile::TempDir;

/// A timeout that is long enough for a page to load on a busy machine.
const LONG: Duration = Duration::from_mins(2);

/// Chromium with a fresh profile, and the ChromeDriver that controls it. Dropping this value ends both.
pub(crate) struct Browser {
    driver: Child,
    client: reqwest::Client,
    session: String,
    _profile: TempDir,
}

/// The browser's settings.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setup {
    pub(crate) scripts: bool,
    pub(crate) width: u32,
    pub(crate) height: u32,
    pub(crate) dark: bool,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            scripts: true,
            width: 1100,
            height: 800,
            dark: false,
        }
    }
}

impl Browser {
    /// # Panics
    ///
    /// Panics if Chromium or ChromeDriver is missing. `scripts/setup` installs them.
    pub(crate) async fn start(setup: Setup) -> Self {
        let (driver, port) = start_driver();
        let profile = tempfile::tempdir().expect("a folder");
        #[allow(
            deprecated,
            reason = "sqlx uses ring too, and two providers make clients panic"
        )]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let client = reqwest::Client::builder().no_proxy().timeout(LONG).build();
        let mut browser = Self {
            driver,
            client: client.expect("a client"),
            session: format!("http://127.0.0.1:{port}/session"),
            _profile: profile,
        };
        let options = options(setup, browser._profile.path());
        let capabilities =
            json!({"capabilities": {"alwaysMatch": {"goog:chromeOptions": options}}});
        let begun = browser.ask("", capabilities).await.expect("a session");
        let id = begun["sessionId"].as_str().expect("an id").to_owned();
        browser.session = format!("{}/{id}", browser.session);
        browser
    }

    /// Opens a URL.
    pub(crate) async fn open(&self, url: &str) {
        let opened = self.ask("url", json!({"url": url})).await;
        opened.unwrap_or_else(|error| panic!("{url}: {error}"));
    }

    /// Presses the browser's Back button.
    pub(crate) async fn back(&self) {
        self.ask("back", json!({})).await.expect("goes back");
    }

    /// Reloads the page, and agrees to submit its form again.
    pub(crate) async fn reload(&self) {
        self.ask("refresh", json!({})).await.expect("reloads");
    }

    /// Runs these steps in a new tab, and then returns to the current one.
    pub(crate) async fn in_another_tab(&self, steps: impl Future<Output = ()>) {
        let current = self.get("window").await.expect("a tab");
        let new = self.ask("window/new", json!({"type": "tab"})).await;
        let switch = async |tab: &Value| self.ask("window", json!({"handle": tab})).await;
        switch(&new.expect("a tab")["handle"])
            .await
            .expect("switches");
        steps.await;
        switch(&current).await.expect("switches back");
    }

    /// Waits until the page shows this text.
    #[track_caller]
    pub(crate) fn sees(&self, text: &str) -> impl Future<Output = String> {
        self.until(move |shown| shown.contains(text), format!("no {text:?}"))
    }

    /// Waits until the page does not show this text any more.
    #[track_caller]
    pub(crate) fn misses(&self, text: &str) -> impl Future<Output = String> {
        self.until(
            move |shown| !shown.contains(text),
            format!("still {text:?}"),
        )
    }

    #[track_caller]
    fn until(&self, is_there: impl Fn(&str) -> bool, what: String) -> impl Future<Output = String> {
        let (began, caller) = (Instant::now(), std::panic::Location::caller());
        async move {
            loop {
                let shown = self.shown().await;
                if is_there(&shown) {
                    return shown;
                }
                assert!(began.elapsed() < LONG, "{what} at {caller}, but:\n{shown}");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }

    /// The page's visible text.
    pub(crate) async fn shown(&self) -> String {
        // The page may still be loading.
        match self.element("//body").await {
            Ok(body) => self.text_of(&body).await.unwrap_or_default(),
            Err(_) => String::new(),
        }
    }

    async fn text_of(&self, element: &str) -> Result<String, String> {
        let text = self.get(&format!("element/{element}/text")).await?;
        Ok(text.as_str().unwrap_or_default().to_owned())
    }

    /// Presses the first button or link with exactly this text.
    #[track_caller]
    pub(crate) fn press(&self, text: &str) -> impl Future<Output = ()> {
        self.press_in("//body", text)
    }

    /// Like `press`, but only within the part of the page that `part` selects.
    #[track_caller]
    pub(crate) fn press_in(&self, part: &str, text: &str) -> impl Future<Output = ()> {
        let text = format!("[normalize-space()='{text}']");
        let path = format!("({part}//button{text} | {part}//a{text})[1]");
        self.act(path, "click", json!({}))
    }

    /// Clicks the checkbox with this label.
    #[track_caller]
    pub(crate) fn tick(&self, label: &str) -> impl Future<Output = ()> {
        self.act(
            format!("//input[@aria-label='{label}']"),
            "click",
            json!({}),
        )
    }

    /// Presses the Enter key on the checkbox with this label.
    #[track_caller]
    pub(crate) fn enter_on(&self, label: &str) -> impl Future<Output = ()> {
        self.act(
            format!("//input[@aria-label='{label}']"),
            "value",
            json!({"text": "\u{e007}"}),
        )
    }

    /// Types into the field with this label.
    #[track_caller]
    pub(crate) fn fill(&self, label: &str, text: &str) -> impl Future<Output = ()> {
        let path = format!(
            "//label[contains(normalize-space(), '{label}')]//*[self::input or self::textarea]"
        );
        let text = json!({"text": text});
        async move {
            self.act(path.clone(), "clear", json!({})).await;
            self.act(path, "value", text).await;
        }
    }

    /// Retries until the action succeeds, because a refresh can replace the element at any time.
    #[track_caller]
    fn act(&self, path: String, action: &'static str, with: Value) -> impl Future<Output = ()> {
        let (began, caller) = (Instant::now(), std::panic::Location::caller());
        async move {
            loop {
                let acted = match self.element(&path).await {
                    Ok(element) => {
                        let path = format!("element/{element}/{action}");
                        self.ask(&path, with.clone()).await.map(drop)
                    }
                    Err(error) => Err(error),
                };
                let Err(error) = acted else { return };
                if began.elapsed() > LONG {
                    let shown = self.shown().await;
                    panic!("no {action} of {path} at {caller}: {error}\n{shown}");
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }

    async fn element(&self, path: &str) -> Result<String, String> {
        let found = self
            .ask("element", json!({"using": "xpath", "value": path}))
            .await?;
        let id = found.as_object().and_then(|found| found.values().next());
        let id = id.and_then(Value::as_str);
        id.map(str::to_owned).ok_or_else(|| format!("{found}"))
    }

    /// Evaluates a JavaScript expression in the page.
    pub(crate) async fn eval(&self, expression: &str) -> Value {
        let script = json!({"script": format!("return {expression}"), "args": []});
        let value = self.ask("execute/sync", script).await;
        value.unwrap_or_else(|error| panic!("{expression}: {error}"))
    }

    pub(crate) async fn address(&self) -> String {
        let address = self.get("url").await.expect("an address");
        address.as_str().unwrap_or_default().to_owned()
    }

    /// Saves a screenshot, if `OUTBOX_TEST_PICTURES` names a folder.
    pub(crate) async fn keep_picture(&self, name: &str) {
        let Some(folder) = std::env::var_os("OUTBOX_TEST_PICTURES") else {
            return;
        };
        let picture = self.get("screenshot").await.expect("a picture");
        let picture = BASE64_STANDARD.decode(picture.as_str().unwrap_or_default());
        // Tests run in the folder of their package.
        let path = Path::new("..").join(folder).join(name);
        std::fs::write(path, picture.expect("base64")).expect("the picture is written");
    }

    async fn ask(&self, path: &str, body: Value) -> Result<Value, String> {
        let url = format!("{}/{path}", self.session);
        let request = self.client.post(url.trim_end_matches('/'));
        answer(request.body(body.to_string())).await
    }

    async fn get(&self, path: &str) -> Result<Value, String> {
        answer(self.client.get(format!("{}/{path}", self.session))).await
    }

    /// Closes the browser.
    pub(crate) async fn close(self) {
        let closed = answer(self.client.delete(&self.session)).await;
        closed.expect("the browser ends");
    }
}

/// Starts a ChromeDriver and returns it with its port. It occasionally exits without reporting a port, so this retries.
fn start_driver() -> (Child, u16) {
    let mut said = Vec::new();
    for _ in 0..5 {
        let mut driver = Command::new("chromedriver")
            .arg("--port=0")
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            // A separate process group lets `drop` kill the browser's processes too.
            .process_group(0)
            .spawn()
            .expect("chromedriver starts; `scripts/setup` installs it");
        let lines = BufReader::new(driver.stdout.take().expect("its output")).lines();
        let port = lines.map_while(Result::ok).find_map(|line| {
            said.push(line.clone());
            let (_, port) = line.split_once("started successfully on port ")?;
            port.trim_end_matches('.').parse::<u16>().ok()
        });
        if let Some(port) = port {
            return (driver, port);
        }
        let ended = driver.wait();
        said.push(format!("{ended:?}"));
    }
    panic!("chromedriver did not report a port: {said:#?}");
}

async fn answer(request: reqwest::RequestBuilder) -> Result<Value, String> {
    let answer = request.send().await.map_err(|error| error.to_string())?;
    let answer = answer.bytes().await.map_err(|error| error.to_string())?;
    let mut answer: Value = serde_json::from_slice(&answer).map_err(|error| error.to_string())?;
    let value = answer["value"].take();
    match value["error"].as_str() {
        Some(error) => Err(format!("{error}: {}", value["message"])),
        None => Ok(value),
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Kill the whole process group, because a failed test leaves the browser running.
        outbox_tests::worker::signal("-KILL", -i64::from(self.driver.id()));
        let _ = self.driver.wait();
    }
}

fn options(setup: Setup, profile: &Path) -> Value {
    let mut arguments = vec![
        "--headless".to_owned(),
        "--disable-gpu".to_owned(),
        "--disable-quic".to_owned(),
        "--no-first-run".to_owned(),
        "--disable-background-networking".to_owned(),
        "--disable-component-update".to_owned(),
        "--disable-sync".to_owned(),
        "--disable-dev-shm-usage".to_owned(),
        "--hide-scrollbars".to_owned(),
        format!("--user-data-dir={}", profile.display()),
    ];
    // Chromium does not start as root without `--no-sandbox`. The profile directory's owner is the current user.
    let user = profile.metadata().map(|folder| folder.uid());
    if user.is_ok_and(|user| user == 0) {
        arguments.push("--no-sandbox".to_owned());
    }
    if setup.dark {
        arguments.push("--force-dark-mode".to_owned());
    }
    let scripts = if setup.scripts { 1 } else { 2 };
    json!({
        "args": arguments,
        // Emulate a phone, because a desktop window cannot be made this narrow.
        "mobileEmulation": {"deviceMetrics": {"width": setup.width, "height": setup.height, "pixelRatio": 1, "touch": false}},
        "prefs": {"profile.managed_default_content_settings.javascript": scripts},
    })
}
