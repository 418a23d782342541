//! What a stranger, and a user of another team, can reach on a node with authentication.

mod jobs;
mod own_state;
mod ports;
mod publishing;
mod routes;
mod team_jobs;
mod team_limits;
mod team_objects;
mod teams;
