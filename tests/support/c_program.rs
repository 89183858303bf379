//! Compiles C programs against the debug build of the C library.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::build::artifact;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Returns the path of `liblogdrive.so`.
pub fn library() -> PathBuf {
    artifact("liblogdrive.so")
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
