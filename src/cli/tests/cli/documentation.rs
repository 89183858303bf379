//! Checks the links and command lines in the Markdown files. Those in `docs/commands.md` are the
//! examples of `--help`.

use crate::support::REPOSITORY;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const PAGE_DIRS: [&str; 11] = [
    ".",
    "benches",
    "docs",
    "docs/dev",
    "bindings/c",
    "bindings/java",
    "bindings/python",
    "examples",
    "examples/integrations",
    "tests",
    "tests/compat",
];

/// A Markdown file, split into prose and the commands in its `sh` and `console` blocks.
#[derive(Default)]
struct Page {
    path: PathBuf,
    prose: String,
    shell: String,
    /// The contents of the fenced blocks in other languages.
    code: String,
}

impl Page {
    fn read(path: PathBuf) -> Self {
        let text = fs::read_to_string(&path).unwrap();
        let mut page = Self { path, ..Self::default() };
        let mut language = None;
        for line in text.split_inclusive('\n') {
            match (line.trim().strip_prefix("```"), language) {
                (Some(opened), None) => language = Some(opened),
                (Some(_), Some(_)) => language = None,
                (None, None) => page.prose.push_str(line),
                (None, Some("sh")) => page.shell.push_str(line),
                (None, Some("console")) => {
                    let is_continued = page.shell.ends_with("\\\n");
                    let command = line.strip_prefix("$ ").or(is_continued.then_some(line));
                    page.shell.push_str(command.unwrap_or_default());
                }
                (None, Some(_)) => page.code.push_str(line),
            }
        }
        page
    }

    fn relative_links(&self) -> impl Iterator<Item = &str> {
        let outside_code = self.prose.split('`').step_by(2);
        outside_code
            .flat_map(|text| text.split("](").skip(1))
            .filter_map(|rest| rest.split(')').next())
            .filter(|link| !link.contains("://"))
    }

    /// Derives anchors from headings as GitHub does.
    fn has_anchor(&self, anchor: &str) -> bool {
        self.prose.lines().filter(|line| line.starts_with('#')).any(|heading| {
            let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
            title.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).eq(anchor.chars())
        })
    }

    fn resolves(&self, link: &str) -> bool {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let path = if file.is_empty() { self.path.clone() } else { self.path.with_file_name(file) };
        path.exists() && (anchor.is_empty() || Self::read(path).has_anchor(anchor))
    }
}

fn pages() -> impl Iterator<Item = Page> {
    PAGE_DIRS
        .iter()
        .flat_map(|dir| fs::read_dir(Path::new(REPOSITORY).join(dir)).unwrap())
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "md"))
        .map(Page::read)
}

/// With a final `--help`, the command parses the other arguments but does not run.
fn help(arguments: &[String]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_logdrive")).args(arguments).arg("--help").output().unwrap()
}

/// Asserts that the `logdrive` command lines in `script` parse, and returns their number. The
/// program after `--` is left out, since it would get the `--help` and run.
fn check_commands(script: &str) -> usize {
    let script = script.replace("\\\n", " ");
    let commands: Vec<_> =
        script.lines().filter_map(|line| line.trim().strip_prefix("logdrive ")).collect();
    for command in &commands {
        let words = shlex::split(command).unwrap().into_iter();
        let arguments: Vec<_> = words
            .take_while(|word| word != "--" && !word.starts_with(['|', '<', '>', '&']))
            .collect();
        let output = help(&arguments);
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    }
    commands.len()
}

#[test]
fn relative_links_and_anchors_resolve() {
    let (mut checked, mut broken) = (0, Vec::new());
    for page in pages() {
        for link in page.relative_links() {
            checked += 1;
            if !page.resolves(link) {
                broken.push(format!("{}: {link}", page.path.display()));
            }
        }
    }
    assert!(checked > 0 && broken.is_empty(), "{checked} links, broken: {broken:#?}");
}

#[test]
fn documented_command_lines_parse() {
    assert!(pages().map(|page| check_commands(&page.shell)).sum::<usize>() > 0);
}

/// Without a `name`, only the very same program recovers the records of a dead one.
#[test]
fn every_url_in_an_example_has_a_name() {
    let schemes = ["kafka", "receivers", "elasticsearch", "otlp", "syslog", "file", "std", "http"];
    // An additional destination takes no name in its URL, Spring Boot supplies one, and these
    // commands select by name.
    let exempt = [
        "destination.",
        "logdrive.url=",
        "sidecar-audit",
        "logdrive drain",
        "logdrive spool",
        "logdrive cat",
        "logdrive verify",
        "xmlns=",
    ];
    let mut urls = Vec::new();
    // The commands have names of their own by default.
    for page in pages().filter(|page| !page.path.ends_with("docs/commands.md")) {
        let lines = page.shell.lines().chain(page.code.lines());
        let lines = lines.filter(|line| !exempt.iter().any(|text| line.contains(text)));
        let words = lines.flat_map(|line| line.split([' ', '"', '\'', '>']));
        let is_url = |word: &&str| {
            let scheme = word.split_once("://").and_then(|(start, _)| start.rsplit('=').next());
            scheme.is_some_and(|scheme| schemes.iter().any(|known| scheme.starts_with(known)))
        };
        urls.extend(words.filter(is_url).map(str::to_owned));
    }
    assert!(urls.len() > 50, "{urls:?}");
    urls.retain(|url| !url.contains("?name="));
    assert!(urls.is_empty(), "without a name: {urls:#?}");
}
