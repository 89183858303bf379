//! `logdrive spool --dead-letters`: lists and replays permanently rejected records.

mod batches;
mod files;
pub(crate) mod replay;

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use logdrive::InstanceId;
use logdrive::internals::cli::batch::RecordView;
use logdrive::internals::cli::record::line;
use logdrive::internals::cli::relay::{DEAD_LETTERS_DIR, REJECTED_HEADER};
use logdrive::internals::cli::util::sort;
use serde::Serialize;

use crate::inspect::catalogue::Catalogue;
use crate::inspect::records;
use crate::shared::{Outcome, finder, json};
use crate::stdio;

const UNKNOWN: &str = "unknown";

/// The dead letter directory of one instance.
struct Letters {
    name: String,
    instance: InstanceId,
    dir: PathBuf,
}

/// Record counts by topic and reason.
type Counts = BTreeMap<(String, String), u64>;

/// Lists the directories `<dir>/<name>/dead-letters/<instance>`, sorted by name and instance.
fn find(dir: &Path) -> Result<Vec<Letters>, Box<dyn Error>> {
    let mut found = Vec::new();
    for name in fs::read_dir(dir).map_err(|error| format!("{}: {error}", dir.display()))?.flatten()
    {
        for (instance, dir) in instance_dirs(&name.path()) {
            let name = name.file_name().to_string_lossy().into_owned();
            found.push(Letters { name, instance, dir });
        }
    }
    sort::by(&mut found, |a, b| (&a.name, a.instance.0).cmp(&(&b.name, b.instance.0)));
    Ok(found)
}

/// Lists the dead letter directories in the directory of one name.
fn instance_dirs(name_dir: &Path) -> impl Iterator<Item = (InstanceId, PathBuf)> {
    let entries = fs::read_dir(name_dir.join(DEAD_LETTERS_DIR)).into_iter().flatten().flatten();
    entries.filter_map(|entry| {
        let instance = InstanceId::parse(entry.file_name().to_str()?)?;
        Some((instance, entry.path()))
    })
}

/// Like [`find`], but for a directory that the user has chosen, and only for `name` if there is
/// one. It remarks on the names that it leaves out, and fails if those are all.
fn select(dir: &Path, name: Option<&str>) -> Result<Vec<Letters>, Box<dyn Error>> {
    let mut found = find(dir)?;
    if found.is_empty() {
        check_is_root(dir)?;
    }

    let others = found.extract_if(.., |letters| name.is_some_and(|name| letters.name != name));
    let others = BTreeSet::from_iter(others.map(|letters| line::plain(letters.name.as_bytes())));
    if !others.is_empty() {
        let others = Vec::from_iter(others).join(", ");
        if found.is_empty() {
            return Err(format!("no dead letter has this name; there are some of {others}").into());
        }
        stdio::remark(format_args!("the name leaves out the dead letters of {others}"));
    }
    Ok(found)
}

/// Fails if `dir` has dead letters that [`find`] overlooks, because it is below the spool root.
fn check_is_root(dir: &Path) -> Result<(), Box<dyn Error>> {
    let dir = fs::canonicalize(dir)?;
    let has_letters =
        |name_dir: &&Path| instance_dirs(name_dir).any(|(_, it)| it.starts_with(&dir));
    match dir.ancestors().find(has_letters).and_then(Path::parent) {
        Some(root) => Err(finder::inside_root(&dir, root).into()),
        None => Ok(()),
    }
}

/// The number of dead letters in a spool directory.
pub(crate) fn count(dir: &Path) -> Result<u64, Box<dyn Error>> {
    let mut count = 0;
    for letters in find(dir)? {
        records::for_each(&Catalogue::of(&[letters.dir], None)?, |_| {
            count += 1;
            Ok::<_, Box<dyn Error>>(())
        })?;
    }
    Ok(count)
}

/// Prints the counts by topic and reason.
pub(crate) fn list(
    dir: &Path,
    name: Option<&str>,
    as_json: bool,
) -> Result<Outcome, Box<dyn Error>> {
    let found = select(dir, name)?;
    let mut out = String::new();
    let mut is_good = true;
    let mut objects = Vec::new();
    for letters in &found {
        let catalogue = Catalogue::of(std::slice::from_ref(&letters.dir), None)?;
        is_good &= catalogue.damaged == 0;

        let mut counts = Counts::new();
        records::for_each(&catalogue, |record| {
            let topic = record.file.partition.topic.clone();
            *counts.entry((topic, reason(&record.view))).or_default() += 1;
            Ok::<_, Box<dyn Error>>(())
        })?;

        if as_json {
            objects.push(LettersJson::new(letters, counts));
        } else {
            letters_text(&mut out, letters, &counts)?;
        }
    }

    if as_json {
        stdio::print(&json::line(&BTreeMap::from([("dead_letters", objects)]))?)?;
    } else if found.is_empty() {
        stdio::print("no dead letters\n")?;
    } else {
        stdio::print(&out)?;
    }
    Ok(if is_good { Outcome::Good } else { Outcome::Bad })
}

fn letters_text(out: &mut String, letters: &Letters, counts: &Counts) -> std::fmt::Result {
    let Letters { name, instance, dir, .. } = letters;
    writeln!(out, "{name}/{instance}: logdrive cat {}", dir.display())?;
    for ((topic, reason), count) in counts {
        writeln!(out, "  {count} records of {topic}: {}", line::plain(reason.as_bytes()))?;
    }
    Ok(())
}

#[derive(Serialize)]
struct LettersJson<'a> {
    name: &'a str,
    instance: String,
    dir: String,
    rejected: Vec<RejectedJson>,
}

impl<'a> LettersJson<'a> {
    fn new(letters: &'a Letters, counts: Counts) -> Self {
        Self {
            name: &letters.name,
            instance: letters.instance.to_string(),
            dir: letters.dir.display().to_string(),
            rejected: counts
                .into_iter()
                .map(|((topic, reason), records)| RejectedJson { topic, reason, records })
                .collect(),
        }
    }
}

#[derive(Serialize)]
struct RejectedJson {
    topic: String,
    reason: String,
    records: u64,
}

fn reason(record: &RecordView<'_>) -> String {
    let found = record.headers().find(|(name, _)| *name == REJECTED_HEADER);
    let text = found.and_then(|(_, value)| value).map(String::from_utf8_lossy);
    text.map_or(UNKNOWN.to_owned(), |text| text.into_owned())
}
