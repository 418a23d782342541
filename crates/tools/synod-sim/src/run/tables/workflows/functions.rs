//! The functions that the workload's workers run.

use std::time::Duration;

use fastrand::Rng;
use synod_tasks::TaskFailure;
use synod_tasks::workflows::{Definitions, Retries, Run, RunError};

use super::EFFECTS;
use crate::run::tables::checker::Shared;
use crate::run::tables::work::pause;

/// The number of a run's children, and the timeout of each of its waits in milliseconds.
pub(super) type Plan = (u8, Vec<Option<u64>>);

#[derive(Clone)]
struct Worker {
    checker: Shared,
    seed: u64,
}

pub(super) fn plan(rng: &mut Rng) -> Plan {
    let timeouts = (0..rng.u8(1..3)).map(|_| (rng.u8(..4) > 0).then(|| rng.u64(..1_000))).collect();
    ([0, 0, 1, 2][rng.usize(..4)], timeouts)
}

pub(super) fn definitions(checker: &Shared, seed: u64) -> Definitions {
    let [a, b, c] = [(); 3].map(|()| Worker { checker: checker.clone(), seed });
    Definitions::default()
        .with("parent", move |run, plan| a.clone().parent(run, plan))
        .with("child", move |run, fails| b.clone().child(run, fails))
        .with("echo", move |run, number| c.clone().echo(run, number))
}

impl Worker {
    /// Returns the signals that it has received.
    async fn parent(self, mut run: Run, plan: Plan) -> Result<Vec<u64>, RunError> {
        let result = Box::pin(self.follow(&mut run, plan)).await;
        if result.is_err() {
            self.add(&mut run, "undo").await?;
            self.checker.open().count("compensations");
        }
        result
    }

    async fn follow(&self, run: &mut Run, (count, timeouts): Plan) -> Result<Vec<u64>, RunError> {
        self.add(run, "first").await?;
        let (mut children, mut received) = (Vec::new(), Vec::new());
        for index in 0..count {
            children.push(run.child(&format!("child-{index}"), "child", &(index == 1)).await?);
        }
        for (index, timeout) in timeouts.into_iter().enumerate() {
            let timeout = timeout.map(Duration::from_millis);
            received.extend(run.receive::<u64>(&format!("wait-{index}"), "go", timeout).await?);
            self.add(run, &format!("after-{index}")).await?;
        }
        for child in &children {
            match run.join::<()>(child).await {
                Err(RunError::Failed(_)) => self.checker.open().count("failed_children"),
                result => result?,
            }
        }
        Ok(received)
    }

    async fn child(self, mut run: Run, fails: bool) -> Result<(), RunError> {
        self.add(&mut run, "first").await?;
        run.sleep("pause", Duration::from_millis(300)).await?;
        if fails { Err(RunError::Failed("it was told to".into())) } else { Ok(()) }
    }

    /// It would get another number from the steps of an earlier run with its ID.
    async fn echo(self, mut run: Run, number: u64) -> Result<(), RunError> {
        let stored = run.step("echo", |_| async move { Ok(number) }).await?;
        let what = || format!("{} of {number} has got the step of {stored}", run.id());
        self.checker.open().require(stored == number, "workflow-step", what);
        Ok(())
    }

    /// A step that takes a while, and sometimes fails.
    async fn add(&self, run: &mut Run, name: &str) -> Result<(), RunError> {
        let (key, retries) =
            (format!("{}/{name}", run.id()), Retries::new(3, Duration::from_millis(100)));
        let attempt = |txn: synod_tables::TxnScope| {
            let mut checker = self.checker.open();
            if !checker.runs.attempted.insert(key.clone()) {
                checker.count("repeated_steps");
            }
            let mut rng = Rng::with_seed(self.seed ^ checker.number());
            txn.add(EFFECTS, key.as_str(), 1, ..);
            async move {
                pause(&mut rng, 300).await;
                if rng.u8(..8) == 0 { Err(TaskFailure::from("it has failed")) } else { Ok(()) }
            }
        };
        Box::pin(run.step_with(name, retries, attempt)).await
    }
}
