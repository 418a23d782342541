//! The simulated partition threads. A task runs at one moment and returns at a later one, in any order
//! with other tasks. The node keeps taking turns meanwhile, and a crash can come in between.

use synod_base::NodeId;
use synod_node::{Task, run_tasks};

use super::{SimEvent, World};
use crate::host::Host;

impl World {
    pub(super) fn start_tasks(&mut self, host: NodeId, generation: u32, mut tasks: Vec<Task>) {
        let is_instant = |host: &Host| host.hardware.is_some() || host.has_instant_tasks;
        if !tasks.is_empty() && (is_instant(&self.hosts[&host]) || self.rng.bool()) {
            // As the server runs short tasks: together, before the next turn.
            run_tasks(&mut tasks);
            return tasks.into_iter().for_each(|task| self.return_task(host, task));
        }
        for task in tasks {
            let at = self.now + self.task_delay_nanos();
            self.schedule(at, SimEvent::Task { host, generation, task, has_run: false });
        }
    }

    pub(super) fn continue_task(
        &mut self,
        host: NodeId,
        generation: u32,
        mut task: Task,
        has_run: bool,
    ) {
        let paused_until = self.hosts.get(&host).map_or(0, |host| host.paused_until);
        if paused_until > self.now {
            self.schedule(paused_until, SimEvent::Task { host, generation, task, has_run });
        } else if has_run {
            self.return_task(host, task);
            self.drive(host);
        } else {
            run_tasks(std::slice::from_mut(&mut task));
            let at = self.now + self.task_delay_nanos();
            self.schedule(at, SimEvent::Task { host, generation, task, has_run: true });
        }
    }

    fn return_task(&mut self, id: NodeId, task: Task) {
        if let Some(host) = self.hosts.get_mut(&id)
            && let Some(process) = &mut host.process
        {
            process.node.on_task_done(host.clock.at(self.now), task);
        }
    }

    /// A few tasks outlast an election.
    fn task_delay_nanos(&mut self) -> u64 {
        let longest = match self.rng.u32(..2000) {
            0 => 2_500_000_000,
            1..20 => 50_000_000,
            _ => 300_000,
        };
        self.rng.u64(..=longest)
    }
}
