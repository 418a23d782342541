//! Tables on real nodes as programs and browsers meet them: the SDK, HTTP, rights, the console, restarts.

mod console;
mod expiry;
mod failover;
mod functions;
mod http;
mod indexes;
mod restarts;
mod retrying;
mod rights;
mod scans;
mod sdk;
