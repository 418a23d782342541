//! The pages, each with its actions and its summary for the overview.

pub(super) mod alerts;
pub(super) mod charts;
pub(super) mod instance;
pub(super) mod jobs;
pub(super) mod key;
pub(super) mod keys;
pub(super) mod locks;
mod memory;
pub(super) mod nodes;
pub(super) mod overview;
pub(super) mod placement;
mod row_list;
pub(super) mod rows;
pub(super) mod run;
pub(super) mod services;
pub(super) mod tables;
pub(super) mod tasks;
mod threads;
pub(super) mod users;
pub(super) mod workflows;
