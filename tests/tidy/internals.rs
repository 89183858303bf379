//! The lists of private items that cross a package's boundary have no unused name, and that of the
//! command does not grow unnoticed.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::collect;
use crate::text::{Comments, strip};

/// The size of the command's list. Before you raise it, try to do without the new name.
const COMMAND_NAMES_MAX: usize = 420;

/// A file that exports private items.
struct List {
    file: &'static str,
    /// How its users' paths begin, after the name of the crate if bindings rename that.
    prefix: &'static str,
    /// The folders with its users.
    users: &'static [&'static str],
}

const COMMAND: List =
    List { file: "src/internals/cli.rs", prefix: "internals::cli::", users: &["src/cli"] };
const TESTS: &[&str] = &["benches", "bindings", "fuzz", "src/cli", "tests"];
const LISTS: &[List] = &[
    COMMAND,
    List {
        file: "src/internals/bindings.rs",
        prefix: "internals::bindings::",
        users: &["bindings"],
    },
    List { file: "src/internals/testing.rs", prefix: "internals::testing::", users: TESTS },
    List { file: "src/cli/testing.rs", prefix: "logdrive_cli::testing::", users: TESTS },
];

impl List {
    fn names(&self) -> Vec<String> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        exports(&fs::read_to_string(root.join(self.file)).unwrap())
    }

    /// Returns each path into the list that its users write, without the prefix.
    fn used_paths(&self) -> BTreeSet<String> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let mut sources = Vec::new();
        for folder in self.users {
            collect(root, &root.join(folder), &mut sources);
        }

        let users = sources.iter().filter(|(_, text)| text.contains(self.prefix));
        users.flat_map(|(_, text)| paths_after(text, self.prefix)).collect()
    }
}

/// Returns the paths in the tree of a `use`, such as `a::b` and `a::c as d` for `a::{b, c as d}`.
fn leaves(tree: &str) -> Vec<String> {
    let mut leaves = Vec::new();
    let mut parents = vec![String::new()];
    for piece in tree.split_inclusive(['{', '}', ',']) {
        let segments = piece.trim_end_matches(['{', '}', ',']).trim();
        let path = format!("{}{segments}", parents.last().unwrap());

        if piece.ends_with('{') {
            parents.push(path);
            continue;
        }
        if !segments.is_empty() {
            leaves.push(path.replace("::self", ""));
        }
        if piece.ends_with('}') {
            parents.pop();
        }
    }
    leaves
}

/// Returns the name that a leaf of a `use` brings into scope.
fn name_of(leaf: &str) -> &str {
    leaf.rsplit([':', ' ']).next().unwrap()
}

/// Returns the path of each item that the text of a list exports. Relies on rustfmt.
fn exports(text: &str) -> Vec<String> {
    let code = strip(text, Comments::Drop);
    let mut exports = Vec::new();
    let mut modules = Vec::new();
    let mut rest = code.as_str();
    while let Some((line, next)) = rest.split_once('\n') {
        let line = line.trim();
        if line.starts_with("pub use ") {
            let (tree, _) = rest.split_once(';').unwrap();
            let path = |leaf: &String| [&modules[..], &[name_of(leaf)]].concat().join("::");
            exports.extend(leaves(tree).iter().map(path));
        } else if let Some(module) = line.strip_prefix("pub mod ") {
            modules.push(module.trim_end_matches(" {"));
        } else if line == "}" {
            modules.pop();
        }
        rest = next;
    }
    exports
}

/// Returns the rest of each path in `code` that continues `start`.
fn continuations<'c>(code: &'c str, start: &str) -> Vec<&'c str> {
    let is_in_path = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
    let rests = code.match_indices(start).map(|(at, _)| &code[at + start.len()..]);
    rests.map(|rest| rest.split(|c| !is_in_path(c)).next().unwrap()).collect()
}

/// Returns the rest of each path with `prefix` in a source, also those that go through an import.
fn paths_after(text: &str, prefix: &str) -> Vec<String> {
    let code = strip(text, Comments::Drop);
    let mut paths = Vec::from_iter(continuations(&code, prefix).into_iter().map(str::to_owned));

    // A function can have the name of its module, which then is only in the import.
    let lines = code.lines().filter(|line| !line.trim_start().starts_with("use "));
    let outside_imports = Vec::from_iter(lines).join("\n");

    let trees = code.split("use ").skip(1).filter_map(|rest| Some(rest.split_once(';')?.0));
    for leaf in trees.filter(|tree| tree.contains(prefix)).flat_map(leaves) {
        let Some((_, imported)) = leaf.split_once(prefix) else { continue };
        let path = imported.split(' ').next().unwrap();
        let members = continuations(&outside_imports, &format!("{}::", name_of(&leaf)));

        paths.push(path.to_owned());
        paths.extend(members.iter().map(|member| format!("{path}::{member}")));
    }
    paths
}

fn is_below(path: &str, name: &str) -> bool {
    path.strip_prefix(name).is_some_and(|rest| rest.starts_with("::"))
}

#[test]
fn every_listed_name_is_used() {
    for list in LISTS {
        let (names, paths) = (list.names(), list.used_paths());
        assert!(!names.is_empty(), "{} exports nothing", list.file);

        let is_used = |name: &&String| paths.iter().any(|it| it == *name || is_below(it, name));
        let unused = Vec::from_iter(names.iter().filter(|name| !is_used(name)));
        assert!(unused.is_empty(), "{} exports unused names: {unused:?}", list.file);
    }
}

#[test]
fn the_list_of_the_command_has_single_items_and_its_recorded_size() {
    let (names, paths) = (COMMAND.names(), COMMAND.used_paths());
    assert!(names.len() <= COMMAND_NAMES_MAX, "{} has {} names", COMMAND.file, names.len());

    for name in names.iter().filter(|name| name_of(name).starts_with(char::is_lowercase)) {
        let is_module = paths.iter().any(|path| is_below(path, name));
        assert!(!is_module, "{name} is a module; export the items that the command uses");
    }
}

#[test]
fn exports_have_the_paths_of_their_modules() {
    let list = "pub mod a {\n    pub use crate::x::{\n        B, y::c as d,\n    };\n    \
                pub mod e {\n        pub use crate::F;\n    }\n    pub use crate::G;\n}\n";
    assert_eq!(exports(list), ["a::B", "a::d", "a::e::F", "a::G"]);
}

#[test]
fn a_name_is_used_by_import_through_a_module_or_by_its_whole_path() {
    let source = "use x::list::{a::{self, B}, C as D};\n// x::list::G\nfn f() { a::e(x::list::F) }";
    let paths = paths_after(source, "x::list::");

    for used in ["a::B", "C", "a::e", "F"] {
        assert!(paths.iter().any(|path| path == used), "{used} in {paths:?}");
    }
    assert!(!paths.iter().any(|path| path == "G"), "{paths:?}");
}
