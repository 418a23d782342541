//! Durable [`Workflows`]: functions with steps, waits and children that survive every crash.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use synod::client::Remote;
//! use synod::tasks::WorkerOptions;
//! use synod::workflows::{Definitions, Run, RunError, Workflows};
//!
//! async fn sign_up(mut run: Run, user: String) -> Result<bool, RunError> {
//!     let day = Some(Duration::from_secs(24 * 3600));
//!     let is_confirmed = run.receive::<()>("confirmation", "confirmed", day).await?.is_some();
//!     let user = user.as_str();
//!     run.step("store", |txn| async move {
//!         txn.put("users", user, is_confirmed.to_string());
//!         Ok(is_confirmed)
//!     })
//!     .await
//! }
//!
//! # async fn serve(client: Remote) -> Result<(), Box<dyn std::error::Error>> {
//! let accounts = Workflows::new(&client, "accounts")?;
//! accounts.start("sign-up", "ann", &"ann").await?;
//! let definitions = Definitions::default().with("sign-up", sign_up);
//! accounts.work(WorkerOptions::default(), definitions, std::future::pending()).await?;
//! # Ok(())
//! # }
//! ```

pub use synod_tasks::workflows::{
    Child, Definitions, Outcome, Retries, Run, RunDetails, RunError, RunInfo, RunPage, RunState,
    Step, StepKind, WorkflowError, Workflows,
};
