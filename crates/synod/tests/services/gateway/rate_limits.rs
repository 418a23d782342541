//! Rate limits across gateways, and a gateway that is cut off from the store.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, RwLock};
use std::time::{Duration, Instant};

use synod_testkit::print_uncaptured;

use super::setup::{Setup, until};

#[test]
fn three_gateways_share_a_limit_while_one_is_cut_off() {
    let setup = Setup::new();
    let _backend = setup.backend("a", "");
    setup.apply(
        "route = [{ name = 'free', path = '/free', service = 'web' },
                  { name = 'web', service = 'web', rate_limit.requests = 1000 }]",
    );
    let (link, link_address) = link_to(setup.0.endpoints());
    let gateways =
        [&format!("--endpoints {link_address}"), "", ""].map(|flags| setup.gateway(flags));
    // A request was admitted at some time between these two.
    let admitted = Arc::new(Mutex::new(Vec::<(Instant, Instant)>::new()));
    let is_stopped = Arc::new(AtomicBool::new(false));
    let clients = [0, 1, 2].repeat(4).into_iter().map(|index| {
        let (mut connection, admitted, is_stopped) =
            (gateways[index].connect(), admitted.clone(), is_stopped.clone());
        std::thread::spawn(move || {
            while !is_stopped.load(SeqCst) {
                let sent_at = Instant::now();
                match connection.send("GET /", "", "").reply().error() {
                    (200, _) => admitted.lock().unwrap().push((sent_at, Instant::now())),
                    (429, "rate-limited") | (503, "rate-limit-unavailable") => {
                        std::thread::sleep(Duration::from_millis(8))
                    }
                    other => panic!("{other:?}"),
                }
            }
        })
    });
    let clients: Vec<_> = clients.collect();
    let admit_more = || {
        let goal = admitted.lock().unwrap().len() + 2_000;
        until("admitted requests", || admitted.lock().unwrap().len() >= goal);
    };
    admit_more();

    let cut = link.write().unwrap();
    until("its share to expire", || {
        gateways[0].get("/").error() == (503, "rate-limit-unavailable")
    });
    assert_eq!(gateways[0].get("/free").status, 200, "it keeps its routes and instances");
    admit_more();
    until("the others to take over", || {
        setup.run("get synod/gateway/live/shares/ --prefix").matches("demand").count() == 2
    });
    drop(cut);
    until("a new share", || gateways[0].get("/").status != 503);
    admit_more();
    is_stopped.store(true, SeqCst);
    clients.into_iter().for_each(|client| client.join().unwrap());

    let mut admitted = admitted.lock().unwrap();
    admitted.sort();
    let in_second_from = |first: usize| {
        let end = admitted[first].0 + Duration::from_secs(1);
        admitted[first..]
            .iter()
            .take_while(|times| times.0 < end)
            .filter(|times| times.1 < end)
            .count()
    };
    let most = (0..admitted.len()).map(in_second_from).max().unwrap();
    print_uncaptured(&format!("gateway, limit of 1,000: at most {most} admitted in a second"));
    assert!(most <= 1_100);
}

#[test]
fn each_key_has_its_own_limit() {
    let setup = Setup::new();
    let _backend = setup.backend("a", "");
    setup.route("rate_limit = { requests = 1, per = '1h', by = 'header:x-key', fail_open = true }");
    let gateway = setup.gateway("");
    let send = |key| gateway.request("GET /", &format!("X-Key: {key}"), "");
    assert_eq!(["a", "a", "b", "b"].map(|key| send(key).status), [200, 429, 200, 429]);
    assert!((3_000..=3_600).contains(&send("a").header("retry-after").parse::<u32>().unwrap()));
}

/// A relay that passes no bytes while its lock is held for writing, and its address.
fn link_to(server: String) -> (Arc<RwLock<()>>, String) {
    let (link, socket) = (Arc::new(RwLock::new(())), TcpListener::bind("127.0.0.1:0").unwrap());
    let handle = (link.clone(), socket.local_addr().unwrap().to_string());
    std::thread::spawn(move || {
        while let (Ok((client, _)), Ok(server)) = (socket.accept(), TcpStream::connect(&server)) {
            for (from, to) in [(&client, &server), (&server, &client)] {
                let (mut from, mut to, link) =
                    (from.try_clone().unwrap(), to.try_clone().unwrap(), link.clone());
                std::thread::spawn(move || {
                    to.set_nodelay(true)?;
                    let mut buffer = [0; 4_096];
                    while let Ok(length @ 1..) = from.read(&mut buffer) {
                        drop(link.read());
                        to.write_all(&buffer[..length])?;
                    }
                    to.shutdown(std::net::Shutdown::Both)
                });
            }
        }
    });
    handle
}
