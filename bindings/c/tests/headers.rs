//! Checks the headers with each supported compiler and standard, and the library's exports.
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

mod header_layout;
mod support;

use std::fs;
use std::process::Command;

/// Compiles a source file under `tests/` without linking it. The error holds the compiler's output.
fn check(compiler: &str, standard: &str, source: &str, options: &[&str]) -> Result<(), String> {
    let mut command = support::compiler(compiler);
    command.arg(format!("-std={standard}")).args(options).args([
        "-Wformat=2",
        "-c",
        "-o",
        "/dev/null",
    ]);
    let output = command.arg(support::package().join("tests").join(source)).output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.success() { Ok(()) } else { Err(format!("{command:?}: {text}")) }
}

/// Pairs of a C compiler and the matching C++ compiler.
const COMPILERS: [(&str, &str); 2] = [("gcc", "g++"), ("clang-22", "clang++-22")];

#[test]
fn headers_compile_without_warnings_under_every_standard() {
    for (c, cpp) in support::by_compiler(COMPILERS) {
        for cut_off in ["-DLOGDRIVE_LEVEL_MIN=0", "-DLOGDRIVE_LEVEL_MIN=6", "-DLOGDRIVE_LOCATION=0"]
        {
            for standard in support::by_tier(&["c99", "c23"], &["c11", "c17"]) {
                check(c, standard, "c/header.c", &[cut_off]).unwrap();
            }
            for standard in support::by_tier(&["c++11", "c++23"], &["c++14", "c++17", "c++20"]) {
                check(cpp, standard, "c/header.c", &["-xc++", "-Wold-style-cast", cut_off])
                    .unwrap();
            }
        }
        check(c, "c11", "c/header.c", &["-O2"]).unwrap();
        check(c, "c11", "c/one_table.c", &["-Wc++-compat"]).unwrap();
        check(c, "c11", "c/layout.c", &[]).unwrap();
        // Other tests compile these two programs as C++17 and C++23, with the same warnings.
        for standard in support::by_tier(&["c++20"], &["c++17", "c++23"]) {
            check(cpp, standard, "cpp/everything.cpp", &[]).unwrap();
            check(cpp, standard, "cpp/texts.cpp", &[]).unwrap();
        }
    }
}

#[test]
#[cfg(target_arch = "x86_64")]
fn calls_compile_in_functions_for_another_architecture() {
    for (compiler, level) in
        support::by_compiler([("g++", "-Og"), ("g++", "-O2"), ("clang++-22", "-O1")])
    {
        check(compiler, "c++23", "cpp/targets.cpp", &[level]).unwrap();
    }
}

#[test]
fn mismatched_format_does_not_compile_even_if_its_level_is_compiled_out() {
    let mistakes = [
        "-DWRONG_FORMAT=LOGDRIVE_INFO",
        "-DWRONG_FORMAT=LOGDRIVE_INFOF",
        "-DWRONG_FORMAT_WITH=LOGDRIVE_INFOF_WITH",
    ];
    for (standard, language) in [("c23", "-xc"), ("c++11", "-xc++")] {
        for cut_off in ["-DLOGDRIVE_LEVEL_MIN=0", "-DLOGDRIVE_LEVEL_MIN=6"] {
            for wrong in mistakes {
                let options = [language, wrong, cut_off];
                let refused = check("gcc", standard, "c/header.c", &options).unwrap_err();
                assert!(refused.contains("-Werror=format"), "{refused}");
            }
        }
    }
}

#[test]
fn mismatched_format_does_not_compile_as_cpp20() {
    let refused = check("g++", "c++20", "cpp/texts.cpp", &["-DWRONG_COUNT"]).unwrap_err();
    assert!(refused.contains("no_replacement_field_for_an_argument"), "{refused}");
    let refused = check("g++", "c++20", "cpp/texts.cpp", &["-DWRONG_TYPE"]).unwrap_err();
    assert!(refused.contains("does_not_match_its_arguments"), "{refused}");
}

#[test]
fn compiled_out_level_leaves_no_strings_in_the_object_file() {
    let dir = tempfile::tempdir().unwrap();
    for (level, is_there) in [("-DLOGDRIVE_LEVEL_MIN=5", true), ("-DLOGDRIVE_LEVEL_MIN=6", false)] {
        let object = dir.path().join("header.o");
        let mut gcc = support::compiler("gcc");
        gcc.args(["-std=c23", "-O0", level, "-c", "-o"]).arg(&object);
        support::succeed(gcc.arg(support::package().join("tests/c/header.c")));
        let bytes = fs::read(object).unwrap();
        let marker = b"cut-off-marker";
        assert_eq!(bytes.windows(marker.len()).any(|window| window == marker), is_there, "{level}");
    }
}

