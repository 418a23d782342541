//! Dispatches the commands that the client's node answers, and implements the simple ones.

use bytes::Bytes;
use synod_base::FormatVersion;
use synod_resp::commands::{BLOCKS, Spec, printable};
use synod_resp::limits::DATABASES;
use synod_resp::{Protocol, REDIS_VERSION, Reply, number};

use super::{SYNTAX, Session, int, introspection, is};
use crate::partition_client::CommandError;
use crate::{Access, RedisMode};

impl Session<'_> {
    pub(super) async fn run_local(
        &mut self,
        spec: &'static Spec,
        words: &[Bytes],
        out: &mut Vec<u8>,
    ) -> Result<(), CommandError> {
        let (name, sub) = spec.name.split_once('|').unwrap_or((spec.name, ""));
        let args = &words[1 + usize::from(!sub.is_empty())..];
        let reply = match name {
            "cluster" | "readonly" | "readwrite" | "asking"
                if self.mode == RedisMode::Standalone =>
            {
                Reply::error("ERR This instance has cluster support disabled")
            }
            _ if sub == "help" => introspection::help(name),
            _ if name.ends_with("subscribe") => return self.subscribe(name, args, out).await,
            "synod.move" => Box::pin(self.move_command(sub, args)).await?,
            "synod.sync" | "synod.seen" | "synod.await" => self.site_command(name, args).await,
            "acl" if sub == "cat" => introspection::categories(args)?,
            "acl" => self.acl(spec, words).await?,
            "client" if sub.ends_with("pause") => self.pause(args).await?,
            _ if name.starts_with("synod.") => self.run_on_host(spec, words).await,
            "command" => introspection::command(sub, args)?,
            "client" if matches!(sub, "tracking" | "trackinginfo" | "caching" | "getredir") => {
                self.tracking_command(sub, args).await?
            }
            "sentinel" => self.sentinel(sub, args).await?,
            "memory" => self.memory_report(sub).await?,
            "module" => Reply::Array(Vec::new()),
            "slowlog" => self.slowlog(sub, args)?,
            "commandlog" => self.commandlog(sub, args)?,
            "latency" => self.latency(sub, args),
            "client" if sub == "no-touch" => self.no_touch(&args[0]).await?,
            "client" => Box::pin(self.client_command(sub, args)).await?,
            "cluster" => self.cluster(sub, args).await?,
            "role" => self.role().await?,
            "pubsub" => self.local_pubsub(sub, args)?,
            "config" => self.config(sub, args).await?,
            "info" => self.info(args).await?,
            "watch" => self.watch(args).await?,
            "hello" => self.hello(args).await?,
            "auth" => self.log_in(args).await?,
            "reset" => self.reset().await?,
            "wait" | "waitaof" => {
                args.iter().try_for_each(|word| int(word).map(drop))?;
                let limit_ms = args.last().map_or(Ok(0), |word| int(word))?;
                let limit_ms = u64::try_from(limit_ms).or(Err("ERR timeout is negative"))?;
                let replicas = self.wait_for_replicas(limit_ms).await?;
                let copies = [usize::from(replicas.is_some()), replicas.unwrap_or(0)];
                if spec.name == "wait" { copies[1].into() } else { Reply::array(copies) }
            }
            "save" | "bgsave" | "lastsave" => self.run_on_host(spec, words).await,
            "replconf" => self.replconf(args)?,
            "sync" => return self.send_rdb_file(out).await,
            _ => self.run_simple(spec, args)?,
        };
        reply.encode(self.protocol, out);
        Ok(())
    }

    fn run_simple(&mut self, spec: &Spec, args: &[Bytes]) -> Result<Reply, CommandError> {
        match (spec.name, args) {
            ("ping", [] | [_]) if self.is_in_subscribed_mode() => {
                return Ok(Reply::array([
                    "pong".into(),
                    args.first().cloned().unwrap_or_default(),
                ]));
            }
            ("ping", []) => return Ok(Reply::status("PONG")),
            ("ping" | "echo", [word]) => return Ok(word.clone().into()),
            ("select", [number]) => {
                let db = u32::try_from(int(number)?).ok().filter(|db| *db < DATABASES);
                self.db = db.ok_or("ERR DB index is out of range")?;
                self.client.state().db = self.db;
            }
            ("multi", _) => self.transaction = Some(Default::default()),
            ("discard", _) => {
                self.transaction.take().ok_or("ERR DISCARD without MULTI")?;
                self.watched.clear();
            }
            ("monitor", _) => self.set_monitor(true),
            ("unwatch", _) => self.watched.clear(),
            ("quit", _) => self.is_closing = true,
            // Any node can serve reads, and they are never stale.
            ("readonly", _) => self.is_redirected = false,
            ("readwrite" | "asking", _) => self.is_redirected = self.mode == RedisMode::Cluster,
            _ => return Ok(spec.wrong_arity()),
        }
        Ok(Reply::OK)
    }

    async fn no_touch(&mut self, how: &[u8]) -> Result<Reply, CommandError> {
        if is(how, "on") {
            self.service.router.require_format(FormatVersion::V5, "CLIENT NO-TOUCH").await?;
        } else if !is(how, "off") {
            return Err(SYNTAX.into());
        }
        self.is_no_touch = is(how, "on");
        Ok(Reply::OK)
    }

    async fn reset(&mut self) -> Result<Reply, CommandError> {
        self.unsubscribe_all();
        self.set_monitor(false);
        self.stop_tracking();
        self.host.log_out();
        self.is_no_touch = false;
        (self.transaction, self.watched, self.protocol, self.db, self.replies_to_skip) =
            Default::default();
        {
            let mut state = self.client.state();
            (state.name, state.db, state.topics, state.user) =
                (Bytes::new(), 0, 0, self.host.user());
        }
        Box::pin(self.follow_login()).await?;
        Ok(Reply::status("RESET"))
    }

    async fn run_on_host(&mut self, spec: &'static Spec, words: &[Bytes]) -> Reply {
        tokio::select! {
            biased;
            reply = self.host.run(spec, words) => return reply,
            () = self.connection.closed(), if spec.is(BLOCKS) => {}
            () = self.client.killed(), if spec.is(BLOCKS) => {}
        }
        self.is_closing = true;
        CommandError::Unknown("the connection is closing".into()).into()
    }

    async fn log_in(&mut self, args: &[Bytes]) -> Result<Reply, CommandError> {
        let [user @ .., password] = args else { return Err(SYNTAX.into()) };
        if user.len() > 1 {
            return Err(SYNTAX.into());
        }
        let done = self.host.log_in(user.first().cloned(), password.clone()).await;
        self.client.state().user = self.host.user();
        if matches!(&done, Err(Reply::Error(why)) if why.starts_with(b"WRONGPASS")) {
            self.log_failed_login(user.first());
        }
        if done.is_ok() {
            Box::pin(self.follow_login()).await?;
        }
        Ok(done.err().unwrap_or(Reply::OK))
    }

    async fn hello(&mut self, mut args: &[Bytes]) -> Result<Reply, CommandError> {
        let protocol = match args.split_off_first().map(|word| number::int(word)) {
            None => self.protocol,
            Some(Some(2)) => Protocol::Resp2,
            Some(Some(3)) => Protocol::Resp3,
            Some(Some(_)) => return Err("NOPROTO unsupported protocol version".into()),
            Some(None) => {
                return Err("ERR Protocol version is not an integer or out of range".into());
            }
        };
        let (mut login, mut name) = (None, None);
        while let Some(option) = args.split_off_first() {
            match args.split_off(..if is(option, "auth") { 2 } else { 1 }) {
                Some(words @ [_, _]) => login = Some(words),
                Some(words) if is(option, "setname") => name = Some(words),
                _ => {
                    return Err(format!(
                        "ERR Syntax error in HELLO option '{}'",
                        printable(option)
                    )
                    .into());
                }
            }
        }
        if let Some(login) = login
            && let refusal @ Reply::Error(_) = self.log_in(login).await?
        {
            return Ok(refusal);
        }
        if self.host.access() == Access::Unauthenticated {
            return Err(
                "NOAUTH HELLO must be called with the client already authenticated, or with AUTH"
                    .into(),
            );
        }
        if let Some(name) = name {
            Box::pin(self.client_command("setname", name)).await?;
        }
        self.protocol = protocol;
        // A connection can be set up even while the leaders are unknown.
        let is_replica = matches!(self.master().await, Ok(Some(_)));
        let mut fields = vec![
            ("server", "redis".into()),
            ("version", REDIS_VERSION.into()),
            ("proto", Reply::Int(if protocol == Protocol::Resp3 { 3 } else { 2 })),
            ("id", self.client.id.into()),
            ("mode", self.mode_name().into()),
            ("role", if is_replica { "replica" } else { "master" }.into()),
            ("modules", Reply::Array(Vec::new())),
        ];
        fields.extend(self.host.team().map(|team| ("team", team.to_owned().into())));
        Ok(Reply::fields(fields))
    }
}
