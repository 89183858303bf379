//! Compiles C programs against the debug build of the C library.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use crate::support::build::{build, profile_dir};

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Builds `liblogdrive.so` if necessary, and returns its path.
pub fn library() -> PathBuf {
    static DIR: OnceLock<PathBuf> = OnceLock::new();
    let dir = DIR.get_or_init(|| {
        let debug = profile_dir().with_file_name("debug");
        build(&debug, &["--lib"]);
        debug
    });
    dir.join("liblogdrive.so")
}

/// Compiles `source`, a path in the repository, and links it to [`library`].
pub fn compile(source: &str, dir: &Path) -> PathBuf {
    let (library, program) = (library(), dir.join(source.replace(['/', '.'], "-")));
    let soname = soname(&library);
    // Programs find the library by its soname. Another test may have created the link.
    let _exists = std::os::unix::fs::symlink(&library, dir.join(soname));
    let mut gcc = Command::new("gcc");
    gcc.args(["-std=c11", "-D_GNU_SOURCE=1", "-O1", "-I"]).arg(root().join("include"));
    gcc.arg("-I").arg(root().join("bindings/c/tests/c"));
    gcc.arg(root().join(source)).arg("-o").arg(&program);
    gcc.arg(&library).arg(format!("-Wl,-rpath,{}", dir.display())).args(["-pthread", "-ldl"]);
    let output = gcc.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    program
}

fn soname(library: &Path) -> String {
    let output = Command::new("readelf").arg("-d").arg(library).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let line = text.lines().find(|line| line.contains("SONAME")).unwrap();
    line.split(['[', ']']).nth(1).unwrap().to_owned()
}
