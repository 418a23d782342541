//! `synod server`: one node, configured by flags and a file. Flags override the file.

use std::io::{IsTerminal, Write};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;

use clap::Args;
use synod::server::{ExtraOptions, ReadyInfo, ServerOptions, is_repair_pending};
use synod_base::address;
use synod_server::flags::Flags;
use synod_server::{Builder, settings};
use tracing_subscriber::EnvFilter;

use super::failure::Failure;
use super::{Outcome, parse, threads};

/// Run one node
#[derive(Args, Debug)]
#[command(
    name = "server",
    after_help = "Examples:
  synod server                                   a single node on 127.0.0.1:2379
  synod server --name n1 --listen-client 127.0.0.1:2379 --listen-peer 127.0.0.1:2380 \\
    --initial-cluster n1=127.0.0.1:2380,n2=127.0.0.1:2390,n3=127.0.0.1:2400
  synod server --secure                          with TLS and users; others use --join
  synod server --config n1.toml                  keys are flag names with _ instead of -"
)]
pub struct ServerCommand {
    #[command(flatten)]
    flags: Flags,
    /// Stop when standard input ends: the parent process is gone
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
    /// Skip the protocols' own ports if their addresses are in use
    #[arg(long, hide = true)]
    skip_taken_ports: bool,
    /// Remove the data directory, which must be empty at the start, when the node has stopped
    #[arg(long, hide = true)]
    remove_data_at_exit: bool,
}

impl ServerCommand {
    pub fn run(self) -> Outcome {
        let builder = self.flags.apply(Builder::standalone())?;
        if self.stop_with_stdin {
            stop_when_stdin_ends()?;
        }
        if self.remove_data_at_exit {
            return serve_temporary(builder);
        }
        serve(builder, self.skip_taken_ports)
    }
}

fn serve_temporary(builder: Builder) -> Outcome {
    let (options, extra) = builder.into_options()?;
    let data = options.data.clone();
    if std::fs::read_dir(&data)?.next().is_some() {
        let why = format!("{} is not empty, so it cannot be temporary", data.display());
        return Err(Failure::WrongUse(why));
    }
    let served = serve_with(options, extra, None, start_log, || {});
    let removed = std::fs::remove_dir_all(&data);
    served?;
    removed.map_err(|error| Failure::Failed(format!("cannot remove {}: {error}", data.display())))
}

/// Runs a node in this thread until it is told to stop. Prints a line with the word `ready`.
pub fn serve(builder: Builder, skip_taken_ports: bool) -> Outcome {
    let (options, extra) = builder.into_options()?;
    let wal_dir = extra.settings.value(&settings::WAL_DIR);
    serve_with(ServerOptions { skip_taken_ports, ..options }, extra, wal_dir, start_log, || {})
}

fn warn_of_excessive_budget(budget_bytes: u64) {
    let available = synod_worker::half_of_this_machine().map(|half| 2 * half);
    if let Some(available_bytes) = available.filter(|bytes| budget_bytes > *bytes) {
        tracing::warn!(
            "--memory-budget {} exceeds the {} that this process can use: it may run out of \
             memory, and jobs get only their minimum by default",
            synod_base::readable::size(budget_bytes),
            synod_base::readable::size(available_bytes)
        );
    }
}

/// The same with a log of another kind, and says in yet another way that it is ready.
pub fn serve_with(
    options: ServerOptions,
    extra: ExtraOptions,
    wal_dir: Option<PathBuf>,
    start_log: impl FnOnce(),
    on_ready: impl FnOnce(),
) -> Outcome {
    check_exposure(&options, &extra)?;
    crate::allocator::fit_to_node_budget(extra.memory_budget_bytes);
    crate::allocator::give_back_when_idle()
        .map_err(|error| Failure::Failed(format!("cannot start a thread: {error}")))?;
    start_log();
    warn_of_excessive_budget(extra.memory_budget_bytes);
    if let Some(wal_dir) = wal_dir {
        synod::server::set_wal_dir(&options.data, &wal_dir)
            .map_err(|error| Failure::Failed(error.to_string()))?;
    }
    let requested: Vec<_> = extra
        .listeners()
        .filter_map(|listener| Some((listener, extra.settings.get(&listener.listen)?.to_owned())))
        .filter(|(_, addresses)| !addresses.is_empty())
        .collect();
    let (data, is_repairing) = (options.data.clone(), is_repair_pending(&options.data));
    let is_secure = extra.settings.value(&settings::SECURE) == Some(true);
    let has_served = std::cell::Cell::new(false);
    let ended = synod::server::run_with(options, extra, |ready, opened| {
        has_served.set(true);
        on_ready();
        print_ready(&ready);
        for (listener, addresses) in requested {
            print_port(&ready, listener.name, &addresses, opened.of(listener));
        }
        if is_secure {
            for (what, file) in
                [("join token", "join-token"), ("client configuration", "client/config.toml")]
            {
                let path = data.join("pki").join(file);
                if path.exists() {
                    _ = writeln!(
                        std::io::stdout(),
                        "synod {}: {what} in {}",
                        ready.name,
                        path.display()
                    );
                }
            }
        }
        super::systemd::notify_ready();
    });
    if ended.is_err() && (has_served.get() || !is_repairing) && is_repair_pending(&data) {
        return Err(Failure::Failed(format!("cannot restart for the repair: {}", restart())));
    }
    Ok(ended?)
}

