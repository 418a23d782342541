//! Writes through the Redis port.

use std::ops::Range;

use synod_resp::Reply;
use synod_testkit::redis::Client;

use super::target::read_each;
use super::{Address, Failure, Result, Target, Workload, require_equal};

/// `SET` of a new key.
#[derive(Default)]
pub struct Strings(Connection);

impl Workload for Strings {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        self.0.call(to, &["SET", &to.key(number), &to.value(number)]).map(drop)
    }

    fn read(&self, from: &Target, numbers: Range<usize>) -> Result<Vec<usize>> {
        let mut connection = Connection::default();
        read_each(numbers, |number| match connection.call(from, &["GET", &from.key(number)])? {
            Reply::Nil => Ok(0),
            Reply::Bulk(value) if value == from.value(number) => Ok(1),
            _ => panic!("wrong answer: the value of {}", from.key(number)),
        })
    }

    fn delete(&mut self, from: &Target, numbers: Range<usize>) -> Result<()> {
        self.0.delete_keys(from, numbers)
    }
}

/// `INCR` of a new key.
#[derive(Default)]
pub struct Counters(Connection);

impl Workload for Counters {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        self.0.call(to, &["INCR", &to.key(number)]).map(drop)
    }

    fn read(&self, from: &Target, numbers: Range<usize>) -> Result<Vec<usize>> {
        let mut connection = Connection::default();
        read_each(numbers, |number| {
            Ok(integer(&connection.call(from, &["GET", &from.key(number)])?))
        })
    }

    fn delete(&mut self, from: &Target, numbers: Range<usize>) -> Result<()> {
        self.0.delete_keys(from, numbers)
    }
}

/// A script appends to two lists, which are usually in different partitions.
#[derive(Default)]
pub struct Scripts(Connection);

impl Scripts {
    fn on_both_lists(&mut self, to: &Target, number: usize, arguments: &str) -> Result<()> {
        let script = format!("for _, key in ipairs(KEYS) do redis.call({arguments}, ARGV[1]) end");
        let [first, second] = lists(to, number % LISTS);
        self.0.call(to, &["EVAL", &script, "2", &first, &second, &number.to_string()]).map(drop)
    }
}

impl Workload for Scripts {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        self.on_both_lists(to, number, "'RPUSH', key")
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        let (mut connection, mut applied) = (Connection::default(), Vec::new());
        for [first, second] in (0..LISTS).map(|index| lists(from, index)) {
            let reply = connection.call(from, &["LRANGE", &first, "0", "-1"])?;
            require_equal(
                &first,
                &reply,
                &connection.call(from, &["LRANGE", &second, "0", "-1"])?,
            )?;
            let Reply::Array(numbers) = reply else { panic!("cannot read {first}: {reply:?}") };
            applied.extend(numbers.iter().map(integer));
        }
        Ok(applied)
    }

    fn delete(&mut self, from: &Target, mut numbers: Range<usize>) -> Result<()> {
        numbers.try_for_each(|number| self.on_both_lists(from, number, "'LREM', key, 0"))
    }
}

/// It connects again after a failure.
#[derive(Default)]
pub struct Connection(Option<Client>);

impl Connection {
    pub fn call(&mut self, to: &Target, command: &[&str]) -> Result<Reply> {
        let mut client = self.0.take().map_or_else(|| connect(&to.address), Ok)?;
        let reply = client.try_call(command).map_err(Failure::unknown)?;
        self.0 = Some(client);
        let Reply::Error(error) = reply else { return Ok(reply) };
        let is_rejected = error.starts_with(b"TRYAGAIN") || error.starts_with(b"OOM");
        Err(Failure { is_rejected, message: String::from_utf8_lossy(&error).into() })
    }

    fn delete_keys(&mut self, from: &Target, mut numbers: Range<usize>) -> Result<()> {
        numbers.try_for_each(|number| self.call(from, &["DEL", &from.key(number)]).map(drop))
    }
}

/// Connects, and logs in if the cluster is secure.
pub fn connect(address: &Address) -> Result<Client> {
    let stream = address.connect(&format!("127.0.0.1:{}", address.redis_port))?;
    let mut client = Client::over(stream).map_err(Failure::rejected)?;
    let Some(login) = &address.login else { return Ok(client) };
    match client.try_call(&["AUTH", &login.name, &login.password]).map_err(Failure::rejected)? {
        Reply::Error(why) if why.starts_with(b"WRONGPASS") => panic!("wrong answer: {why:?}"),
        Reply::Error(why) => Err(Failure::rejected(why)),
        _ => Ok(client),
    }
}

fn lists(target: &Target, index: usize) -> [String; 2] {
    ["list", "copy"].map(|role| format!("{}:{role}:{index}", target.name))
}

/// Parses a stored number. A missing counter is zero.
fn integer(reply: &Reply) -> usize {
    match reply {
        Reply::Nil => 0,
        Reply::Bulk(digits) => str::from_utf8(digits).unwrap().parse().unwrap(),
        reply => panic!("expected a number: {reply:?}"),
    }
}

/// The pairs of lists of one client; enough to reach every partition.
const LISTS: usize = 8;
