//! The tables in which the server keeps credentials.

/// The passwords of MySQL shards.
pub const SQL_SECRETS: &str = "_synod-sql-secrets";

/// The links that this site dials.
pub const SITE_LINKS: &str = "_synod-site-links";

/// Only root may access these tables, and no job may.
pub const SECRET_TABLES: [&str; 2] = [SQL_SECRETS, SITE_LINKS];
