//! Alerts and `synod doctor`, with real processes and a webhook of the test's own.

mod certificates;
mod doctor;
mod failures;
mod operator;
mod receiver;
mod rules;
