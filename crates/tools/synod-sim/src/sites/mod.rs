//! The sites workload: two to five sites replicate merging keys, and an oracle checks every reply.
//!
//! A site is one real keyspace partition on a modelled log, and the real code sets up and runs the links.
//! There is no consensus, so a seed takes milliseconds. `run/tables/redis/sites` links a whole cluster.

mod convergence;
mod faults;
mod network;
mod operator;
mod oracle;
mod partition;
mod rollback;
mod scenario;
mod site;
mod workload;
mod world;

pub(crate) use partition::Partition;
pub(crate) use scenario::run;
