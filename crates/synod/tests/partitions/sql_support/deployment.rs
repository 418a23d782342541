//! Database servers, and Synod with their databases added as shards.

use synod_testkit::{TIMEOUT, wait_for};

use super::{Client, DATABASE, Routers, Server};

/// Shard `n` is named `shard<n>` and is on server `n % servers`. The databases are `app`, `app1`, `app2`, ...
pub struct Deployment {
    pub routers: Routers,
    pub servers: Vec<Server>,
}

impl Deployment {
    /// `None` if the test must be skipped.
    pub fn start(nodes: u16, servers: usize, shards: usize) -> Option<Deployment> {
        Deployment::start_with(nodes, servers, shards, &[])
    }

    /// Starts a deployment whose database servers have these options.
    pub fn start_with(
        nodes: u16,
        servers: usize,
        shards: usize,
        options: &[&str],
    ) -> Option<Deployment> {
        let servers: Vec<Server> =
            (0..servers).map(|_| Server::start_with(options)).collect::<Option<_>>()?;
        let deployment = Deployment { routers: Routers::start(nodes, &[]), servers };
        (0..shards).for_each(|shard| deployment.add_shard(shard));
        Some(deployment)
    }

    /// Creates the database of the next shard and adds it.
    pub fn add_shard(&self, shard: usize) {
        let url = self.server_of(shard).create_database(&database_of(shard));
        self.sql(&["add-shard", &url]);
    }

    /// Connects through the first node.
    pub fn connect(&self) -> Client {
        self.routers.connect(0)
    }

    /// Connects directly to a shard's database.
    pub fn shard(&self, shard: usize) -> Client {
        self.server_of(shard).connect(&database_of(shard))
    }

    /// Runs `synod sql`, which must succeed; returns its standard output.
    #[track_caller]
    pub fn sql(&self, arguments: &[&str]) -> String {
        self.routers.sql(arguments)
    }

    /// Runs `waiter` until it waits for a row lock, then lets `release` end the wait.
    pub fn after_wait<T: Send>(
        &self,
        waiter: impl FnOnce() -> T + Send,
        release: impl FnOnce(),
    ) -> T {
        let mut servers = Vec::from_iter(self.servers.iter().map(|server| server.connect("mysql")));
        std::thread::scope(|scope| {
            let waiting = scope.spawn(waiter);
            wait_for("the lock wait", TIMEOUT, || {
                let sql = "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'";
                servers.iter_mut().any(|server| server.rows(sql)[0][1] != "0").then_some(())
            });
            release();
            waiting.join().unwrap()
        })
    }

    fn server_of(&self, shard: usize) -> &Server {
        &self.servers[shard % self.servers.len()]
    }
}

fn database_of(shard: usize) -> String {
    if shard == 0 { DATABASE.to_owned() } else { format!("{DATABASE}{shard}") }
}
