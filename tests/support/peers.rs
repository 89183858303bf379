//! Locates the third-party software that `make setup` installs. Tests never install anything.

use crate::support::REPOSITORY;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Fails the test unless the peer `name` is installed. Returns the directory of all peers.
pub fn peer_dir(name: &str) -> PathBuf {
    let default = Path::new(REPOSITORY).join("target/peers");
    let dir = std::env::var_os("PEERS_DIR").map_or(default, PathBuf::from);
    assert!(
        dir.join(name).join(".installed").exists(),
        "peer {name} is not installed in {}; run `make setup` or `tests/peers/setup.sh {name}`",
        dir.display()
    );
    dir
}

/// The interpreter that has the Python peers.
pub fn python() -> PathBuf {
    peer_dir("python").join("python/bin/python")
}

/// Runs `script`, a path in the repository, in a local Spark that can read Kafka.
pub fn spark_submit(script: &str) -> Command {
    let spark = peer_dir("spark").join("spark");
    let jars = std::fs::read_dir(spark.join("libs")).unwrap().map(|file| file.unwrap().path());
    let is_needed = |path: &Path| {
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        ["kafka-clients", "commons-pool2", "spark-sql-kafka", "spark-token"]
            .iter()
            .any(|needed| name.starts_with(needed))
    };
    let jars: Vec<String> =
        jars.filter(|path| is_needed(path)).map(|path| path.display().to_string()).collect();
    let path = format!("{}:{}", spark.join("bin").display(), std::env::var("PATH").unwrap());
    let mut command = Command::new(spark.join("bin/spark-submit"));
    command.env("PATH", path).env("SPARK_LOCAL_IP", "127.0.0.1");
    command.args(["--master", "local[2]", "--jars", &jars.join(",")]);
    command.args(["--conf", "spark.ui.enabled=false", "--conf", "spark.sql.shuffle.partitions=2"]);
    command.arg(Path::new(REPOSITORY).join(script));
    command
}

/// The directory of the scripts that drive the peers.
pub fn scripts_dir() -> PathBuf {
    Path::new(REPOSITORY).join("tests/peers")
}
