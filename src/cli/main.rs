//! The `logdrive` binary. `lib.rs` has the map of its code.

fn main() -> std::process::ExitCode {
    logdrive_cli::main()
}
