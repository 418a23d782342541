//! Writes through the Redis port.

use synod_resp::Reply;
use synod_testkit::redis::Client;

use super::{Outcome, Target, Workload};

/// `INCR` of a new key.
#[derive(Default)]
pub struct Counters(Option<Client>);

impl Workload for Counters {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        call(&mut self.0, to, &["INCR", &to.key(number)])
    }

    fn read(&self, from: &Target, writes: usize) -> Vec<usize> {
        let mut client = Client::connect(from.address.redis_port);
        let applied = |number| {
            vec![number; integer(&client.call_until_executed(&["GET", &from.key(number)]))]
        };
        (0..writes).flat_map(applied).collect()
    }
}

/// A script appends to a list and increments a counter, usually in different partitions.
#[derive(Default)]
pub struct Scripts(Option<Client>);

impl Workload for Scripts {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        let script = "redis.call('RPUSH', KEYS[1], ARGV[1]) return redis.call('INCR', KEYS[2])";
        let (list, counter) = list_and_counter(&to.name, number % LISTS);
        call(&mut self.0, to, &["EVAL", script, "2", &list, &counter, &number.to_string()])
    }

    fn read(&self, Target { name, address }: &Target, _: usize) -> Vec<usize> {
        let mut client = Client::connect(address.redis_port);
        let mut applied = Vec::new();
        for index in 0..LISTS {
            let (list, counter) = list_and_counter(name, index);
            let reply = client.call_until_executed(&["LRANGE", &list, "0", "-1"]);
            let Reply::Array(numbers) = reply else { panic!("cannot read {list}: {reply:?}") };
            assert_eq!(
                integer(&client.call_until_executed(&["GET", &counter])),
                numbers.len(),
                "{counter}"
            );
            applied.extend(numbers.iter().map(integer));
        }
        applied
    }
}

fn call(connection: &mut Option<Client>, to: &Target, command: &[&str]) -> Outcome {
    let connect = || Client::try_connect(to.address.redis_port).ok();
    let Some(mut client) = connection.take().or_else(connect) else { return Outcome::Rejected };
    let Ok(reply) = client.try_call(command) else { return Outcome::Unknown };
    *connection = Some(client);
    match reply {
        Reply::Int(_) => Outcome::Acknowledged,
        Reply::Error(error) if error.starts_with(b"TRYAGAIN") => Outcome::Rejected,
        Reply::Error(error) if error.starts_with(b"UNKNOWN") => Outcome::Unknown,
        reply => panic!("unexpected reply to {command:?}: {reply:?}"),
    }
}

fn list_and_counter(name: &str, index: usize) -> (String, String) {
    (format!("{name}:list:{index}"), format!("{name}:counter:{index}"))
}

/// Parses a stored number. A missing counter is zero.
fn integer(reply: &Reply) -> usize {
    match reply {
        Reply::Nil => 0,
        Reply::Bulk(digits) => str::from_utf8(digits).unwrap().parse().unwrap(),
        reply => panic!("expected a number: {reply:?}"),
    }
}

/// The lists of one client; enough to reach every partition.
const LISTS: usize = 8;
