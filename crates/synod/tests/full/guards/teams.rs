//! A node with the users root, ann and joe. Each team has rights on the things that bear its name.

use std::process::Command;

use serde_json::json;
use synod_testkit::cluster::Cluster;
use synod_testkit::synod;
use synod_testkit::web_client::WebClient;

/// The value of everything that ann has.
pub const SECRET: &str = "classified";

pub struct Teams {
    pub cluster: Cluster,
}

impl Teams {
    pub fn start(arguments: &[&str]) -> Teams {
        let wrapper = |_| vec!["env".to_owned(), "SYNOD_LOG=warn,routes=trace".to_owned()];
        let teams = Teams { cluster: Cluster::start_within(1, wrapper, arguments) };
        let web = WebClient::at(&teams.cluster.endpoints());
        for name in ["root", "ann", "joe"] {
            for (call, body) in [
                ("user/add", json!({"name": name, "password": "pw"})),
                ("role/add", json!({"name": name})),
                ("user/grant", json!({"user": name, "role": name})),
            ] {
                web.send("POST", &format!("/v3/auth/{call}"), &body.to_string()).is(200);
            }
        }
        web.send("POST", "/v3/auth/enable", "{}").is(200);
        for name in ["ann", "joe"] {
            for kind in
                ["key", "table", "topic", "group", "directory", "queue", "redis-key", "jobs"]
            {
                teams.run("root", &format!("roles grant {name} readwrite {kind} {name}")).unwrap();
            }
        }
        teams
    }

    /// A team that `synod teams create` makes. Its user has the same password as the others.
    pub fn create(&self, name: &str) {
        let team = json!({ "create": { "name": name, "password": "pw" } });
        self.web("root").send("POST", "/synod/v1/teams", &team.to_string()).is(200);
    }

    pub fn add_data(&self) {
        for (method, path, body) in [
            ("POST", "/v3/lease/grant", r#"{"ID":7,"TTL":3600}"#),
            ("POST", "/v3/kv/put", r#"{"key":"YW5u","value":"Y2xhc3NpZmllZA==","lease":7}"#),
            ("PUT", "/v1/kv/ann", SECRET),
            ("PUT", "/synod/v1/tables/ann", "{}"),
            ("PUT", "/synod/v1/tables/ann/rows/ann", r#"{"value":"classified"}"#),
            ("PUT", "/synod/v1/topics/ann", r#"{"partitions":1}"#),
            ("POST", "/synod/v1/topics/ann/records", r#"{"records":[{"value":"classified"}]}"#),
            ("PUT", "/synod/v1/files/ann/ann", SECRET),
            ("POST", "/synod/v1/tasks/ann", r#"{"id":"ann","payload":"classified"}"#),
            (
                "PUT",
                "/synod/v1/services/ann/ann",
                r#"{"host":"127.0.0.1","port":1,"tags":["classified"]}"#,
            ),
        ] {
            let page = self.web("root").send(method, path, body);
            assert!(page.status < 300, "{path}: {}", page.html);
        }
    }

    /// All that `add_data` has stored, as it is now.
    pub fn data(&self) -> Vec<String> {
        let lines = [
            "get ann",
            "get synod/consul/kv/ann",
            "tasks list ann",
            "get synod/services/ann/ --prefix",
            "tables get ann ann",
            "files get ann/ann -",
        ];
        let mut data = lines.map(|line| self.run("root", line).unwrap()).to_vec();
        let from_start = r#"{"from":"earliest"}"#;
        data.push(self.web("ann").send("POST", "/synod/v1/topics/ann/consume", from_start).html);
        assert!(data.iter().all(|text| has_secret(text)), "{data:?}");
        data
    }

    pub fn web(&self, user: &str) -> WebClient {
        WebClient::at(&self.cluster.endpoints()).logged_in(&format!("{user}:pw"))
    }

    /// The output or the error of a command. The empty user is a stranger.
    pub fn run(&self, user: &str, line: &str) -> Result<String, String> {
        let mut command =
            synod(&Vec::from_iter(line.split(' ').map(|word| word.trim_matches('\''))));
        command.current_dir(self.cluster.folder()).args(["--endpoints", &self.cluster.endpoints()]);
        if !user.is_empty() {
            command.env("SYNOD_JOB_TEAM", user);
            command.env("SYNOD_USER", format!("{user}:pw"));
        }
        let output = command.output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    #[track_caller]
    pub fn assert_refused(&self, user: &str, line: &str, reason: &str) {
        let error = self.run(user, line).expect_err(line);
        assert!(error.contains(reason), "{line}: {error}");
    }
}

/// Also in Base64.
pub fn has_secret(text: &str) -> bool {
    text.contains(SECRET) || text.contains("Y2xhc3NpZmllZ")
}

/// The head, the body and the trailers of a response.
pub fn curl(url: &str, arguments: &[&str]) -> String {
    let mut command = Command::new("curl");
    command.args(["-q", "-sSi", "--noproxy", "*", "--max-time", "60", url]).args(arguments);
    let output = command.output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}
