//! A seeded model of writers and rotation. Between any two of their system calls the source may
//! run, stall, be killed or restart. Every line must arrive once, unless its loss is reported.
//!
//! `MODEL_SEEDS=FIRST..END` selects other seeds.

use std::collections::BTreeSet;
use std::ops::Range;

use super::*;
use crate::scale::scaled;

const SEEDS: u64 = 150;
const REGRESSIONS: [u64; 3] = [356, 846, 1032];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Naming {
    /// logrotate: `app.log.1`, with older files renumbered.
    Shifting,
    /// kubelet: `app.log.20260101-000001`.
    Dated,
    /// Log4j, Logback and lumberjack: `app-2026-01-01.1.log`.
    Infix,
}

#[derive(Debug)]
struct Writer {
    stem: &'static str,
    /// Where the live file is. Outside the glob, a symlink points to it.
    dir: &'static str,
    subdirectory: &'static str,
    naming: Naming,
    copies: bool,
    codec: Option<&'static str>,
    delays_compression: bool,
    uses_temporary: bool,
    header_bytes: usize,
    /// The lines in the live file.
    live: Range<u32>,
    /// Oldest first: the name, unless it was deleted, and the lines.
    rotated: Vec<(Option<String>, Range<u32>)>,
    /// Lines that were deleted before they were shipped, and whether the source knew their file.
    deleted: Vec<(Range<u32>, bool)>,
}

impl Writer {
    fn live_name(&self) -> String {
        format!("{}{}.log", self.dir, self.stem)
    }

    fn rotated_name(&self, index: usize) -> String {
        let base = format!("{}{}{}", self.dir, self.subdirectory, self.stem);
        match self.naming {
            Naming::Shifting => format!("{base}.log.{}", self.rotated.len() + 1 - index),
            Naming::Dated => format!("{base}.log.20260101-{index:06}"),
            Naming::Infix => format!("{base}-2026-01-01.{index}.log"),
        }
    }

    fn header(&self) -> String {
        if self.header_bytes == 0 { String::new() } else { "#".repeat(self.header_bytes) + "\n" }
    }

    fn line(&self, number: u32) -> String {
        format!("{} {number:05} {}", self.stem, "x".repeat(70))
    }
}

struct Model {
    rig: Rig,
    state: u64,
    history: Vec<String>,
}

impl Model {
    fn below(&mut self, end: usize) -> usize {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.state >> 33) as usize % end
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    fn writer(&mut self, stem: &'static str) -> Writer {
        let writer = Writer {
            stem,
            dir: self.pick(&["", "", "../linked/"]),
            subdirectory: self.pick(&["", "", "old/"]),
            naming: self.pick(&[Naming::Shifting, Naming::Dated, Naming::Infix]),
            copies: self.pick(&[false, false, true]),
            codec: self.pick(&[None, Some("gz"), Some("gz"), Some("zst"), Some("zip")]),
            delays_compression: self.pick(&[false, true]),
            uses_temporary: self.pick(&[false, true]),
            header_bytes: self.pick(&[0, 0, 80, 2000]),
            live: 0..0,
            rotated: Vec::new(),
            deleted: Vec::new(),
        };
        self.rig.append(&writer.live_name(), writer.header());
        if !writer.dir.is_empty() {
            std::os::unix::fs::symlink(writer.live_name(), self.rig.path(&format!("{stem}.log")))
                .unwrap();
        }
        writer
    }

    /// Logs a writer's action, then randomly runs, stalls, kills or restarts the source.
    fn after(&mut self, event: String) {
        let (choice, is_running) = (self.below(20), self.rig.tailer.is_some());
        let reaction = match choice {
            0 if is_running => "kill",
            0..=2 if !is_running => "start",
            3 => self.pick(&["stall", "resume", "resume"]),
            4..=7 => "run briefly",
            8..=9 => "run",
            _ => "",
        };
        match reaction {
            "kill" => self.rig.kill(),
            "start" => self.rig.start(),
            "stall" | "resume" => self.rig.is_spool_full = reaction == "stall",
            "run briefly" => (0..choice - 3).for_each(|_| self.rig.round(25)),
            "run" => self.rig.run(1),
            _ => {}
        }
        self.history.push(format!("{event}; {reaction}"));
    }

    /// Writes in two steps, which may split a line.
    fn write_slowly(&mut self, name: &str, bytes: &[u8]) {
        let (first, second) = bytes.split_at(self.below(bytes.len() + 1));
        for half in [first, second] {
            self.rig.append(name, half);
            self.after(format!("append {} bytes to {name}", half.len()));
        }
    }

    fn rename(&mut self, from: &str, to: &str) {
        self.rig.rename(from, to);
        self.after(format!("rename {from} to {to}"));
    }

    fn log(&mut self, writer: &mut Writer) {
        let lines = writer.live.end..writer.live.end + self.pick(&[1, 2, 5, 30, 250]);
        writer.live.end = lines.end;
        let text: String = lines.map(|number| writer.line(number) + "\n").collect();
        self.write_slowly(&writer.live_name(), text.as_bytes());
    }

