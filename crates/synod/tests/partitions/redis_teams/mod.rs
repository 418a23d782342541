//! Each team's own Redis. The teams are `shop` and `blog`, and `root` uses the shared keys.

mod backups;
mod isolation;
mod logins;
mod moves;
mod programs;

use std::io::Write;
use std::process::Stdio;

use synod_testkit::redis::{Client, Nodes, talk, text};
use synod_testkit::{TIMEOUT, succeed, synod, wait_for};

use super::redis_access::ask_for_users;

/// A cluster with authentication. Every user's password is [`PASSWORD`].
struct Teams {
    nodes: Nodes,
}

impl Teams {
    fn start(count: usize) -> Teams {
        let teams = Teams { nodes: Nodes::start(count) };
        ask_for_users(&teams.nodes);
        teams.create("shop", &[]);
        teams.create("blog", &[]);
        teams
    }

    fn create(&self, name: &str, flags: &[&str]) {
        self.run_with_password(&[&["teams", "create", name], flags].concat());
    }

    fn run_with_password(&self, words: &[&str]) {
        let mut command = synod(words);
        command.args(["--new-password-stdin", ROOT, "--endpoints", &self.nodes.endpoints()]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        writeln!(child.stdin.take().unwrap(), "{PASSWORD}").unwrap();
        let output = child.wait_with_output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// Runs a command as root.
    fn run(&self, words: &[&str]) -> String {
        succeed(&[words, &[ROOT, "--endpoints", &self.nodes.endpoints()]].concat())
    }

    fn client(&self, user: &str, node: usize) -> Client {
        let mut client = self.nodes.client(node);
        // The node may not have learned of a new user or of its role yet.
        wait_for("a login", TIMEOUT, || {
            let is_in = text(&client.call(&["AUTH", user, PASSWORD])) == "OK";
            (is_in && (user == "root" || text(&client.ask("HELLO")).contains(" team ")))
                .then_some(())
        });
        talk(&mut client, &format!("ACL WHOAMI -> {user}"));
        client
    }

    fn url(&self, user: &str, node: usize) -> String {
        format!("redis://{user}:{PASSWORD}@{}", self.nodes.address(node))
    }
}

const USERS: [&str; 3] = ["shop", "blog", "root"];
const PASSWORD: &str = "r";
const ROOT: &str = "--user=root:r";

const EVICTION: &str = "CONFIG SET maxmemory 200kb maxmemory-policy allkeys-lru -> OK";

/// Writes five times as much as [`EVICTION`] keeps.
fn fill(client: &mut Client) {
    let page = "p".repeat(50_000);
    (0..20).for_each(|n| talk(client, &format!("SET page:{n} {page} -> OK")));
}

/// Returns when the script occupies the team's Redis.
fn start_endless_script(runner: &mut Client, observer: &mut Client) {
    talk(runner, "CONFIG SET lua-time-limit 50 max-script-time 600000 -> OK");
    runner.send(&["EVAL", "while true do end", "0"]);
    wait_for("BUSY", TIMEOUT, || text(&observer.ask("PING")).starts_with("BUSY").then_some(()));
}
