//! The S3 port: `s3://b/k` is the file `synod://b/k`. The protocol's formats and rules are in `synod-s3`.

mod acls;
mod body;
mod browsers;
mod call;
mod console;
mod expiration;
mod file_sink;
mod first_buckets;
mod hashing;
mod header_case;
mod health;
mod keys;
mod operations;
mod protocol;
mod responses;
mod server;
mod setup;
mod unknown_hosts;

pub use keys::password_of_secret;
pub use protocol::{
    LISTENER, PROTOCOL, S3_ACCESS_KEY, S3_BUCKETS, S3_DOMAINS, S3_LIKE_MINIO, S3_SECRET_KEY,
};
