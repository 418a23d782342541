//! Serves the calls that are addressed to a group's leader.

use bytes::Bytes;
use synod_base::{GroupId, Instant, NodeId, ProposalId, Wire};
use synod_request::groups::{CallError, LeaderCall, Outcome};

use super::PartitionHost;
use super::repairs::answer;
use super::space::Admission;
use crate::kinds::inference;
use crate::task::Capture;

impl PartitionHost {
    /// `None`: the replica will answer.
    pub(super) fn serve_as_leader(
        &mut self,
        now: Instant,
        id: ProposalId,
        group: GroupId,
        call: LeaderCall,
    ) -> Result<Option<Outcome>, CallError> {
        // A follower wakes too, to find out whether the leader that it names is still alive.
        self.wake(group);
        let replica = self.replicas.get_mut(&group).ok_or(CallError::NoReplica)?;
        if !replica.is_leader() {
            return Err(CallError::NotLeader(replica.core.status().leader));
        }
        replica.infer_kind(|| inference::from_call(&call));
        match call {
            LeaderCall::Write(_) | LeaderCall::Writes(_) | LeaderCall::Read(_)
                if self.tasks.blocked.contains_key(&group) =>
            {
                Err(CallError::DiskFull)
            }
            LeaderCall::Write(command) => {
                self.admit_command(group, &command)?;
                let replica = self.replicas.get_mut(&group).ok_or(CallError::NoReplica)?;
                replica.write(id, command).map(|()| None)
            }
            LeaderCall::Writes(commands) => {
                let checks = commands.iter().map(|one| self.admit_command(group, one)).collect();
                let replica = self.replicas.get_mut(&group).ok_or(CallError::NoReplica)?;
                replica.write_all(id, &commands, checks)
            }
            LeaderCall::Commit(term) => replica.commit(id, term, &mut self.out),
            LeaderCall::Progress => {
                Ok(Some(answer(&(replica.applied.index, replica.progress(&self.peers)))))
            }
            LeaderCall::Read(query) => replica.read(id, query).map(|()| None),
            LeaderCall::Execute(call) => {
                if let Some(refusal) = replica.busy_refusal(now, &call) {
                    return Ok(Some(Outcome::Answer(refusal)));
                }
                self.space.admit_execution(self.admission(group), call.len())?;
                let replica = self.replicas.get_mut(&group).ok_or(CallError::NoReplica)?;
                let deadline = now + self.config.timing.request_timeout;
                replica.execute(deadline, id, call, &mut self.out).map(|()| None)
            }
            LeaderCall::Reconfigure(voters)
                if voters.is_empty() || voters.contains(&NodeId::NONE) =>
            {
                Err(CallError::Malformed)
            }
            LeaderCall::Reconfigure(voters) => {
                voters.iter().for_each(|node| self.peers.meet(*node));
                Ok(Some(match self.storage.has_damaged_files(replica.prefix) {
                    true => replica.reconfigure_quarantined(&voters, &self.peers),
                    false => replica.reconfigure(&voters, &self.peers),
                }))
            }
            LeaderCall::IsBusy => Ok(Some(answer(&replica.is_busy(now)))),
            LeaderCall::Interrupt => Ok(Some(Outcome::Answer(replica.interrupt(now).to_bytes()))),
            LeaderCall::Pause(backup) => replica.pause(now, Capture { id, backup }).map(|()| None),
            LeaderCall::Confirm { backup, position } => {
                replica.confirm(id, backup, position);
                Ok(None)
            }
            LeaderCall::SetConsensus(protocol) => {
                replica.set_protocol(protocol, &self.peers).map(Some)
            }
        }
    }

    /// Checks a command as the group's leader, and charges it against the disks' room.
    fn admit_command(&mut self, group: GroupId, command: &Bytes) -> Result<(), CallError> {
        let admission = self.admission_of(group, command);
        let is_secret = admission == Admission::Full && self.secrets.admit(group, command);
        let replica = self.replicas.get(&group).ok_or(CallError::NoReplica)?;
        let checked = replica.check_command(command, admission != Admission::Open && !is_secret);
        checked.map_err(|error| admission.explain(error))?;
        self.space.charge(command.len());
        self.space.charge_files(replica.files_for(command.len() as u64));
        Ok(())
    }
}
