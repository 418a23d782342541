//! `SYNOD.MOVE`: parses its subcommands and sends them to the partitions.

use bytes::Bytes;
use futures_util::future::try_join_all;
use synod_base::FormatVersion;
use synod_resp::Reply;
use synod_resp::moving::{ChangeCursor, MoveRequest, MoveResponse, MoveStatus, MoveStep};

use super::{SYNTAX, Session, int, is};
use crate::partition_client::{CommandError, PartitionClient};

impl Session<'_> {
    pub(super) async fn move_command(
        &mut self,
        sub: &str,
        args: &[Bytes],
    ) -> Result<Reply, CommandError> {
        self.service.router.require_format(FormatVersion::V5, "`synod move`").await?;
        let client = self.partition_client().await?;
        let step = match sub {
            "status" => return client.move_status().await.map(status_reply),
            "changes" => {
                return changes(&client, &args[0]).await.map_err(CommandError::into_retryable);
            }
            _ => MoveRequest::Step(parse_step(sub, args)?),
        };
        let response = client.call_move(0, step.clone()).await?;
        let others = (1..client.partitions()).map(|other| client.call_move(other, step.clone()));
        try_join_all(Vec::from_iter(others)).await.map_err(CommandError::into_unknown)?;
        Ok(if let MoveResponse::Token(token) = response { token.into() } else { Reply::OK })
    }
}

fn parse_step(sub: &str, args: &[Bytes]) -> Result<MoveStep, CommandError> {
    let begin = |source: &[u8], replaces| MoveStep::Begin {
        source: String::from_utf8_lossy(source).into(),
        replaces,
    };
    Ok(match (sub, args) {
        ("begin", [source]) => begin(source, false),
        ("begin", [source, option]) if is(option, "replace") => begin(source, true),
        ("copied", [token]) => MoveStep::Copied { token: int(token)? as u64 },
        ("restart", [token]) => MoveStep::Restart { token: int(token)? as u64 },
        ("finish", [copy]) => MoveStep::Finish { copy: int(copy)? as u64 },
        ("abandon", []) => MoveStep::Abandon,
        ("freeze" | "unfreeze", []) => MoveStep::SetFrozen(sub == "freeze"),
        _ => return Err(SYNTAX.into()),
    })
}

fn status_reply(status: MoveStatus) -> Reply {
    let positions = status.positions.into_iter().flat_map(|(name, position)| [name, position]);
    Reply::fields([
        ("state", status.phase.name().into()),
        ("source", status.source.into()),
        ("copy", status.copy.into()),
        ("idle-ms", status.idle_ms.into()),
        ("frozen", status.is_frozen.into()),
        ("positions", Reply::array(positions)),
    ])
}

/// A cursor has a part for each partition. A part that is missing or invalid gets a gap.
async fn changes(client: &PartitionClient, cursor: &[u8]) -> Result<Reply, CommandError> {
    let mut parts = str::from_utf8(cursor).unwrap_or_default().split('.');
    let calls = Vec::from_iter((0..client.partitions()).map(|partition| {
        let after = parts.next().and_then(parse_cursor).unwrap_or_default();
        client.call_move(partition, MoveRequest::Changes(after))
    }));
    let (mut next, mut state, mut keys) = (Vec::new(), "end", Vec::<Reply>::new());
    for response in try_join_all(calls).await? {
        let MoveResponse::Changes(own) = response else { return Err(CommandError::unexpected()) };
        next.push(format!("{:x}-{:x}", own.next.epoch, own.next.number));
        keys.extend(own.keys.into_iter().flat_map(|(db, name)| [Reply::from(db), name.into()]));
        if own.has_gap {
            state = "gap";
        } else if own.has_more && state == "end" {
            state = "more";
        }
    }
    Ok(Reply::Array(vec![next.join(".").into(), state.into(), Reply::Array(keys)]))
}

fn parse_cursor(text: &str) -> Option<ChangeCursor> {
    let (epoch, number) = text.split_once('-')?;
    let hex = |digits| u64::from_str_radix(digits, 16).ok();
    Some(ChangeCursor { epoch: hex(epoch)?, number: hex(number)? })
}
