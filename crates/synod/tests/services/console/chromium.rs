//! A real browser, driven by its DevTools protocol over a pipe. It finds no host but this one.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

use serde_json::{Value, json};
use tempfile::TempDir;

use synod_testkit::{TIMEOUT, leave_out};

pub struct Chromium {
    child: Child,
    messages: Receiver<Value>,
    session: Option<Value>,
    calls: u64,
    has_loaded: bool,
    /// What it has logged: a breach of the content security policy, say.
    pub complaints: Vec<Value>,
    _profile: TempDir,
}

impl Chromium {
    /// `None` if there is none.
    pub fn start() -> Option<Chromium> {
        let program = std::env::var("SYNOD_CHROMIUM").unwrap_or_else(|_| "chromium".to_owned());
        if Command::new(&program).arg("--version").output().is_err() {
            leave_out("the console in a browser: no chromium", "SYNOD_TEST_REQUIRE_CHROMIUM");
            return None;
        }
        let profile = TempDir::new().unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", "exec \"$@\" 3<&0 4>&1 </dev/null >/dev/null 2>&1", "sh", &program]);
        command.args(FLAGS).arg(format!("--user-data-dir={}", profile.path().display()));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (output, (sender, messages)) =
            (BufReader::new(child.stdout.take().unwrap()), channel());
        std::thread::spawn(move || {
            let mut all = output.split(0).map_while(|one| serde_json::from_slice(&one.ok()?).ok());
            all.try_for_each(|message| sender.send(message))
        });
        let (session, calls, has_loaded, complaints) = Default::default();
        let mut browser =
            Chromium { child, messages, session, calls, has_loaded, complaints, _profile: profile };
        let mut tab = browser.call("Target.createTarget", json!({ "url": "about:blank" }));
        tab["flatten"] = true.into();
        browser.session = Some(browser.call("Target.attachToTarget", tab)["sessionId"].take());
        browser.call("Page.enable", json!({}));
        browser.call("Log.enable", json!({}));
        browser.call("Emulation.setFocusEmulationEnabled", json!({ "enabled": true }));
        Some(browser)
    }

    pub fn call(&mut self, method: &str, params: Value) -> Value {
        self.calls += 1;
        let mut call = json!({ "id": self.calls, "method": method, "params": params });
        if let Some(session) = &self.session {
            call["sessionId"] = session.clone();
        }
        self.child.stdin.as_mut().unwrap().write_all(format!("{call}\0").as_bytes()).unwrap();
        loop {
            let mut message = self.receive();
            if message["id"] == self.calls {
                assert!(message["error"].is_null(), "{call}: {message}");
                return message["result"].take();
            }
        }
    }

    fn receive(&mut self) -> Value {
        let message = self.messages.recv_timeout(TIMEOUT).expect("the browser answers");
        self.has_loaded |= message["method"] == "Page.loadEventFired";
        if message["method"] == "Log.entryAdded" {
            self.complaints.push(message["params"].clone());
        }
        message
    }

    /// Does something that leads to another page, and waits for that.
    fn load(&mut self, step: impl FnOnce(&mut Chromium)) {
        self.has_loaded = false;
        step(self);
        while !self.has_loaded {
            self.receive();
        }
    }

    pub fn open(&mut self, url: &str) {
        self.load(|browser| drop(browser.call("Page.navigate", json!({ "url": url }))));
    }

    pub fn value(&mut self, expression: &str) -> Value {
        self.call("Runtime.evaluate", json!({ "expression": expression }))["result"]["value"].take()
    }

    #[track_caller]
    pub fn assert_contains(&mut self, words: &str) {
        let text = self.value("document.body.innerText");
        assert!(text.as_str().unwrap().contains(words), "no {words} in {text}");
    }

    /// Presses Tab until the field of this name, or what has this label, visibly has the focus.
    pub fn tab_to(&mut self, label: &str) {
        for _ in 0..40 {
            self.key("Tab", 9, "");
            if self.value("document.activeElement.name || document.activeElement.innerText")
                == label
            {
                assert_eq!(
                    self.value("getComputedStyle(document.activeElement).outlineStyle"),
                    "solid"
                );
                return;
            }
        }
        panic!("Tab does not reach {label} in {}", self.value("document.body.innerText"));
    }

    pub fn choose(&mut self, label: &str) {
        self.tab_to(label);
        self.load(|browser| browser.key("Enter", 13, "\r"));
    }

    pub fn fill(&mut self, name: &str, text: &str) {
        self.tab_to(name);
        self.call("Input.insertText", json!({ "text": text }));
    }

    pub fn key(&mut self, key: &str, code: u8, text: &str) {
        let event =
            json!({ "type": "keyDown", "key": key, "windowsVirtualKeyCode": code, "text": text });
        self.call("Input.dispatchKeyEvent", event);
    }
}

impl Drop for Chromium {
    fn drop(&mut self) {
        // It ends with its pipe, and so do its own processes.
        drop(self.child.stdin.take());
        while self.messages.recv_timeout(TIMEOUT).is_ok() {}
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

const FLAGS: [&str; 12] = [
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    "--remote-debugging-pipe",
    "--ignore-certificate-errors",
    "--host-resolver-rules=MAP synod.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
];
