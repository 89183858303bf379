//! Finds the script or jar in an interpreter's command line, which names the service.

use std::ffi::OsString;
use std::path::Path;

use logdrive::internals::cli::config::entry_point;

/// Their file names may end in a version, as in `python3.12`.
const INTERPRETERS: [&str; 10] =
    ["python", "pypy", "java", "node", "ruby", "perl", "php", "dotnet", "sh", "bash"];
/// The options whose value may be a file or look like a class, but is not the entry point.
const WITH_VALUE: [&str; 11] = [
    "-cp",
    "-classpath",
    "--class-path",
    "--module-path",
    "--add-modules",
    "--add-opens",
    "--add-exports",
    "-r",
    "--require",
    "-W",
    "-X",
];

/// Returns the name of the script, jar, module or main class that `command` runs, if it starts an
/// interpreter. A client in that process would find the same.
pub(super) fn name(command: &[OsString]) -> Option<String> {
    entry_point::name(&entry_point::locate(find(command)?)?)
}

fn find(command: &[OsString]) -> Option<&Path> {
    let (program, arguments) = command.split_first()?;
    let program = Path::new(program).file_name()?.to_str()?;
    let interpreter = program.trim_end_matches(|it: char| it.is_ascii_digit() || it == '.');
    if !INTERPRETERS.contains(&interpreter) {
        return None;
    }

    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        let text = argument.to_string_lossy();
        if text == "-m" && interpreter.starts_with("py") {
            return arguments.next().map(Path::new);
        }

        if WITH_VALUE.contains(&&*text) {
            arguments.next();
        } else if !text.starts_with(['-', '@']) {
            // Anything else is code, as after `sh -c`.
            let path = Path::new(argument);
            return (path.is_file() || interpreter == "java").then_some(path);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interpreter_is_named_after_what_it_runs() {
        let dir = tempfile::tempdir().unwrap();
        for file in ["shop.py", "shop-1.2.jar", "tracing.js", "shop.js"] {
            std::fs::write(dir.path().join(file), "").unwrap();
        }

        for (line, expected) in [
            ("/usr/bin/python3.12 -u -X dev ~/shop.py ~/shop.js", Some("shop.py")),
            ("python -m shop.worker", Some("shop.worker")),
            ("java -Xmx1g -jar ~/shop-1.2.jar", Some("shop")),
            ("java -cp ~/shop-1.2.jar com.shop.Main", Some("com.shop.Main")),
            ("node -r ~/tracing.js ~/shop.js", Some("shop.js")),
            ("sh -c date ~/shop.py", None),
            ("cat ~/shop.py", None),
            ("python", None),
        ] {
            let line = line.replace('~', dir.path().to_str().unwrap());
            let command = Vec::from_iter(line.split(' ').map(OsString::from));
            assert_eq!(name(&command).as_deref(), expected, "{line}");
        }
    }
}
