//! Guesses whether a command runs Node.js, which alone needs a large pipe.

use std::ffi::OsStr;
use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, iter};

/// Node.js and the tools that start it.
const PROGRAMS: [&str; 6] = ["node", "nodejs", "npm", "npx", "pnpm", "yarn"];
/// How much of a script is searched for them.
const SCRIPT_BYTES_MAX: u64 = 16 << 10;
/// How many words of a command line are tried as scripts. Those of `env` or `timeout` come first.
const WORDS_MAX: usize = 16;

/// Returns whether the command line names one of those programs, or a script that does.
pub(super) fn is_run_by(command: &Command) -> bool {
    let arguments = || iter::once(command.get_program()).chain(command.get_args());
    if arguments().any(|argument| mentions_node(argument.as_bytes())) {
        return true;
    }

    let all_words = arguments().flat_map(|argument| words(argument.as_bytes()));
    let names = all_words.filter(|word| !word.starts_with(b"-")).take(WORDS_MAX);
    let mut scripts = names.filter_map(|name| locate(Path::new(OsStr::from_bytes(name))));
    scripts.any(|path| read_script(&path).is_some_and(|text| mentions_node(&text)))
}

/// Splits `text` roughly as a shell would.
fn words(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let ends_word = |byte: &u8| byte.is_ascii_whitespace() || b";&|(\"'".contains(byte);
    text.split(ends_word).filter(|word| !word.is_empty())
}

fn mentions_node(text: &[u8]) -> bool {
    let mut names = words(text).filter_map(|word| word.rsplit(|byte| *byte == b'/').next());
    names.any(|name| PROGRAMS.iter().any(|program| name == program.as_bytes()))
}

/// Finds a regular file. Opening a pipe or a device could block, or take the program's input.
fn locate(program: &Path) -> Option<PathBuf> {
    if program.is_file() {
        return Some(program.to_owned());
    }
    let dirs = env::var_os("PATH")?;
    env::split_paths(&dirs).map(|dir| dir.join(program)).find(|path| path.is_file())
}

fn read_script(path: &Path) -> Option<Vec<u8>> {
    let mut text = Vec::new();
    File::open(path).ok()?.take(SCRIPT_BYTES_MAX).read_to_end(&mut text).ok()?;
    text.starts_with(b"#!").then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_js_is_found_in_the_command_line_and_in_a_script() {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("tsc", "#!/usr/bin/env node\n"),
            ("start.sh", "#!/bin/sh\nexec node shop.js\n"),
            ("other.sh", "#!/bin/sh\nls node_modules\n"),
            ("notes", "node\n"),
        ] {
            std::fs::write(dir.path().join(name), text).unwrap();
        }

        for (line, expected) in [
            ("/usr/bin/node,shop.js", true),
            ("sh,-c,cd shop && npm start", true),
            ("env,A=1,~/tsc", true),
            ("sh,-c,date; ~/tsc", true),
            ("sh,~/start.sh", true),
            ("~/other.sh", false),
            ("cat,~/notes", false),
        ] {
            let line = line.replace('~', dir.path().to_str().unwrap());
            let mut words = line.split(',');
            let mut command = Command::new(words.next().unwrap());
            assert_eq!(is_run_by(command.args(words)), expected, "{line}");
        }
    }
}
