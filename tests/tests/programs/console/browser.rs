//! Headless Chromium, driven through WebDriver.

use std::{
    env, fs,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use holdfast_tests::harness::{Folder, Process, ports};
use rustix::process::{Pid, Signal, geteuid, kill_process_group};
use serde_json::{Value as Json, json};

use super::{http, try_until, until};

pub(crate) struct Browser {
    driver: Process,
    address: String,
    session: String,
    /// The profile and the downloads.
    pub(crate) folder: Folder,
}

impl Browser {
    pub(crate) fn start() -> Self {
        let [chromium, driver] = ["chromium", "chromedriver"].map(|name| find(name).expect(name));
        let (folder, [port]) = (Folder::new().unwrap(), ports::free());
        let mut command = Command::new(driver);
        command.arg(format!("--port={port}")).process_group(0);
        command
            .env("HOME", folder.path())
            .env("TMPDIR", folder.path());
        let driver = Process::spawn(&mut command, &folder.join("chromedriver.log")).unwrap();
        let mut browser = Self {
            driver,
            address: format!("127.0.0.1:{port}"),
            session: String::new(),
            folder,
        };
        until("chromedriver", || {
            browser.call("GET", "/status", json!({})).ok()
        });
        let mut arguments = ARGUMENTS.to_vec();
        if geteuid().is_root() {
            arguments.push("--no-sandbox");
        }
        let preferences = json!({ "download.default_directory": browser.folder.join("Downloads") });
        let options = json!({ "binary": chromium, "args": arguments, "prefs": preferences });
        let wanted = json!({ "goog:chromeOptions": options, "unhandledPromptBehavior": "accept", "acceptInsecureCerts": true });
        let session = browser.post(
            "/session",
            json!({ "capabilities": { "alwaysMatch": wanted } }),
        );
        browser.session = format!("/session/{}", session["sessionId"].as_str().unwrap());
        browser
    }

    /// Loads a URL, which may be relative to the current page.
    pub(crate) fn open(&self, url: &str) {
        let url = self.evaluate(&format!("new URL({}, location).href", json!(url)));
        self.post("/url", json!({ "url": url }));
    }

    /// Clicks the first link or button with this text or title.
    pub(crate) fn click(&self, text: &str) {
        let path = format!("(//a|//button)[normalize-space()='{text}' or @title='{text}']");
        self.post(
            &format!("{}/click", self.element("xpath", &path)),
            json!({}),
        );
    }

    /// Clicks a button twice, with the pause of a person.
    pub(crate) fn double_click(&self, text: &str) {
        let path = format!("//button[normalize-space()='{text}']");
        self.element("xpath", &path);
        let center = self.evaluate(&format!(
            "(button => (button.scrollIntoView({{ block: 'center' }}), button.getBoundingClientRect().toJSON()))\
             (document.evaluate({}, document).iterateNext())",
            json!(path)
        ));
        let [x, y] = ["x", "y"].map(|axis| center[axis].as_f64().unwrap() as i64 + 5);
        let [down, up] = ["pointerDown", "pointerUp"].map(|it| json!({ "type": it, "button": 0 }));
        let pause = json!({ "type": "pause", "duration": 200 });
        let actions = json!([{ "type": "pointerMove", "x": x, "y": y }, down, up, pause, down, up]);
        let mouse = json!({ "type": "pointer", "id": "mouse", "actions": actions });
        self.post("/actions", json!({ "actions": [mouse] }));
    }

    /// Waits until a live page has been refreshed with a state that is newer than this call.
    pub(crate) fn await_refresh(&self) {
        for _ in 0..2 {
            self.evaluate("document.getElementById('title').className = 'old'");
            self.wait("!document.querySelector('#title.old')");
        }
    }

    /// Keeps the page as it is, like one whose next refresh has yet to come.
    pub(crate) fn hold_refresh(&self) {
        self.evaluate(
            "(send => void (window.fetch = (url, options) => url.includes('refresh=') ? \
             new Promise(() => (window.isHeld = true)) : send(url, options)))(window.fetch)",
        );
        self.wait("window.isHeld");
    }

    /// Clicks, and waits for the next page.
    pub(crate) fn follow(&self, text: &str) {
        self.evaluate("window.isPrevious = true");
        self.click(text);
        self.wait("!window.isPrevious");
    }

    /// Sets a field of a form.
    pub(crate) fn fill(&self, name: &str, value: &str) {
        self.evaluate(&format!(
            "document.querySelector('[name={name}]:not(button)').value = {}",
            json!(value)
        ));
    }

    /// Chooses the files of an upload.
    pub(crate) fn choose_files(&self, name: &str, files: &[PathBuf]) {
        let field = self.element("css selector", &format!("[name={name}]"));
        let files = Vec::from_iter(files.iter().map(|file| file.to_str().unwrap()));
        self.post(&format!("{field}/clear"), json!({}));
        self.post(
            &format!("{field}/value"),
            json!({ "text": files.join("\n") }),
        );
    }

    /// Presses keys, wherever the focus is.
    pub(crate) fn press(&self, keys: &str) {
        let strokes = keys
            .chars()
            .flat_map(|key| ["keyDown", "keyUp"].map(|kind| json!({ "type": kind, "value": key })));
        let keyboard =
            json!({ "type": "key", "id": "keyboard", "actions": strokes.collect::<Vec<_>>() });
        self.post("/actions", json!({ "actions": [keyboard] }));
    }

    /// Waits until one of the selected elements shows the text.
    #[track_caller]
    pub(crate) fn expect(&self, selector: &str, text: &str) {
        let (selector, text) = (json!(selector), json!(text));
        self.wait(&format!(
            "[...document.querySelectorAll({selector})].some(one => one.innerText.includes({text}))"
        ));
        assert_eq!(self.count("#injected"), 0, "user data became HTML");
    }

    pub(crate) fn count(&self, selector: &str) -> u64 {
        self.evaluate(&format!(
            "document.querySelectorAll({}).length",
            json!(selector)
        ))
        .as_u64()
        .unwrap()
    }

    /// Whether the document contains the text anywhere, visible or not.
    pub(crate) fn contains(&self, text: &str) -> bool {
        self.evaluate("document.documentElement.outerHTML")
            .as_str()
            .unwrap()
            .contains(text)
    }

    /// Waits until the page has loaded and a JavaScript expression is true.
    #[track_caller]
    pub(crate) fn wait(&self, condition: &str) {
        let script = format!("document.readyState == 'complete' && ({condition})");
        if let Err(error) = try_until(condition, || {
            self.try_evaluate(&script).ok().filter(|is| *is == true)
        }) {
            panic!(
                "{error}; the page shows {}",
                self.evaluate("document.body.innerText")
            );
        }
    }

    #[track_caller]
    pub(crate) fn evaluate(&self, expression: &str) -> Json {
        self.try_evaluate(expression).unwrap()
    }

    /// Checks that the page fits a phone and has labels. Saves pictures if `$HOLDFAST_SCREENSHOTS` names a folder.
    pub(crate) fn check_layout(&self, name: &str) {
        assert_eq!(
            self.count(":is(input, select, textarea):not([type=hidden], [aria-label], label *)"),
            0,
            "{name}"
        );
        for (variant, width, scheme) in [
            ("narrow", 375, "light"),
            ("dark", 1200, "dark"),
            ("light", 1200, "light"),
        ] {
            let emulate = |command, with| {
                self.post(
                    "/goog/cdp/execute",
                    json!({ "cmd": command, "params": with }),
                )
            };
            let screen =
                json!({ "width": width, "height": 860, "deviceScaleFactor": 1, "mobile": false });
            emulate("Emulation.setDeviceMetricsOverride", screen);
            emulate(
                "Emulation.setEmulatedMedia",
                json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] }),
            );
            self.wait(&format!(
                "document.documentElement.scrollWidth <= {width} && \
                 (parseInt(getComputedStyle(document.body).backgroundColor.slice(4)) < 128) == {}",
                scheme == "dark"
            ));
            if let Some(folder) = env::var_os("HOLDFAST_SCREENSHOTS") {
                let picture = self.call("GET", "/screenshot", json!({})).unwrap();
                let picture = BASE64_STANDARD.decode(picture.as_str().unwrap()).unwrap();
                fs::write(
                    Path::new(&folder).join(format!("{name}-{variant}.png")),
                    picture,
                )
                .unwrap();
            }
        }
    }

    /// `name=value`, also of a cookie that scripts cannot read.
    pub(crate) fn cookie(&self, name: &str) -> String {
        let found = self.call("GET", &format!("/cookie/{name}"), json!({}));
        format!("{name}={}", found.unwrap()["value"].as_str().unwrap())
    }

    pub(crate) fn delete_cookie(&self, name: &str) {
        let path = format!("/cookie/{name}");
        self.call("DELETE", &path, json!({})).unwrap();
    }

    /// Forgets the sessions of all sites.
    pub(crate) fn clear_cookies(&self) {
        let command = json!({ "cmd": "Network.clearBrowserCookies", "params": {} });
        self.post("/goog/cdp/execute", command);
    }

    #[track_caller]
    pub(crate) fn post(&self, path: &str, body: Json) -> Json {
        self.call("POST", path, body).unwrap()
    }

    fn element(&self, using: &str, value: &str) -> String {
        let found = until(value, || {
            self.call(
                "POST",
                "/element",
                json!({ "using": using, "value": value }),
            )
            .ok()
        });
        format!(
            "/element/{}",
            found
                .as_object()
                .unwrap()
                .values()
                .next()
                .unwrap()
                .as_str()
                .unwrap()
        )
    }

    fn try_evaluate(&self, expression: &str) -> anyhow::Result<Json> {
        self.call(
            "POST",
            "/execute/sync",
            json!({ "script": format!("return {expression}"), "args": [] }),
        )
    }

    fn call(&self, method: &str, path: &str, body: Json) -> anyhow::Result<Json> {
        let (request, host) = (
            format!("{method} {}{path}", self.session),
            format!("Host: {}", self.address),
        );
        let response = http::send(&self.address, &request, &[&host], &body.to_string())?;
        let value = serde_json::from_str::<Json>(&response.body)?["value"].take();
        anyhow::ensure!(
            response.status() == 200,
            "{path} {body}: {}",
            value["message"]
        );
        Ok(value)
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = self.call("DELETE", "", json!({}));
        if let Some(group) = Pid::from_raw(self.driver.pid().cast_signed()) {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

fn find(program: &str) -> Option<PathBuf> {
    env::split_paths(&env::var_os("PATH")?)
        .map(|folder| folder.join(program))
        .find(|file| file.is_file())
}

pub(crate) const ENTER: char = '\u{e007}';
pub(crate) const TAB: char = '\u{e004}';

const ARGUMENTS: &[&str] = &[
    "--headless",
    "--window-size=1200,860",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--no-first-run",
    // Chromium ends when this pipe closes, even if the test is killed.
    "--remote-debugging-pipe",
    // No connection leaves the machine.
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
];
