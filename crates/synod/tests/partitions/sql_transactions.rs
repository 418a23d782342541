//! Transfers between two database servers through three nodes, while both kinds are killed and restarted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use synod_mysql_wire::{SqlError, code};
use synod_testkit::{TIMEOUT, wait_for};

use crate::sql_support::{Client, Deployment};

#[test]
fn transfers_are_atomic_and_ids_unique_while_nodes_and_shards_are_killed() {
    let Some(deployment) = Deployment::start(NODES as u16, 2, 2) else { return };
    create_tables(&deployment);
    let mut bank = Bank { deployment, load: Arc::default(), earlier_logs: String::new() };
    let clients = Vec::from_iter((0..NODES * CLIENTS_PER_NODE).map(|number| {
        let (url, load) = (bank.deployment.routers.url(number % NODES), bank.load.clone());
        thread::spawn(move || run_client(&url, number % NODES, &load))
    }));
    let rounds = std::env::var("SYNOD_KILL_CYCLES")
        .map_or(synod_features::by_tier(0, 9), |text| text.parse().unwrap());
    let rounds = rounds.max(FAULTS.len());
    for round in 0.. {
        if round >= rounds && !bank.recovered().contains(&0) {
            break;
        }
        assert!(round < rounds + MAX_EXTRA_ROUNDS, "recovered only {:?}", bank.recovered());
        bank.inject(FAULTS[round % FAULTS.len()], round % NODES, (round / 2 + round / 4) % 2);
    }
    bank.wait_for_progress();
    println!("branches that recovery committed and rolled back: {:?}", bank.recovered());
    bank.load.is_over.store(true, Relaxed);
    let deployment = &bank.deployment;
    let outcomes = clients.into_iter().flat_map(|client| client.join().unwrap()).collect();
    wait_for("an empty XA RECOVER", TIMEOUT, || prepared(deployment).is_empty().then_some(()));
    check(deployment, &outcomes);
}

fn create_tables(deployment: &Deployment) {
    deployment.sql(&["shard", "accounts", "--by", "id % 2", "--with", "entries.account"]);
    let mut client = deployment.connect();
    client.execute("CREATE TABLE accounts (id INT PRIMARY KEY, balance INT NOT NULL)");
    // No unique key covers `id`, so that a duplicate is stored instead of refused.
    client.execute(
        "CREATE TABLE entries (id INT AUTO_INCREMENT, account INT, transfer INT, amount INT, \
         PRIMARY KEY (account, transfer), KEY (id))",
    );
    let accounts = Vec::from_iter((0..ACCOUNTS).map(|id| format!("({id}, {OPENING_BALANCE})")));
    client.execute(format!("INSERT INTO accounts VALUES {}", accounts.join(", ")));
}

/// Reads the servers directly, so that nothing depends on how Synod merges results.
fn check(deployment: &Deployment, outcomes: &BTreeMap<u64, Outcome>) {
    let mut shards = [0, 1].map(|shard| deployment.shard(shard));
    let [debits, credits] = shards.each_mut().map(|shard| {
        let rows = shard.rows("SELECT transfer, id FROM entries");
        let number = |text: &str| text.parse::<u64>().unwrap();
        BTreeMap::from_iter(rows.iter().map(|row| (number(&row[0]), number(&row[1]))))
    });
    for (transfer, outcome) in outcomes {
        let stored = [debits.get(transfer).copied(), credits.get(transfer).copied()];
        let is_right = match *outcome {
            Outcome::Committed { first_id } => stored == [Some(first_id), Some(first_id + 1)],
            Outcome::RolledBack => stored == [None, None],
            Outcome::Unknown => stored[0].is_some() == stored[1].is_some(),
        };
        assert!(is_right, "transfer {transfer} was {outcome:?}, and has the entries {stored:?}");
    }
    let ids: BTreeSet<_> = debits.values().chain(credits.values()).collect();
    assert_eq!(ids.len(), debits.len() + credits.len(), "an ID was given out twice");
    let mut total = 0;
    for shard in &mut shards {
        // A branch that is not listed but still holds its locks would fail this.
        total += shard.number("SELECT SUM(balance) FROM accounts FOR UPDATE");
        let booked = "SELECT COALESCE(SUM(amount), 0) FROM entries WHERE account = a.id";
        let wrong = format!("balance <> {OPENING_BALANCE} + ({booked})");
        assert_eq!(shard.text(format!("SELECT * FROM accounts a WHERE {wrong}")), "");
    }
    assert_eq!(total, ACCOUNTS as i64 * OPENING_BALANCE);
    println!("{} of {} transfers were committed", debits.len(), outcomes.len());
}