    fn rotate(&mut self, writer: &mut Writer) {
        for index in (0..writer.rotated.len()).filter(|_| writer.naming == Naming::Shifting) {
            let Some(old) = writer.rotated[index].0.clone() else { continue };
            let extension = writer.codec.filter(|codec| old.ends_with(codec));
            let new = writer.rotated_name(index)
                + &extension.map_or(String::new(), |codec| format!(".{codec}"));
            self.rename(&old, &new);
            writer.rotated[index].0 = Some(new);
        }
        let (live, name) = (writer.live_name(), writer.rotated_name(writer.rotated.len()));
        if writer.copies {
            self.write_slowly(&name, &fs::read(self.rig.path(&live)).unwrap());
        } else {
            self.rename(&live, &name);
        }
        self.rig.overwrite(&live, writer.header());
        self.after(format!("start a new {live}"));
        writer.rotated.push((Some(name), writer.live.clone()));
        writer.live.start = writer.live.end;
        let due = writer.rotated.iter_mut().rev().nth(writer.delays_compression.into());
        let (Some(codec), Some((Some(source), _))) = (writer.codec, due) else { return };
        let archive = format!("{source}.{codec}");
        let temporary =
            if writer.uses_temporary { format!("{source}.tmp") } else { archive.clone() };
        self.write_slowly(&temporary, &compress(&fs::read(self.rig.path(source)).unwrap(), codec));
        self.rename(&temporary, &archive);
        self.rig.remove(source);
        self.after(format!("remove {source}"));
        *source = archive;
    }

    fn delete_oldest(&mut self, writer: &mut Writer) {
        let oldest =
            writer.rotated.iter_mut().find_map(|(name, lines)| Some((name.take()?, lines.clone())));
        let Some((name, lines)) = oldest else { return };
        let is_known = self.rig.shipped.contains(&writer.line(lines.start));
        writer.deleted.push((lines, is_known));
        self.rig.remove(&name);
        self.after(format!("delete {name}"));
    }

    fn check(&self, writer: &Writer) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        for line in self.rig.shipped.iter().filter(|line| line.starts_with(writer.stem)) {
            let number = line.get(4..9).and_then(|number| number.parse().ok());
            let number = number
                .filter(|number| *line == writer.line(*number))
                .ok_or(format!("torn: {line}"))?;
            if !seen.insert(number) {
                return Err(format!("shipped twice: {line}"));
            }
        }
        let about = |line: &&str| line.contains(&format!("/{}", writer.stem));
        let is_reported = self.rig.warnings.lines().filter(about).any(|line| line.contains("lost"));
        if is_reported && writer.deleted.is_empty() {
            return Err("a loss was reported, but nothing was deleted".to_owned());
        }
        let is_excused = |number: &u32| {
            writer
                .deleted
                .iter()
                .any(|(lines, is_known)| lines.contains(number) && (is_reported || !is_known))
        };
        let missing =
            (0..writer.live.end).find(|number| !seen.contains(number) && !is_excused(number));
        missing.map_or(Ok(()), |number| Err(format!("line {number} is missing")))
    }
}

fn run(seed: u64) -> Result<(), String> {
    let glob = ["*.log", "{app,web}.log", "*.log*"][seed as usize % 3];
    let state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mut model = Model { rig: Rig::new(glob, ""), state, history: Vec::new() };
    model.rig.files_max = model.pick(&[0, 100, 100]);
    let (mut writers, deletes) = ([model.writer("app"), model.writer("web")], model.below(4) == 0);
    model.rig.start();
    for _ in 0..4 + model.below(24) {
        let writer = &mut writers[model.pick(&[0, 0, 1])];
        match model.below(10) {
            0..=3 => model.rotate(writer),
            4 if deletes => model.delete_oldest(writer),
            5 => {
                (0..20).for_each(|round| model.rig.round(if round < 10 { 100 } else { 4000 }));
                model.after("wait 41 s".to_owned());
            }
            _ => model.log(writer),
        }
    }
    model.rig.is_spool_full = false;
    if model.rig.tailer.is_none() {
        model.rig.start();
    }
    model.rig.run(25);
    let is_foreign =
        |line: &&String| !["app", "web", "#"].iter().any(|start| line.starts_with(start));
    let foreign = model
        .rig
        .shipped
        .iter()
        .find(is_foreign)
        .map_or(Ok(()), |line| Err(format!("foreign: {line:?}")));
    writers.iter().try_for_each(|writer| {
        model.check(writer).and(foreign.clone()).map_err(|error| {
            let (history, Rig { warnings, files_max, .. }) = (model.history.join(" | "), &model.rig);
            format!("seed {seed}, {glob}, {files_max} descriptors: {error}\n{writer:?}\n{history}\n{warnings}")
        })
    })
}

#[test]
fn each_line_arrives_once_or_its_loss_is_reported() {
    let seeds = std::env::var("MODEL_SEEDS").map_or(0..scaled(SEEDS, SEEDS), |range| {
        let (first, end) = range.split_once("..").unwrap();
        first.parse().unwrap()..end.parse().unwrap()
    });
    let mut failures: Vec<String> =
        seeds.chain(REGRESSIONS).filter_map(|seed| run(seed).err()).collect();
    failures.sort_by_key(String::len);
    let shortest = failures[..failures.len().min(4)].join("\n");
    assert!(failures.is_empty(), "{} seeds failed; the shortest:\n{shortest}", failures.len());
}
