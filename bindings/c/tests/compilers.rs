//! Builds programs with GCC and the newest Clang, also as C++20 header units and named modules.
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

mod support;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

#[derive(Clone, Copy, PartialEq)]
enum Compiler {
    Gcc,
    /// The peer `clang-newest`. The other tests use Debian's Clang.
    Clang,
}

const COMPILERS: [Compiler; 2] = [Compiler::Gcc, Compiler::Clang];

impl Compiler {
    fn is_gcc(self) -> bool {
        self == Self::Gcc
    }

    fn driver(self) -> PathBuf {
        match self {
            Self::Gcc => PathBuf::from("g++"),
            Self::Clang => support::installed("clang-newest").join("bin/clang++"),
        }
    }
}

/// One program, in a directory of its own.
struct Build {
    compiler: Compiler,
    dir: tempfile::TempDir,
    options: Vec<String>,
    /// The linker's arguments.
    inputs: Vec<String>,
}

fn source(name: &str) -> String {
    support::package().join("tests").join(name).display().to_string()
}

impl Build {
    fn new<T: AsRef<str>>(compiler: Compiler, flags: &[T]) -> Self {
        let is_input = |flag: &String| ["-l", "-L", "-Wl,"].iter().any(|it| flag.starts_with(it));
        let flags = flags.iter().map(|flag| flag.as_ref().to_owned());
        let (inputs, options) = flags.partition(is_input);
        Self { compiler, dir: tempfile::tempdir().unwrap(), options, inputs }
    }

    fn with_modules<T: AsRef<str>>(compiler: Compiler, flags: &[T]) -> Self {
        let mut build = Self::new(compiler, flags);
        let modules =
            if compiler.is_gcc() { "-fmodules" } else { "-Wno-experimental-header-units" };
        build.options.extend(["-std=c++20", modules, "-I", &source("imports")].map(str::to_owned));
        build
    }

    fn compile(&self, arguments: &[&str]) {
        let mut command = Command::new(self.compiler.driver());
        command.args(["-Wall", "-Wextra", "-Werror", "-pthread", "-D_GNU_SOURCE=1", "-I"]);
        command.arg(support::root().join("include")).args(&self.options).args(arguments);
        let output = support::run_within(900, command.current_dir(&self.dir));
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{command:?}: {text}");
    }

    fn add_header_unit(&mut self, header: &str) {
        if self.compiler.is_gcc() {
            return self.compile(&["-xc++-system-header", header]);
        }
        let unit = format!("{header}.pcm");
        self.compile(&["-xc++-system-header", "--precompile", header, "-o", &unit]);
        self.options.push(format!("-fmodule-file={unit}"));
    }

    fn add_module(&mut self, name: &str) {
        let interface = source(&format!("imports/{name}.cppm"));
        if self.compiler.is_gcc() {
            self.compile(&["-c", "-xc++", &interface, "-o", "module.o"]);
        } else {
            self.compile(&["-c", &interface, "-fmodule-output=module.pcm", "-o", "module.o"]);
            self.options.push(format!("-fmodule-file={name}=module.pcm"));
        }
        self.inputs.insert(0, "module.o".to_owned());
    }

    /// Compiles and links `main`, and returns the program.
    fn link(&self, main: &str) -> PathBuf {
        let language = if self.options.iter().any(|it| it == "-std=c23") { "-xc" } else { "-xc++" };
        let main = source(main);
        let library = support::library_flags();
        // That Clang links against an older C library than the one that the libraries need.
        let undefined = "-Wl,--allow-shlib-undefined";
        let mut arguments = vec![language, &main, "-xnone", "-o", "program", undefined];
        arguments.extend(self.inputs.iter().chain(&library).map(String::as_str));
        self.compile(&arguments);
        self.dir.path().join("program")
    }
}

/// Runs `program` with the URL of a file, and returns that file.
fn log_of(program: &Path, layout: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().display();
    let url = format!("file://{at}/log?ring.dir={at}/rings&layout={layout}");
    support::succeed(Command::new(program).arg(url));
    fs::read_to_string(dir.path().join("log")).unwrap()
}

// The flags of each framework, with the macro that selects it in `imports/sink.h`.
const SPDLOG: &[&str] =
    &["-DSPDLOG", "-DSPDLOG_COMPILED_LIB", "-DSPDLOG_FMT_EXTERNAL", "-lspdlog", "-lfmt"];