/// The XA IDs on both servers.
fn prepared(deployment: &Deployment) -> BTreeSet<String> {
    (0..2).flat_map(|shard| prepared_on(&mut deployment.shard(shard))).collect()
}

fn prepared_on(server: &mut Client) -> BTreeSet<String> {
    server.rows("XA RECOVER").into_iter().map(|mut row| row.remove(3)).collect()
}

fn send_signal(process_id: u32, signal: Signal) {
    kill_process(Pid::from_raw(process_id as i32).unwrap(), signal).unwrap();
}

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    KillNode,
    KillShard,
    KillBoth,
    /// Past its lease, with its connections open.
    FreezeNode,
}

struct Bank {
    deployment: Deployment,
    load: Arc<Load>,
    /// Of the nodes that were killed.
    earlier_logs: String,
}

impl Bank {
    /// Strikes while a node has prepared branches. They must be resolved before that node returns.
    fn inject(&mut self, fault: Fault, node: usize, server: usize) {
        let others = [(node + 1) % NODES, (node + 2) % NODES];
        let branches =
            self.hold_commits(node, &others, (fault == Fault::KillBoth).then_some(server));
        let kills_node = matches!(fault, Fault::KillNode | Fault::KillBoth);
        let kills_shard = matches!(fault, Fault::KillShard | Fault::KillBoth);
        if kills_node {
            let log = self.log(node);
            self.earlier_logs += &log;
            self.deployment.routers.cluster.nodes[node].kill();
        } else if fault == Fault::FreezeNode {
            self.signal(&[node], Signal::STOP);
        }
        if kills_shard {
            self.deployment.servers[server].kill();
        }
        self.signal(&others, Signal::CONT);
        if kills_shard {
            self.deployment.servers[server].restart();
        }
        let mut servers = [0, 1].map(|shard| self.deployment.shard(shard));
        wait_for("recovery", TIMEOUT, || {
            servers.iter_mut().all(|one| prepared_on(one).is_disjoint(&branches)).then_some(())
        });
        if kills_node {
            self.deployment.routers.cluster.nodes[node].start();
        }
        self.signal(&[node], Signal::CONT);
    }

    /// Stops the other nodes, so that a commit of `node` waits for a quorum between its two phases. With
    /// a `stopped_server`, it prepares at most one branch and must be rolled back.
    fn hold_commits(
        &mut self,
        node: usize,
        others: &[usize],
        stopped_server: Option<usize>,
    ) -> BTreeSet<String> {
        self.wait_for_progress();
        let load = self.load.clone();
        let gate = load.gates[node].lock().unwrap();
        wait_for("a commit", TIMEOUT, || (load.waiting[node].load(Relaxed) > 0).then_some(()));
        self.signal(others, Signal::STOP);
        let mut running = self.deployment.shard(stopped_server.map_or(0, |server| 1 - server));
        let before = prepared_on(&mut running);
        if let Some(server) = stopped_server {
            send_signal(self.deployment.servers[server].process_id(), Signal::STOP);
        }
        drop(gate);
        // That commit may fail early. The fault then strikes at an arbitrary moment.
        let deadline = Instant::now() + Duration::from_secs(3);
        wait_for("a prepared branch", TIMEOUT, || {
            let branches = prepared_on(&mut running);
            (!branches.is_subset(&before) || Instant::now() > deadline).then_some(branches)
        })
    }

    fn wait_for_progress(&self) {
        self.load.committed.iter().for_each(|count| count.store(0, Relaxed));
        wait_for("commits through every node", TIMEOUT, || {
            self.load.committed.iter().all(|count| count.load(Relaxed) >= 10).then_some(())
        });
    }

