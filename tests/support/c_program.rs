//! Compiles C programs against the debug build of the C library.

use std::env::consts::DLL_SUFFIX;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::REPOSITORY;
use crate::support::build::artifact;

/// The name by which programs load the library. It is the same in every release.
const SONAME: &str =
    if cfg!(target_vendor = "apple") { "liblogdrive.0.1.dylib" } else { "liblogdrive.so.0.1" };

fn root() -> &'static Path {
    Path::new(REPOSITORY)
}

/// Returns the path of the shared library.
pub fn library() -> PathBuf {
    artifact(&format!("liblogdrive{DLL_SUFFIX}"))
}

/// Compiles `source`, a path in the repository, and links it to [`library`].
pub fn compile(source: &str, dir: &Path) -> PathBuf {
    let (library, program) = (library(), dir.join(source.replace(['/', '.'], "-")));
    // Another test may have created the link.
    let _exists = std::os::unix::fs::symlink(&library, dir.join(SONAME));
    let mut gcc = Command::new("gcc");
    gcc.args(["-std=c23", "-D_GNU_SOURCE=1", "-O1", "-I"]).arg(root().join("include"));
    gcc.arg("-I").arg(root().join("bindings/c/tests/c"));
    gcc.arg(root().join(source)).arg("-o").arg(&program);
    gcc.arg(&library).arg(format!("-Wl,-rpath,{}", dir.display())).args(["-pthread", "-ldl"]);
    let output = gcc.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    program
}
