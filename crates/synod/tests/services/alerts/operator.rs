//! What an operator types, against some endpoints.

use synod::alerts::Overview;
use synod::client::Remote;
use synod::registry::{Check, CheckResult, Instance, Probe, Registry, Status};

use synod_testkit::load::{remote, runtime};
use synod_testkit::{TIMEOUT, refused, succeed, synod, wait_for};

pub struct Operator(pub String);

impl Operator {
    pub fn run(&self, line: &str) -> String {
        succeed(&self.words(line))
    }

    pub fn refused(&self, line: &str, code: i32) -> String {
        refused(&self.words(line), code)
    }

    /// Repeats it over an election, which a starved machine may have at any time.
    pub fn insist(&self, line: &str) {
        self.until(line, 0, &[]);
    }

    /// Runs it until it ends with this code and says all that.
    pub fn until(&self, line: &str, code: i32, parts: &[&str]) -> String {
        wait_for(&format!("`{line}` to say {parts:?}"), TIMEOUT, || {
            let output = synod(&self.words(line)).output().unwrap();
            let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            println!("$ {line}\n{printed}");
            let fits = parts.iter().all(|part| printed.contains(part));
            (fits && output.status.code() == Some(code)).then_some(printed)
        })
    }

    /// `/alerts` of the one endpoint, once it is like that.
    pub fn board(&self, what: &str, fits: impl Fn(&Overview) -> bool) -> Overview {
        wait_for(what, TIMEOUT, || {
            let (_, body) = synod_testkit::http::get(&self.0, "/alerts")?;
            Some(serde_json::from_str(&body).unwrap()).filter(&fits)
        })
    }

    /// Waits until that node knows that the webhook has heard of this alert, and of all others.
    pub fn knows_sent(&self, name: &str) {
        self.board(&format!("{name} to be sent"), |board| {
            board.unsent == 0 && board.firing().any(|alert| alert.name == name && alert.sent)
        });
    }

    /// From now on there is the instance `one` of this service, and it is so.
    pub fn instance(&self, service: &str, status: Status) {
        let (id, checks) = ("one".into(), vec![Check::new("up", Probe::Told)]);
        let instance = Instance { id, checks, ..Instance::new(service, "127.0.0.1:0").unwrap() };
        wait_for("a registration", TIMEOUT, || {
            runtime().block_on(async {
                let registry = self.registry();
                registry.register(&instance).await.ok()?;
                let verdict = CheckResult { status, output: "\"boom\" \u{1b}[2J".into() };
                registry.report(service, "one", "up", &verdict).await.ok()
            })
        });
    }

    pub fn registry(&self) -> Registry<Remote> {
        Registry::new(&remote(std::slice::from_ref(&self.0)))
    }

    fn words<'a>(&'a self, line: &'a str) -> Vec<&'a str> {
        line.split(' ').chain(["--endpoints", &self.0]).collect()
    }
}