/// Separately built libraries pass these classes to each other, so the values never change.
#[test]
fn public_classes_keep_their_released_size_alignment_and_mangled_name() {
    let dir = tempfile::tempdir().unwrap();
    let macros = ["-DGLOG_USE_GLOG_EXPORT", "-DSPDLOG_COMPILED_LIB", "-DSPDLOG_FMT_EXTERNAL"];
    let flags = support::newest(&[&["-O0", "-g0", "-lfmt"], &macros[..]].concat());
    let flags = Vec::from_iter(flags.iter().map(String::as_str));
    let program = support::compile("cpp/classes.cpp", &flags, dir.path());
    let found = support::succeed(&mut Command::new(program));
    let released = fs::read_to_string(support::package().join("tests/classes.txt")).unwrap();
    assert_eq!(found, released);
}

#[test]
fn exactly_the_documented_symbols_are_exported() {
    let text =
        support::succeed(Command::new("nm").args(["-D", "--defined-only"]).arg(support::library()));
    // The linker adds symbols that start with `__` for a crate that only the binary uses.
    // .ci/c-package checks the library as users build it.
    let symbols = text.lines().filter_map(|line| line.split(' ').nth(2));
    let mut exported: Vec<_> = symbols.filter(|symbol| !symbol.starts_with("__")).collect();
    exported.sort_unstable();
    let golden = fs::read_to_string(support::package().join("tests/symbols.txt")).unwrap();
    assert_eq!(exported, golden.lines().collect::<Vec<_>>());
    let header = fs::read_to_string(support::root().join("include/logdrive.h")).unwrap();
    for symbol in exported {
        assert!(header.contains(&format!("{symbol}(")), "{symbol} is not in logdrive.h");
    }
}

#[test]
fn the_library_has_a_soname_and_is_never_unloaded() {
    assert_eq!(support::soname(), "liblogdrive.so.0.1", "released programs look for this name");
    let text = support::succeed(Command::new("readelf").arg("-d").arg(support::library()));
    assert!(text.contains("NODELETE"), "{text}");
}

/// The command reports the crate's version. `make set-version` sets both.
#[test]
fn the_preprocessor_sees_the_crates_version_as_a_number() {
    let dir = tempfile::tempdir().unwrap();
    let printed = support::succeed(Command::new(support::tool()).arg("--version"));
    let version = printed.split_whitespace().nth(1).unwrap();
    let number =
        version.split('.').fold(0, |high, part| high * 1000 + part.parse::<u32>().unwrap());

    let source = dir.path().join("version.c");
    let text = format!(
        "#include \"logdrive.h\"\n\
         #if LOGDRIVE_VERSION_NUMBER != {number}\n\
         #error LOGDRIVE_VERSION_NUMBER must be {number} in version {version}\n\
         #endif\n"
    );
    fs::write(&source, text).unwrap();
    for (compiler, language) in [("gcc", "-xc"), ("g++", "-xc++")] {
        let options = [language, "-Wundef", "-fsyntax-only"];
        support::succeed(support::compiler(compiler).args(options).arg(&source));
    }
}

/// If this fails, run `make header-generate` to regenerate the header.
#[test]
fn the_header_is_what_cbindgen_makes_of_the_entries() {
    let package = support::package();
    let config = cbindgen::Config::from_file(package.join("cbindgen.toml")).unwrap();
    let bindings = cbindgen::generate_with_config(package, config).unwrap();
    let mut written = Vec::new();
    bindings.write(&mut written);
    // Replaces Rust's "Safety" heading with a term that C programmers know.
    let written =
        String::from_utf8(written).unwrap().replace(" * # Safety\n", " * Preconditions:\n");
    let written = header_layout::arrange(&written);
    let header = support::root().join("include/logdrive.h");
    if std::env::var_os("LOGDRIVE_HEADER_WRITE").is_some() {
        fs::write(&header, &written).unwrap();
    }
    let differs = written != fs::read_to_string(&header).unwrap();
    assert!(!differs, "include/logdrive.h is not what the sources give: make header-generate");
}
