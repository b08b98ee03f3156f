//! Debian's chromium, driven by the WebDriver protocol.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};

use homing_kit::e2e::{PATIENCE, wait_until};
use homing_kit::http_client::{At, Request};

const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

/// The driver takes any free port of IPv4, and ends if another program has the same one of IPv6.
const DRIVER_STARTS: usize = 5;
/// Features by which Chromium renders its own toolbar and popups in advance. They take half the CPU time of a start.
const PRELOADS: [&str; 7] = [
    "InitialWebUI",
    "PreloadTopChromeWebUI",
    "SpareRendererForSitePerProcess",
    "WebUIOmniboxAimPopup",
    "WebUIOmniboxFullPopup",
    "WebUIOmniboxPopup",
    "WebUIReloadButton",
];

/// The driver and its port; `None`: it has ended.
fn start_driver() -> Option<(Child, u16)> {
    // In a PID namespace of its own, whose end is the end of every process of the browser.
    // It ends when this program does, however that may be.
    let mut driver = Command::new("setpriv")
        .args(["--pdeathsig", "KILL", "unshare"])
        .args(["--pid", "--fork", "--kill-child", "--mount-proc"])
        .args(["chromedriver", "--port=0"])
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("setpriv, of util-linux");
    let said = BufReader::new(driver.stdout.take().expect("piped"));
    let port = said.lines().map_while(Result::ok).find_map(|line| {
        let port = line.split("started successfully on port ").nth(1)?;
        port.trim_end_matches('.').parse().ok()
    });
    if port.is_none() {
        let _ = driver.wait();
    }
    Some((driver, port?))
}

/// One window. It is closed, and its processes are gone, when it is dropped.
pub struct Browser {
    driver: Child,
    at: At,
    session: String,
    _profile: tempfile::TempDir,
}

impl Browser {
    pub fn start() -> Browser {
        let profile = tempfile::tempdir().expect("a directory");
        let (driver, port) = (0..DRIVER_STARTS).find_map(|_| start_driver()).expect(
            "chromedriver, of Debian's package chromium-driver: tests/setup.sh installs it",
        );
        let mut browser = Browser {
            driver,
            at: At::Tcp(([127, 0, 0, 1], port).into()),
            session: String::new(),
            _profile: profile,
        };
        let arguments = [
            "--headless=new".to_owned(),
            "--no-sandbox".to_owned(),
            "--disable-gpu".to_owned(),
            "--disable-dev-shm-usage".to_owned(),
            "--hide-scrollbars".to_owned(),
            "--no-first-run".to_owned(),
            format!("--disable-features={}", PRELOADS.join(",")),
            format!("--user-data-dir={}", browser._profile.path().display()),
        ];
        let wanted = json!({ "capabilities": { "alwaysMatch": {
            "goog:chromeOptions": { "args": arguments },
            "goog:loggingPrefs": { "browser": "ALL" },
        } } });
        let made = browser.order("/session", &wanted);
        browser.session = made["sessionId"].as_str().expect("a session").to_owned();
        browser
    }

    #[track_caller]
    fn order(&self, path: &str, body: &Value) -> Value {
        let path = match self.session.as_str() {
            "" => path.to_owned(),
            session => format!("/session/{session}{path}"),
        };
        let mut answer = Request::of("localhost", "POST", &path)
            .header("Content-Type", "application/json")
            .body(body.to_string())
            .send(&self.at)
            .expect(200)
            .json();
        answer["value"].take()
    }

    #[track_caller]
    pub fn open(&self, url: &str) {
        self.order("/url", &json!({ "url": url }));
    }

    /// What a script returns.
    #[track_caller]
    pub fn script(&self, script: &str) -> Value {
        self.order("/execute/sync", &json!({ "script": script, "args": [] }))
    }

    #[track_caller]
    fn find(&self, selector: &str) -> String {
        let wanted = json!({ "using": "css selector", "value": selector });
        let found = self.order("/element", &wanted);
        found[ELEMENT].as_str().expect("an element").to_owned()
    }

    #[track_caller]
    pub fn click(&self, selector: &str) {
        let path = format!("/element/{}/click", self.find(selector));
        self.order(&path, &json!({}));
    }

    #[track_caller]
    pub fn type_into(&self, selector: &str, text: &str) {
        let path = format!("/element/{}/value", self.find(selector));
        self.order(&path, &json!({ "text": text }));
    }

    /// What can be read there. Found and read at once, since the page may put another element in its place.
    #[track_caller]
    pub fn text(&self, selector: &str) -> String {
        let selector = json!(selector);
        let text = self.script(&format!(
            "const it = document.querySelector({selector});
             return it?.checkVisibility() ? it.innerText : ''"
        ));
        text.as_str().expect("a text").to_owned()
    }

    #[track_caller]
    pub fn wait_text(&self, selector: &str, wanted: &str) {
        let what = format!("{wanted:?} in {selector}");
        wait_until(&what, PATIENCE, || self.text(selector).contains(wanted));
    }

    #[track_caller]
    pub fn devtools(&self, command: &str, parameters: Value) -> Value {
        let order = json!({ "cmd": command, "params": parameters });
        self.order("/goog/cdp/execute", &order)
    }

    /// As on a screen of this size, by day or by night.
    #[track_caller]
    pub fn look(&self, (width, height): (u32, u32), dark: bool) {
        let scheme = if dark { "dark" } else { "light" };
        let feature = json!([{ "name": "prefers-color-scheme", "value": scheme }]);
        self.devtools("Emulation.setEmulatedMedia", json!({ "features": feature }));
        let metrics = json!({
            "width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 500,
        });
        self.devtools("Emulation.setDeviceMetricsOverride", metrics);
    }

    /// Warnings and errors of the console since the last time.
    #[track_caller]
    pub fn console(&self) -> Vec<String> {
        let said = self.order("/se/log", &json!({ "type": "browser" }));
        let said = said.as_array().expect("lines").iter();
        let said = said.filter(|line| line["level"] == "WARNING" || line["level"] == "SEVERE");
        said.map(|line| line["message"].as_str().expect("a message").to_owned())
            .collect()
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = self.driver.kill();
        let _ = self.driver.wait();
    }
}
