#!/usr/bin/env bash
# A service on tokio that logs by tracing, with the crates as the registry would have them.
. "$(dirname "$0")/person"
PATH=$PATH:$path_with_rust

for crate in "$packages"/logdrive-*.crate; do tar -xzf "$crate"; done
cargo new --quiet service
cd service
cat >>Cargo.toml <<TOML
[patch.crates-io]
logdrive-macros.path = "$(echo ../logdrive-macros-*)"
TOML
cargo add --quiet --path ../logdrive-[0-9]* --features tracing
cargo add --quiet tokio --features macros,rt-multi-thread
cargo add --quiet tracing tracing-subscriber
cat >src/main.rs <<'RUST'
use tracing_subscriber::prelude::*;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = logdrive::Client::open(&std::env::var("LOGS")?)?;
    let _flushes_at_the_end = logdrive::facade::Guard::new(&client);
    tracing_subscriber::registry().with(logdrive::facade::tracing::layer(&client)).init();
    let port = 80;
    logdrive::info!(client, "started on port {port}");
    tokio::spawn(async { tracing::warn!(path = "/cart", ms = 731, "slow request") }).await?;
    Ok(())
}
RUST
LOGS=receivers://$address/service cargo run --quiet
cd ..
arrived 'INFO started on port 80' 'WARN slow request path=/cart ms=731 target=service'

# The command's crate has all that it needs, although its tests are left out.
cargo check --quiet --manifest-path logdrive-cli-*/Cargo.toml \
    --config "patch.crates-io.logdrive.path='$(echo "$work"/logdrive-[0-9]*)'" \
    --config "patch.crates-io.logdrive-macros.path='$(echo "$work"/logdrive-macros-*)'"
