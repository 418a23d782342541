//! [`Writer`]: the application's client, which keeps writing to the side that it started on.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use synod_resp::Reply;
use synod_testkit::redis::text;
use synod_testkit::{TIMEOUT, wait_for};

use super::sides::{Connector, Side, Sides};

/// The numbers of the acknowledged writes. The thread ends when this is dropped.
pub struct Writer(Arc<Mutex<Vec<u64>>>);

impl Writer {
    pub fn start(connect: Connector) -> Writer {
        let writer = Writer(Arc::default());
        let shared = Arc::downgrade(&writer.0);
        thread::spawn(move || {
            let mut client = None;
            for number in 0_u64.. {
                thread::sleep(INTERVAL);
                let Some(acknowledged) = shared.upgrade() else { return };
                client = client.or_else(|| connect().ok());
                let Some(open) = &mut client else { continue };
                match open.try_call(&["EVAL", WRITE, "0", &number.to_string()]) {
                    Ok(Reply::Int(_)) => acknowledged.lock().unwrap().push(number),
                    Ok(_rejected) => {}
                    Err(_closed) => client = None,
                }
            }
        });
        writer
    }

    pub fn acknowledged(&self) -> Vec<u64> {
        self.0.lock().unwrap().clone()
    }

    pub fn wait_for_writes(&self) {
        let goal = self.acknowledged().len() + 10;
        wait_for("writes", TIMEOUT, || (self.acknowledged().len() >= goal).then_some(()));
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        println!("acknowledged: {}", self.acknowledged().len());
    }
}

/// The writes that this side does not have exactly once.
pub fn missing(sides: &Sides, side: Side, acknowledged: &[u64]) -> Vec<u64> {
    let mut counts = HashMap::<String, [u32; 2]>::new();
    for (index, command) in ["LRANGE log 0 -1", "KEYS write:*"].into_iter().enumerate() {
        for word in text(&sides.ask(side, command)).split(' ') {
            counts.entry(word.trim_start_matches("write:").into()).or_default()[index] += 1;
        }
    }
    let is_missing = |number: &u64| counts.get(&number.to_string()) != Some(&[1, 1]);
    acknowledged.iter().copied().filter(is_missing).collect()
}

/// It adds a key, and changes one that exists.
const WRITE: &str =
    "redis.call('SET', 'write:' .. ARGV[1], 1) return redis.call('RPUSH', 'log', ARGV[1])";
const INTERVAL: Duration = Duration::from_millis(10);
