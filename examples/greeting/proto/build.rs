//! Compiles the schema, without a `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=greeting.proto");
    let schema = protox::compile(["greeting.proto"], ["."])?;
    Ok(tonic_prost_build::configure().emit_rerun_if_changed(false).compile_fds(schema)?)
}
