//! `synod topics`. The commands use the client port, so they need no Kafka listener.

mod alter;
mod consume;
mod create;
mod describe;
mod groups;
mod produce;
mod reset_offsets;

use clap::{Args, Subcommand};
use synod::topics::{ErrorCode, TopicError};

use super::Outcome;
use super::connect::block_on;
use super::deleted::{Kind, Undelete};
use super::failure::Failure;
use super::output::plain;

/// Manage topics, the partitioned logs that Kafka clients use
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod topics create orders --partitions 8
  synod topics describe orders
  synod topics groups")]
pub struct Topics {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    Create(create::Create),
    List(describe::List),
    Describe(describe::Describe),
    Alter(alter::Alter),
    Defaults(alter::Defaults),
    Delete(create::Delete),
    /// Restore a deleted topic with its records, its configs and its consumer groups' offsets
    #[command(after_help = "Examples:
  synod topics list --deleted
  synod topics undelete orders
  synod topics undelete orders --replace    if a producer has created it again")]
    Undelete(Undelete),
    Produce(produce::Produce),
    Consume(consume::Consume),
    Groups(groups::Groups),
    ResetOffsets(reset_offsets::ResetOffsets),
}

impl Topics {
    pub fn run(self) -> Outcome {
        block_on(Box::pin(async {
            match self.command {
                Command::Create(command) => command.run().await,
                Command::List(command) => command.run().await,
                Command::Describe(command) => command.run().await,
                Command::Alter(command) => command.run().await,
                Command::Defaults(command) => command.run().await,
                Command::Delete(command) => command.run().await,
                Command::Undelete(command) => command.run(Kind::Topic).await,
                Command::Produce(command) => command.run().await,
                Command::Consume(command) => command.run().await,
                Command::Groups(command) => command.run().await,
                Command::ResetOffsets(command) => command.run().await,
            }
        }))
    }
}

impl From<TopicError> for Failure {
    fn from(error: TopicError) -> Self {
        let hint = match error {
            TopicError::Client(error) => return error.into(),
            TopicError::Kafka(ref error) => hint(error.code),
            _ => "",
        };
        Failure::Failed(plain(&format!("{error}{hint}")))
    }
}

fn hint(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => "; see `synod topics list`",
        ErrorCode::GROUP_ID_NOT_FOUND => "; see `synod topics groups`",
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
            "; the user needs permission on the key synod/topics/NAME, see `synod roles grant`"
        }
        ErrorCode::GROUP_AUTHORIZATION_FAILED => {
            "; the user needs permission on the key synod/topic-groups/NAME, see `synod roles grant`"
        }
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED => {
            "; the user needs the root role or a cluster ACL"
        }
        _ if code.is_retriable() => "; a change may have been applied, see `synod doctor`",
        _ => "",
    }
}
