//! Finds, initializes and runs the demo's MariaDB or MySQL servers.
//!
//! Any local user can connect as `demo`, so that account has only the privileges that Synod needs.

use std::env;
use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use synod_mysql_shards::{Connection, ShardUrl};
use tokio::time::sleep;

use crate::cli::Outcome;
use crate::cli::failure::Failure;

pub struct Installation {
    pub server: PathBuf,
    pub is_mariadb: bool,
}

impl Installation {
    pub fn find(given: Option<&Path>) -> Result<Installation, Failure> {
        let server = given.map(Path::to_owned).or_else(|| find_program(["mariadbd", "mysqld"], []));
        let server = server.ok_or_else(|| not_installed("found neither mariadbd nor mysqld"))?;
        let version = Command::new(&server).args(["--no-defaults", "--version"]).output();
        let version = version
            .map_err(|error| not_installed(&format!("cannot run {}: {error}", server.display())))?;
        let is_mariadb = String::from_utf8_lossy(&version.stdout).contains("MariaDB");
        Ok(Installation { server, is_mariadb })
    }

    /// Returns when the server accepts connections.
    pub async fn start(
        &self,
        folder: PathBuf,
        port: u16,
    ) -> Result<(Process, Connection), Failure> {
        if !folder.join("data").exists() {
            self.initialize(&folder).await?;
        }
        let setup = folder.join("setup.sql");
        fs::write(&setup, [SETUP, if self.is_mariadb { "" } else { MYSQL_SETUP }].concat())?;
        let mut command = self.command(&self.server, &folder, "data")?;
        command.args(SERVER_FLAGS).args((!self.is_mariadb).then_some("--mysqlx=OFF"));
        command.args([format!("--port={port}"), format!("--server-id={port}")]);
        let mut process = Process(command.arg(format!("--init-file={}", setup.display())).spawn()?);
        let url = ShardUrl::parse(&url(port)).expect("the demo's URL is valid");
        let started_at = Instant::now();
        while process.0.try_wait()?.is_none() && started_at.elapsed() < START_TIMEOUT {
            match Connection::open(&url).await {
                Ok(connection) => return Ok((process, connection)),
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        }
        Err(failed("start", &folder))
    }

    /// The data directory gets its name only when it is complete.
    async fn initialize(&self, folder: &Path) -> Outcome {
        const PARTIAL: &str = "data.partial";
        if folder.join(PARTIAL).exists() {
            fs::remove_dir_all(folder.join(PARTIAL))?;
        }
        let (program, flag) = match self.is_mariadb {
            true => (self.mariadb_installer()?, "--skip-test-db"),
            false => (self.server.clone(), "--initialize"),
        };
        let mut process = Process(self.command(&program, folder, PARTIAL)?.arg(flag).spawn()?);
        loop {
            match process.0.try_wait()? {
                None => sleep(POLL_INTERVAL).await,
                Some(status) if status.success() => break,
                Some(_) => return Err(failed("initialize", folder)),
            }
        }
        Ok(fs::rename(folder.join(PARTIAL), folder.join("data"))?)
    }

    fn mariadb_installer(&self) -> Result<PathBuf, Failure> {
        let nearby = ["../bin", "../scripts"].map(|folder| self.server.with_file_name(folder));
        let found = find_program(["mariadb-install-db", "mysql_install_db"], nearby);
        found.ok_or_else(|| not_installed("mariadb-install-db is missing"))
    }

    fn command(&self, program: &Path, folder: &Path, data: &str) -> Result<Command, Failure> {
        // Private, because MySQL logs the password that it generates for root.
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        let log = File::options().create(true).append(true).open(folder.join(LOG_FILE))?;
        let mut command = Command::new("/bin/sh");
        command.args(["-c", STOP_WITH_STDIN, "sh"]).arg(program).arg("--no-defaults");
        command.arg(format!("--datadir={}", folder.join(data).display()));
        command.args(rustix::process::geteuid().is_root().then_some("--user=root"));
        command.args(self.is_mariadb.then_some("--innodb-log-file-size=16M"));
        // A starting server deletes the temporary tables that it finds, even those of another.
        command.env("TMPDIR", folder).process_group(0);
        command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log);
        Ok(command)
    }
}

/// A program that stops when this is dropped, or when this process dies.
pub struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        self.0.stdin = None;
        drop(self.0.wait());
    }
}

pub fn url(port: u16) -> String {
    format!("mysql://demo@127.0.0.1:{port}/demo")
}

fn find_program(names: [&str; 2], first: impl IntoIterator<Item = PathBuf>) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let system = ["/usr/sbin", "/usr/libexec"].map(PathBuf::from);
    let folders = first.into_iter().chain(env::split_paths(&path)).chain(system);
    folders.flat_map(|folder| names.map(|name| folder.join(name))).find(|file| file.is_file())
}

fn not_installed(what: &str) -> Failure {
    Failure::Failed(format!(
        "{what}; run `apt install mariadb-server-core mariadb-client`, `dnf install mariadb-server` \
         or `brew install mariadb`, or see --server"
    ))
}

fn failed(action: &str, folder: &Path) -> Failure {
    Failure::Failed(format!("a server did not {action}; see {}", folder.join(LOG_FILE).display()))
}

/// Runs the program, and sends SIGTERM to its process group, which must be its own, when stdin closes.
const STOP_WITH_STDIN: &str = r#"exec 3<&0; (read line <&3; kill 0) & exec "$@" </dev/null"#;

/// The socket's path is relative to the data directory, because its length is limited.
const SERVER_FLAGS: [&str; 7] = [
    "--bind-address=127.0.0.1",
    "--socket=server.sock",
    "--skip-name-resolve",
    "--log-bin=binlog",
    "--binlog-format=ROW",
    "--log-bin-trust-function-creators",
    "--character-set-server=utf8mb4",
];

const SETUP: &str = r"CREATE DATABASE IF NOT EXISTS demo;
CREATE USER IF NOT EXISTS demo;
GRANT ALL ON demo.* TO demo;
GRANT ALL ON `\_synod%`.* TO demo;
GRANT REPLICATION SLAVE, REPLICATION CLIENT, SHOW DATABASES ON *.* TO demo;
";
const MYSQL_SETUP: &str = "GRANT XA_RECOVER_ADMIN, SESSION_VARIABLES_ADMIN ON *.* TO demo;\n";

const LOG_FILE: &str = "server.log";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const START_TIMEOUT: Duration = Duration::from_secs(180);
