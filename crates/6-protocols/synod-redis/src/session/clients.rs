//! `CLIENT`: this connection, and the others of this node.

use bytes::Bytes;
use synod_resp::Reply;

use super::{SYNTAX, Session, int, is};
use crate::client::Client;
use crate::partition_client::CommandError;

impl Session<'_> {
    pub(super) fn client_command(
        &mut self,
        sub: &str,
        args: &[Bytes],
    ) -> Result<Reply, CommandError> {
        match (sub, args) {
            ("id", _) => return Ok(self.client.id.into()),
            ("info", _) => return Ok(Reply::text(self.client.line())),
            ("getname", _) => {
                return Ok(Some(self.client.state().name.clone()).filter(|n| !n.is_empty()).into());
            }
            ("list", _) => return self.list(args),
            ("unblock", [id, how @ ..]) => return self.unblock(int(id)? as u64, how),
            ("kill", [address]) => {
                let filters = ["addr".into(), address.clone(), "skipme".into(), "no".into()];
                if self.kill(&filters)? == 0 {
                    return Err("ERR No such client".into());
                }
            }
            ("kill", _) => return self.kill(args).map(Reply::from),
            ("setname", [name]) if name.iter().all(u8::is_ascii_graphic) => {
                self.client.state().name = Bytes::copy_from_slice(name);
                self.set_mode(self.mode.for_client_name(name));
            }
            ("setname", _) => {
                return Err(
                    "ERR Client names cannot contain spaces, newlines or special characters."
                        .into(),
                );
            }
            ("reply", [how]) if is(how, "on") => self.replies_to_skip = 0,
            ("reply", [how]) if is(how, "off") => self.replies_to_skip = u64::MAX,
            ("reply", [how]) if is(how, "skip") => {
                self.replies_to_skip = self.replies_to_skip.max(2)
            }
            ("setinfo", [what, name]) if is(what, "lib-name") => {
                self.set_mode(self.mode.for_library(name));
            }
            // No client is evicted, and nothing shows its library.
            ("no-evict", [how]) if is(how, "on") || is(how, "off") => {}
            ("setinfo", _) => {}
            _ => return Err(SYNTAX.into()),
        }
        Ok(Reply::OK)
    }

    fn list(&self, args: &[Bytes]) -> Result<Reply, CommandError> {
        let mut lines = String::new();
        for client in self.service.clients() {
            let mut is_wanted = args.is_empty();
            for value in args.iter().skip(1) {
                is_wanted |= matches_filter(&client, &args[0], value)?;
            }
            lines.extend(is_wanted.then(|| client.line()));
        }
        Ok(Reply::text(lines))
    }

    fn kill(&self, args: &[Bytes]) -> Result<usize, CommandError> {
        let (filters, []) = args.as_chunks() else { return Err(SYNTAX.into()) };
        let skips_self = !filters.iter().any(|[name, value]| is(name, "skipme") && is(value, "no"));
        let mut chosen = Vec::new();
        for client in self.service.clients() {
            let mut is_chosen = !(skips_self && client.id == self.client.id);
            for [name, value] in filters {
                is_chosen &= is(name, "skipme") || matches_filter(&client, name, value)?;
            }
            chosen.extend(is_chosen.then_some(client));
        }
        chosen.iter().for_each(|client| client.kill());
        Ok(chosen.len())
    }

    fn unblock(&self, id: u64, how: &[Bytes]) -> Result<Reply, CommandError> {
        let with_error = match how {
            [] => false,
            [how] if is(how, "timeout") || is(how, "error") => is(how, "error"),
            _ => return Err("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR".into()),
        };
        let found = self.service.clients().into_iter().find(|c| c.id == id && c.state().is_blocked);
        if let Some(client) = &found {
            client.state().unblocked = Some(with_error);
            client.notify.notify_one();
        }
        Ok(found.is_some().into())
    }
}

fn matches_filter(client: &Client, filter: &[u8], value: &Bytes) -> Result<bool, CommandError> {
    Ok(match &filter.to_ascii_lowercase()[..] {
        b"id" => int(value)? as u64 == client.id,
        b"addr" => *value == client.addrs.remote,
        b"laddr" => *value == client.addrs.local,
        b"user" => *value == client.state().user,
        b"type" => is(value, if client.state().topics > 0 { "pubsub" } else { "normal" }),
        _ => return Err(SYNTAX.into()),
    })
}
