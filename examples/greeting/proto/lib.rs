//! Messages, client and server of `greeting.proto`. Nothing in them knows Synod.

tonic::include_proto!("greeting");
