//! Guesses whether a command runs Node.js, which alone needs a large pipe.

use std::env;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Node.js and the tools that start it.
const PROGRAMS: [&str; 6] = ["node", "nodejs", "npm", "npx", "pnpm", "yarn"];
/// How much of a script is searched for them.
const SCRIPT_BYTES_MAX: u64 = 16 << 10;

/// Returns whether the command line names one of those programs, or the script that it starts does.
pub(super) fn is_run_by(command: &Command) -> bool {
    let program = Path::new(command.get_program());
    let mut words = command.get_args().chain([program.as_os_str()]);
    if words.any(|word| mentions_node(word.as_encoded_bytes())) {
        return true;
    }

    // An interpreter's script is its first argument.
    let first_argument = command.get_args().next().map(PathBuf::from);
    let mut scripts = locate(program).into_iter().chain(first_argument);
    scripts.any(|path| read_script(&path).is_some_and(|text| mentions_node(&text)))
}

fn mentions_node(text: &[u8]) -> bool {
    let ends_word = |byte: &u8| byte.is_ascii_whitespace() || b"/;&|(\"'".contains(byte);
    text.split(ends_word).any(|word| PROGRAMS.iter().any(|name| word == name.as_bytes()))
}

fn locate(program: &Path) -> Option<PathBuf> {
    if program.components().count() > 1 {
        return Some(program.to_owned());
    }
    let dirs = env::var_os("PATH")?;
    env::split_paths(&dirs).map(|dir| dir.join(program)).find(|path| path.is_file())
}

fn read_script(path: &Path) -> Option<Vec<u8>> {
    // Opening a pipe or a device could block, or take the program's input.
    if !path.is_file() {
        return None;
    }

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
            ("~/tsc", true),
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