const QUILL: &[&str] = &["-DQUILL"];
const GLOG: &[&str] = &["-DGLOG", "-DGLOG_USE_GLOG_EXPORT", "-lglog"];

fn frameworks() -> Vec<Vec<String>> {
    let mut frameworks = Vec::from([SPDLOG, QUILL, GLOG].map(support::newest));
    frameworks.push([support::abseil_flags(), vec!["-DABSL".to_owned()]].concat());
    frameworks
}

/// Compares the records of `c/same_bytes.c` with those of the host's compiler.
fn check_statements(compiler: Compiler) {
    const PROGRAM: &str = "c/same_bytes.c";
    const LAYOUT: &str = "{level} {file}:{line} {function} {message} {fields}";
    let dir = tempfile::tempdir().unwrap();
    for (driver, language) in [("gcc", &["-std=c23"][..]), ("g++", &["-std=c++23", "-DFORMATS"])] {
        let host = dir.path().join("host");
        let mut gcc = support::compiler(driver);
        gcc.args(language).arg(source(PROGRAM)).args(support::library_flags());
        support::succeed(gcc.arg("-o").arg(&host));
        let expected = log_of(&host, LAYOUT);
        assert!(expected.lines().count() >= 1800);
        for level in ["-O0", "-O2"] {
            let build = Build::new(compiler, &[language, &[level]].concat());
            let found = log_of(&build.link(PROGRAM), LAYOUT);
            assert!(found == expected, "{language:?} {level}");
        }
    }
}

#[test]
fn full_run_statements_work_with_gcc() {
    check_statements(Compiler::Gcc);
}

#[test]
fn full_run_statements_work_with_the_newest_clang() {
    check_statements(Compiler::Clang);
}

#[test]
fn full_run_sinks_work_as_cpp17() {
    for flags in frameworks() {
        for compiler in COMPILERS {
            let mut build = Build::new(compiler, &flags);
            build.options.push("-std=c++17".to_owned());
            assert_eq!(log_of(&build.link("imports/sink_include.cpp"), "{message}"), "paid\n");
        }
    }
}

fn assert_orders(program: &Path) {
    let mut expected = Vec::new();
    for name in ["db", "http", "cart", "auth", "mail", "jobs", "cache", "pay"] {
        for order in 0..3 {
            expected.push(format!("{name}: {name} paid {order}"));
            expected.push(format!("{name}: sent order={order}"));
            expected.push(format!("{name}: {name} packed {order}"));
            expected.push(format!("{name}: billed order={order}"));
        }
    }
    let log = log_of(program, "{logger}: {message} {fields}");
    assert_eq!(Vec::from_iter(log.lines().map(str::trim_end)), expected);
}

#[test]
fn full_run_the_headers_work_as_header_units() {
    for compiler in COMPILERS {
        for level in ["-O0", "-O2"] {
            let mut build = Build::with_modules(compiler, &[level]);
            build.add_header_unit("logdrive.hpp");
            build.add_header_unit("logdrive_macros.h");
            assert_orders(&build.link("imports/header_units.cpp"));
        }
    }
}

#[test]
fn full_run_a_named_module_can_export_code_that_logs() {
    for compiler in COMPILERS {
        for level in ["-O0", "-O2"] {
            let mut build = Build::with_modules(compiler, &[level]);
            build.add_module("shop");
            assert_orders(&build.link("imports/shop_user.cpp"));
        }
    }
}

fn assert_sink_works(program: &Path) {
    assert_eq!(log_of(program, "{message}"), "paid\n");
    // Without this destructor, an unloaded plugin would not restore the framework's levels.
    let symbols = support::succeed(Command::new("nm").arg(program));
    assert!(symbols.contains("note_unload"));
}

#[test]
fn full_run_sinks_work_in_header_units() {
    for flags in frameworks() {
        for compiler in COMPILERS {
            let mut build = Build::with_modules(compiler, &flags);
            build.add_header_unit("sink.h");
            assert_sink_works(&build.link("imports/sink_unit.cpp"));
        }
    }
}

#[test]
fn full_run_sinks_work_in_named_modules() {
    for flags in frameworks() {
        for compiler in COMPILERS {
            let mut build = Build::with_modules(compiler, &flags);
            build.add_module("sink");
            assert_sink_works(&build.link("imports/sink_user.cpp"));
        }
    }
}