/// Replaces this process with a new run of the same command. It returns only if that fails.
fn restart() -> std::io::Error {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    match std::env::current_exe() {
        Ok(program) => std::process::Command::new(program).arg0(name).args(arguments).exec(),
        Err(error) => error,
    }
}

/// Warnings and audit events on stderr; SYNOD_LOG (for example `info` or `synod_server=debug`) says else.
pub fn start_log() {
    let filter = log_filter("warn,audit=info");
    let log = tracing_subscriber::fmt()
        // Reporting a failed write would panic, because it goes to the same full disk.
        .log_internal_errors(false)
        .with_env_filter(filter)
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr);
    // It fails if there is a log already, and then there is one.
    drop(log.try_init());
}

/// The filter in SYNOD_LOG, or `default` if that is unset or invalid.
pub fn log_filter(default: &str) -> EnvFilter {
    let given = std::env::var("SYNOD_LOG").ok();
    let filter = given.and_then(|given| EnvFilter::try_new(with_server_crates(&given)).ok());
    filter.unwrap_or_else(|| EnvFilter::new(default))
}

/// Extends a directive for `synod_server` to the other crates of the server. The given directives come
/// last, so that they take precedence.
fn with_server_crates(filter: &str) -> String {
    let crates = ["net", "protocol", "worker", "console", "redis_server"];
    let levels = filter.split(',').filter_map(|directive| directive.strip_prefix("synod_server"));
    let levels = levels.filter(|level| level.is_empty() || level.starts_with('='));
    let added = levels.flat_map(|level| crates.map(|name| format!("synod_{name}{level},")));
    added.chain([filter.to_owned()]).collect()
}

fn print_ready(ready: &ReadyInfo) {
    let addresses: Vec<String> = ready.client_addresses.iter().map(ToString::to_string).collect();
    let mut out = std::io::stdout().lock();
    // Nobody may be reading; the node serves all the same.
    drop(writeln!(out, "synod {} ready: clients at {}", ready.name, addresses.join(",")));
    drop(out.flush());
}

/// A line of its own for what was wanted beside the client port.
fn print_port(ready: &ReadyInfo, what: &str, wanted: &str, opened: &[SocketAddr]) {
    let opened: Vec<String> = opened.iter().map(ToString::to_string).collect();
    let place = match opened.is_empty() {
        true => format!("not at {wanted} (address in use)"),
        false => format!("at {}", opened.join(",")),
    };
    drop(writeln!(std::io::stdout(), "synod {}: {what} {place}", ready.name));
}

/// What other machines can reach speaks TLS, unless the operator insists.
fn check_exposure(options: &ServerOptions, extra: &ExtraOptions) -> Outcome {
    let mut clients = options.listen_client.clone();
    for listener in extra.listeners().filter(|listener| listener.uses_client_tls()) {
        clients.extend(listener.listen_urls(&extra.settings));
    }
    let [clients, peers] = [&clients, &options.listen_peer].map(|a| address::urls(a));
    let mut clients = clients.iter().filter(|address| !options.client_tls.is_for(address));
    // Who is let in there is a member, who may read and write everything.
    let is_closed =
        |url: &&String| options.peer_tls.is_for(url) && options.peer_tls.demands_certificates();
    let mut peers = peers.iter().filter(|url| !is_closed(url));
    let is_open = |address: &&String| parse::is_loopback(address) == Some(false);
    let (client, peer) = (clients.find(is_open), peers.find(is_open));
    let Some(open) = client.or(peer) else { return Ok(()) };
    if options.insecure {
        let has_users = peer.is_none()
            && extra.settings.value(&settings::S3_ACCESS_KEY).is_some()
            && extra.settings.value(&settings::LISTENER_USERS).is_none();
        let missing = if has_users { "encryption" } else { "encryption or authentication" };
        _ = writeln!(
            std::io::stderr(),
            "synod: WARNING: {open} is reachable from other machines without {missing} (--insecure)"
        );
        return Ok(());
    }
    let missing = match client {
        Some(_) => "does not use TLS; use --secure, configure a certificate",
        None => "accepts peers without a certificate; configure peer TLS with a CA",
    };
    Err(Failure::WrongUse(format!(
        "{open} is reachable from other machines but {missing}, listen on 127.0.0.1, or accept \
         the risk with --insecure"
    )))
}

/// Asks this process to stop, as SIGTERM does, when its parent is gone.
pub fn stop_when_stdin_ends() -> Outcome {
    let end = || {
        // Whatever ends the reading, there is no parent any more.
        drop(std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink()));
        if rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::TERM)
            .is_err()
        {
            std::process::exit(1);
        }
    };
    threads::start(end).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_world_wide_address_needs_to_be_insisted_on() {
        let mut options = ServerOptions::new("unused", "n1");
        options.listen_peer = vec!["0.0.0.0:2380".into()];
        assert!(matches!(
            check_exposure(&options, &ExtraOptions::default()),
            Err(Failure::WrongUse(_))
        ));
        options.insecure = true;
        assert!(check_exposure(&options, &ExtraOptions::default()).is_ok());
    }
}