    /// How many branches recovery has committed, and how many it has rolled back.
    fn recovered(&mut self) -> [usize; 2] {
        let logs = String::from_iter((0..NODES).map(|node| self.log(node))) + &self.earlier_logs;
        let lines = logs.lines().filter(|line| line.contains("recovered an XA branch"));
        ["commit=true", "commit=false"]
            .map(|outcome| lines.clone().filter(|line| line.contains(outcome)).count())
    }

    fn log(&mut self, node: usize) -> String {
        self.deployment.routers.cluster.nodes[node].process().stderr()
    }

    fn signal(&mut self, nodes: &[usize], signal: Signal) {
        for node in nodes {
            let id = self.deployment.routers.cluster.nodes[*node].process().id();
            send_signal(id, signal);
        }
    }
}

/// The arrays are by node.
#[derive(Default)]
struct Load {
    next_transfer: AtomicU64,
    committed: [AtomicU64; NODES],
    /// Clients pass these before `COMMIT`, and are counted while they wait.
    gates: [Mutex<()>; NODES],
    waiting: [AtomicU64; NODES],
    is_over: AtomicBool,
}

/// Also stops the clients of a test that has failed.
impl Drop for Bank {
    fn drop(&mut self) {
        self.load.is_over.store(true, Relaxed);
    }
}

#[derive(Debug)]
enum Outcome {
    Committed { first_id: u64 },
    RolledBack,
    Unknown,
}

fn run_client(url: &str, node: usize, load: &Load) -> Vec<(u64, Outcome)> {
    let (mut outcomes, mut connection) = (Vec::new(), None);
    while !load.is_over.load(Relaxed) {
        // Limits the rate, which keeps the test cheap.
        thread::sleep(Duration::from_millis(50));
        let Ok(mut client) = connection.take().map_or_else(|| Client::open(url), Ok) else {
            continue;
        };
        let transfer = load.next_transfer.fetch_add(1, Relaxed);
        let outcome = match book(&mut client, transfer) {
            Err(_) => Outcome::RolledBack,
            Ok(_) if transfer.is_multiple_of(10) => {
                connection = client.try_execute("ROLLBACK").ok().map(|_| client);
                Outcome::RolledBack
            }
            Ok(first_id) => {
                load.waiting[node].fetch_add(1, Relaxed);
                let gate = load.gates[node].lock();
                load.waiting[node].fetch_sub(1, Relaxed);
                drop(gate);
                match client.try_execute("COMMIT") {
                    Ok(_) => {
                        load.committed[node].fetch_add(1, Relaxed);
                        connection = Some(client);
                        Outcome::Committed { first_id }
                    }
                    Err(error) if error.code == code::DEADLOCK => Outcome::RolledBack,
                    Err(_) => Outcome::Unknown,
                }
            }
        };
        outcomes.push((transfer, outcome));
    }
    outcomes
}

/// Moves money from shard 0 to shard 1 without committing. Returns the ID of the first entry.
fn book(client: &mut Client, transfer: u64) -> Result<u64, SqlError> {
    let (from, to) = (transfer * 2 % ACCOUNTS, transfer / 2 * 14 % ACCOUNTS + 1);
    let amount = transfer % 9 + 1;
    client.try_execute("BEGIN")?;
    for (id, sign) in [(from, '-'), (to, '+')] {
        let set = format!("balance = balance {sign} {amount}");
        client.try_execute(format!("UPDATE accounts SET {set} WHERE id = {id}"))?;
    }
    let rows = format!("({from}, {transfer}, -{amount}), ({to}, {transfer}, {amount})");
    let insert = format!("INSERT INTO entries (account, transfer, amount) VALUES {rows}");
    Ok(client.try_execute(insert)?.insert_id)
}

const NODES: usize = 3;
const CLIENTS_PER_NODE: usize = 2;
const ACCOUNTS: u64 = 100;
const OPENING_BALANCE: i64 = 1_000;
const FAULTS: [Fault; 4] = [Fault::KillNode, Fault::KillShard, Fault::KillBoth, Fault::FreezeNode];
/// Rounds are added until recovery has both committed and rolled back a branch.
const MAX_EXTRA_ROUNDS: usize = 17;
