//! Scripts and functions as their callers see them, against a host of a few commands.

mod functions;
mod limits;
mod replies;

use std::collections::BTreeMap;

use crate::{Entry, Halt, Host, Scripts};
use bytes::Bytes;
use synod_resp::{Protocol, Reply};

#[derive(Default)]
struct Store(BTreeMap<Bytes, Bytes>);

impl Host for Store {
    fn call(&mut self, words: &[Bytes], _: Protocol) -> Option<Reply> {
        Some(match (&words[0][..], &words[1..]) {
            (b"get", [key]) => self.0.get(key).map_or(Reply::Nil, Reply::bulk),
            (b"set", [key, value]) => {
                self.0.insert(key.clone(), value.clone());
                Reply::OK
            }
            (b"echo", [word]) => Reply::bulk(word),
            (b"list", words) => Reply::array(words.iter().map(Reply::bulk)),
            (b"scores", []) => Reply::fields([("a", Reply::Double(1.5))]),
            (b"halt", []) => return None,
            (b"panic", []) => panic!("the host is broken"),
            _ => Reply::error("ERR Unknown command called from script"),
        })
    }

    fn is_permitted(&mut self, words: &[Bytes]) -> Result<bool, Reply> {
        Ok(words[0] == "get")
    }
}

#[derive(Default)]
struct Server {
    scripts: Scripts,
    store: Store,
}

impl Server {
    fn run(&mut self, body: &str) -> Result<Reply, Halt> {
        match self.scripts.compile(body.as_bytes()) {
            Ok(sha) => self.scripts.run(Entry::Script(&sha), &[], &[], &mut self.store),
            Err(reply) => Ok(reply),
        }
    }

    fn eval(&mut self, body: &str) -> String {
        shown(&self.run(body).unwrap())
    }
}

/// Its RESP2 on one line.
fn shown(reply: &Reply) -> String {
    let mut bytes = Vec::new();
    reply.encode(Protocol::Resp2, &mut bytes);
    let show = |byte| match byte {
        b' '..=b'~' => char::from(byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    };
    bytes.into_iter().map(show).collect::<String>().replace("\\x0d\\x0a", " ").trim_end().into()
}

#[test]
fn keys_and_arguments_arrive_apart_however_many_they_are() {
    let Server { mut scripts, mut store } = Server::default();
    let sha = scripts.compile(b"return {KEYS, ARGV, #KEYS, #ARGV}").unwrap();
    let words = Vec::from_iter((0..9000).map(|number| Bytes::from(number.to_string())));
    for (keys, all) in [(0, 0), (0, 2), (2, 2), (3, 7), (100, 256), (100, 257), (1, 9000)] {
        let (keys, args) = words[..all].split_at(keys);
        let lists = [keys, args].map(|part| Reply::array(part.iter().map(Reply::bulk)));
        let counts = [keys, args].map(|part| Reply::Int(part.len() as i64));
        let reply = scripts.run(Entry::Script(&sha), keys, args, &mut store);
        assert_eq!(reply, Ok(Reply::Array([lists, counts].concat())));
    }
}
