//! Applies a connection's permissions, follows their changes, and records what they deny.

use bytes::Bytes;
use synod_resp::Reply;
use synod_resp::acl::{Denial, Reason};
use synod_resp::commands::{SCRIPT, Spec, printable};
use synod_resp::limits::DATABASES;

use super::stats::reply_length;
use super::{SYNTAX, Session, audit, int, is};
use crate::acl_log::Event;
use crate::node_settings::ACL_LOG_LENGTH;
use crate::partition_client::CommandError;
use crate::{Access, locked};

impl Session<'_> {
    /// Closes a connection that has lost the right to what it subscribes to, tracks or monitors.
    pub(super) fn refresh_access(&mut self) {
        let access = self.host.access();
        if access != self.access {
            self.access = access;
            self.is_closing |= !self.may_keep_listening();
        }
    }

    #[cold]
    fn may_keep_listening(&self) -> bool {
        let Some(own) = self.access.permissions() else { return true };
        let monitor = synod_resp::commands::named(b"monitor").filter(|_| self.is_monitor);
        self.topics.iter().flatten().all(|topic| own.may_subscribe(topic))
            && self.may_keep_tracking(&own)
            && monitor.is_none_or(|spec| own.check(self.db, spec, &[]).is_ok())
    }

    pub(super) fn authorize(&self, spec: &'static Spec, words: &[Bytes]) -> Result<(), Reply> {
        match &self.access {
            Access::Unauthenticated
                if !matches!(spec.name, "auth" | "hello" | "quit" | "reset") =>
            {
                audit::on_denied(spec, words, "NOAUTH");
                Err(Reply::error(NOAUTH))
            }
            Access::Some(permissions) => {
                let db = self.transaction.as_ref().and_then(|own| own.db).unwrap_or(self.db);
                permissions.check(db, spec, words).map_err(|denial| self.deny(spec, words, denial))
            }
            _ => Ok(()),
        }
    }

    #[cold]
    fn deny(&self, spec: &'static Spec, words: &[Bytes], denial: Denial) -> Reply {
        audit::on_denied(spec, words, "NOPERM");
        self.client.state().last = Some((spec.name, tokio::time::Instant::now()));
        let (reply, Denial { reason, object, .. }) = (denial.reply(&self.host.user()), denial);
        let context = if self.transaction.is_some() { "multi" } else { "toplevel" };
        self.log(Event { reason, context, object, user: self.host.user() });
        reply
    }

    /// Records what a partition has denied in scripts or in a transaction.
    pub(super) fn log_denials(&self, specs: &[&Spec], mut replies: &[u8]) {
        for spec in specs {
            if let Some(Denial { reason, object, .. }) = Denial::from_reply(replies) {
                let context = if spec.is(SCRIPT) { "lua" } else { "multi" };
                self.log(Event { reason, context, object, user: self.host.user() });
            }
            if specs.len() > 1 {
                replies = &replies[reply_length(replies)..];
            }
        }
    }

    pub(super) fn log_failed_login(&self, user: Option<&Bytes>) {
        let user = user.map_or_else(|| "default".to_owned(), |name| printable(name));
        self.log(Event { reason: Reason::Auth, context: "toplevel", object: "AUTH".into(), user });
    }

    fn log(&self, event: Event) {
        let client =
            String::from_iter(self.client.line().trim_end().chars().take(MAX_CLIENT_CHARS));
        let max_entries = self.service.settings.get(ACL_LOG_LENGTH) as usize;
        locked(&self.service.acl_log).add(
            event,
            client,
            synod_client::system_time_ms(),
            max_entries,
        );
    }

    /// The subcommands of `ACL` other than `CAT` and `HELP`.
    pub(super) async fn acl(
        &mut self,
        spec: &'static Spec,
        words: &[Bytes],
    ) -> Result<Reply, CommandError> {
        // The log names keys, and a hash may reveal the password of another database's user.
        let is_confined = self
            .access
            .permissions()
            .is_some_and(|own| !(0..DATABASES).all(|db| own.may_read_with(db, spec, None)));
        let only = is_confined.then(|| self.host.user());
        if spec.name == "acl|getuser" && only.as_ref().is_some_and(|own| words[2] != own.as_bytes())
        {
            let denial = Denial { reason: Reason::Database, position: 0, object: spec.name.into() };
            return Ok(self.deny(spec, words, denial));
        }
        self.host.select(self.db);
        let reply = self.host.run(spec, words).await;
        if spec.name == "acl|deluser" && matches!(reply, Reply::Int(1..)) {
            self.is_closing |= self.host.access() == Access::Unauthenticated;
            for user in &words[2..] {
                Box::pin(self.end_waits_of(user)).await?;
            }
        }
        if spec.name != "acl|log" || reply != Reply::OK {
            return Ok(reply);
        }
        let mut log = locked(&self.service.acl_log);
        let count = match &words[2..] {
            [] => DEFAULT_ENTRIES,
            [word] if is(word, "reset") => {
                log.clear(only.as_deref());
                return Ok(Reply::OK);
            }
            [count] => int(count)?.max(0) as usize,
            _ => return Err(SYNTAX.into()),
        };
        Ok(log.newest(only.as_deref(), count, synod_client::system_time_ms()))
    }
}

pub(super) const NOAUTH: &str = "NOAUTH Authentication required.";

const DEFAULT_ENTRIES: usize = 10;
const MAX_CLIENT_CHARS: usize = 1024;
