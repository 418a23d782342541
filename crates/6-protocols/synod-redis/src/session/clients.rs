//! `CLIENT`: this connection, and the others of this node.
//!
//! Another connection may run on another thread. A command that ends or unblocks it therefore waits until it
//! has acted, so that the caller's next command sees the effect.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_resp::commands::printable;
use synod_resp::{Reply, number};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::{SYNTAX, Session, int, is};
use crate::client::{Client, Unblock};
use crate::partition_client::CommandError;

impl Session<'_> {
    pub(super) async fn client_command(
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
            ("unblock", [id, how @ ..]) => return self.unblock(int(id)? as u64, how).await,
            ("kill", [address]) => {
                let filters = ["addr".into(), address.clone(), "skipme".into(), "no".into()];
                if self.kill(&filters).await? == 0 {
                    return Err("ERR No such client".into());
                }
            }
            ("kill", _) => return self.kill(args).await.map(Reply::from),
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
            ("setinfo", [what, value]) => {
                let text = printable(value).replace(|c: char| !c.is_ascii_graphic(), "_");
                if is(what, "lib-name") {
                    self.client.state().library_name = text;
                    self.set_mode(self.mode.for_library(value));
                } else if is(what, "lib-ver") {
                    self.client.state().library_version = text;
                }
            }
            // No client is evicted.
            ("no-evict", [how]) if is(how, "on") || is(how, "off") => {}
            // The only capability is to follow `REDIRECT`, which no node needs to send.
            ("capa", _) => {}
            _ => return Err(SYNTAX.into()),
        }
        Ok(Reply::OK)
    }

    fn list(&self, args: &[Bytes]) -> Result<Reply, CommandError> {
        Ok(Reply::text(self.select(args, false)?.iter().map(|client| client.line()).collect()))
    }

    /// Disconnects a deleted user's subscribers, and ends its blocked commands. Its other connections learn
    /// of the deletion with their next command.
    pub(super) async fn end_waits_of(&mut self, user: &Bytes) -> Result<(), CommandError> {
        let filters = ["user".into(), user.clone(), "type".into(), "pubsub".into()];
        self.kill(&filters).await?;
        for client in self.select(&filters[..2], true)? {
            self.unblock(client.id, &[]).await?;
        }
        Ok(())
    }

    /// Closes the connections that pass all filters, and returns how many.
    async fn kill(&mut self, filters: &[Bytes]) -> Result<usize, CommandError> {
        let mut chosen = self.select(filters, true)?;
        let count = chosen.len();
        chosen.retain(|client| client.id != self.client.id);
        chosen.iter().for_each(|client| client.kill());
        let service = &self.service;
        let all_ended = async {
            for client in &chosen {
                // The sender is a part of `client`, so this cannot fail.
                _ = client.has_ended.subscribe().wait_for(|has_ended| *has_ended).await;
            }
            service.subscriptions.wait_synced(None).await
        };
        tokio::select! {
            biased;
            _ = timeout(MAX_KILL_WAIT, all_ended) => {}
            // Two clients may kill each other.
            () = self.client.killed() => {}
        }
        self.is_closing |= chosen.len() < count;
        Ok(count)
    }

    /// The clients that pass all filters.
    fn select(
        &self,
        mut args: &[Bytes],
        mut skips_self: bool,
    ) -> Result<Vec<Arc<Client>>, CommandError> {
        let mut chosen = self.service.clients();
        while let Some(name) = args.split_off_first() {
            let name = name.to_ascii_lowercase();
            let filter = name.strip_prefix(b"not-").unwrap_or(&name);
            let ids = args
                .iter()
                .take_while(|word| filter == b"id" && number::int(word).is_some())
                .count();
            let values = args.split_off(..ids.max(1)).ok_or(SYNTAX)?;
            if name == b"skipme" {
                skips_self = !is(&values[0], "no");
                continue;
            }
            // A filter is checked even if no client is left.
            matches_filter(&self.client, filter, &values[0])?;
            chosen.retain(|client| {
                let matches =
                    |value: &Bytes| matches!(matches_filter(client, filter, value), Ok(true));
                values.iter().any(matches) == (filter.len() == name.len())
            });
        }
        chosen.retain(|client| !skips_self || client.id != self.client.id);
        Ok(chosen)
    }

    async fn unblock(&mut self, id: u64, how: &[Bytes]) -> Result<Reply, CommandError> {
        let with_error = match how {
            [] => false,
            [how] if is(how, "timeout") || is(how, "error") => is(how, "error"),
            _ => return Err("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR".into()),
        };
        let (done, outcome) = oneshot::channel();
        let is_requested = self.service.client(id).is_some_and(|client| {
            let mut state = client.state();
            let is_waiting = state.is_blocked && state.unblocked.is_none();
            if is_waiting {
                state.unblocked = Some(Unblock { with_error, done });
                client.notify.notify_one();
            }
            is_waiting
        });
        Ok((is_requested && outcome.await.is_ok()).into())
    }
}

fn matches_filter(client: &Client, filter: &[u8], value: &Bytes) -> Result<bool, CommandError> {
    Ok(match filter {
        b"id" => int(value)? as u64 == client.id,
        b"addr" => *value == client.addrs.remote,
        b"laddr" => *value == client.addrs.local,
        b"user" => *value == client.state().user,
        b"name" => *value == client.state().name,
        b"lib-name" => *value == client.state().library_name,
        b"lib-ver" => *value == client.state().library_version,
        b"db" => int(value)? == i64::from(client.state().db),
        b"maxage" => client.since.elapsed().as_secs() >= int(value)? as u64,
        b"idle" => {
            let since = client.state().last.map_or(client.since, |last| last.1);
            since.elapsed().as_secs() >= int(value)? as u64
        }
        b"ip" => {
            let host = client.addrs.remote.rsplit_once(':').unwrap_or_default().0;
            *value == host.trim_matches(['[', ']'])
        }
        b"type" if TYPES.iter().any(|known| is(value, known)) => {
            is(value, if client.state().topics > 0 { "pubsub" } else { "normal" })
        }
        _ => return Err(SYNTAX.into()),
    })
}

/// A killed client first completes the command that it is running, which may be an endless script.
const MAX_KILL_WAIT: Duration = Duration::from_secs(2);

const TYPES: [&str; 6] = ["normal", "pubsub", "master", "primary", "replica", "slave"];
