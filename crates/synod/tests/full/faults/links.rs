//! [`Links`]: a relay in front of each peer port, which can delay or hold the bytes from or to one node.
//!
//! A relay tells who has connected by the owner of the socket, so it also works with TLS.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, OnceLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use super::cluster::Cluster;

pub struct Links {
    fault: Arc<Mutex<Option<Fault>>>,
}

#[derive(Clone, Copy)]
struct Fault {
    node: usize,
    process: u32,
    sending: Duration,
    receiving: Duration,
}

/// One relayed connection. A trial has one faulty node, which does not restart.
struct Connection {
    fault: Arc<Mutex<Option<Fault>>>,
    to_node: usize,
    from_port: u16,
    is_from_faulty_node: OnceLock<bool>,
}

impl Links {
    /// Bytes with this delay wait until [`Links::heal`].
    pub const HELD: Duration = Duration::MAX;

    /// Call it before the nodes start. The relays run until the process ends.
    pub fn insert(cluster: &mut Cluster) -> Links {
        let (fault, direct) = (Arc::new(Mutex::new(None)), cluster.members_flag());
        for (index, node) in cluster.nodes.iter_mut().enumerate() {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let relay = listener.local_addr().unwrap().to_string();
            let (port, fault) = (std::mem::replace(&mut node.peer, relay), Arc::clone(&fault));
            node.flags.retain(|flag| *flag != direct);
            thread::spawn(move || {
                for client in listener.incoming().flatten() {
                    // The node may not listen yet. Its peer then sees the connection close.
                    if let (Ok(server), Ok(from)) = (TcpStream::connect(&port), client.peer_addr())
                    {
                        let connection = Arc::new(Connection {
                            fault: Arc::clone(&fault),
                            to_node: index,
                            from_port: from.port(),
                            is_from_faulty_node: OnceLock::new(),
                        });
                        connection.relay(&client, &server, true);
                        connection.relay(&server, &client, false);
                    }
                }
            });
        }
        cluster.add_flags(&[&cluster.members_flag()]);
        Links { fault }
    }

    /// Delays what this node sends to its peers, and what it receives from them.
    pub fn delay(&self, cluster: &mut Cluster, node: usize, [sending, receiving]: [Duration; 2]) {
        let process = cluster.nodes[node].process().id();
        *self.fault.lock().unwrap() = Some(Fault { node, process, sending, receiving });
    }

    pub fn heal(&self) {
        *self.fault.lock().unwrap() = None;
    }
}

impl Connection {
    fn relay(self: &Arc<Self>, from: &TcpStream, to: &TcpStream, is_forward: bool) {
        let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
        let (connection, (sender, chunks)) = (Arc::clone(self), mpsc::sync_channel(MAX_CHUNKS));
        thread::spawn(move || {
            let mut buffer = vec![0; 64 << 10];
            while let Ok(length @ 1..) = from.read(&mut buffer)
                && sender.send((Instant::now(), buffer[..length].to_vec())).is_ok()
            {}
        });
        thread::spawn(move || {
            // It fails only if the connection has ended, which the first write shows too.
            drop(to.set_nodelay(true));
            for (read_at, chunk) in chunks {
                while read_at.elapsed() < connection.delay(is_forward) {
                    thread::sleep(Duration::from_millis(10));
                }
                if to.write_all(&chunk).is_err() {
                    break;
                }
            }
            drop(to.shutdown(Shutdown::Both));
        });
    }

    fn delay(&self, is_forward: bool) -> Duration {
        let Some(fault) = *self.fault.lock().unwrap() else { return Duration::ZERO };
        let has_dialed =
            *self.is_from_faulty_node.get_or_init(|| owns(fault.process, self.from_port));
        match has_dialed || self.to_node == fault.node {
            true if has_dialed == is_forward => fault.sending,
            true => fault.receiving,
            false => Duration::ZERO,
        }
    }
}

/// Whether this process has a TCP socket with this local port.
fn owns(process: u32, port: u16) -> bool {
    let (table, suffix) = (fs::read_to_string("/proc/net/tcp").unwrap(), format!(":{port:04X}"));
    let rows = table.lines().map(|line| Vec::from_iter(line.split_whitespace()));
    let sockets = rows.filter(|row| row[1].ends_with(&suffix));
    let sockets = Vec::from_iter(sockets.map(|row| format!("socket:[{}]", row[9])));
    let open = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
    let mut targets = open.filter_map(|entry| fs::read_link(entry.path()).ok());
    targets.any(|target| sockets.iter().any(|socket| target.as_os_str() == socket.as_str()))
}

const MAX_CHUNKS: usize = 10_000;
