//! The optional partitions of a queue, which spread its tasks over the nodes.
//!
//! The queue's keys stay in use beside them, for the workers' leases, for tasks with a name, dependencies
//! or a time limit, and for those of cron entries and of older clients. So no task ever moves, and a
//! submitter that cannot use a partition writes to the keys.

mod calls;
mod count;
mod endings;
mod inspection;
mod rotation;

pub(crate) use calls::{Partitions, from_queued};
pub(crate) use count::{COUNT_KEY, count_in, limits_conflict};
pub(crate) use rotation::{MAX_POLL_INTERVAL, Rotation};
