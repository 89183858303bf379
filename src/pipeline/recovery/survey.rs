//! Finds what earlier runs of a client have left that adoption cannot put right: backlogs that no
//! destination and no running process will adopt, and rings that were lost before they were closed
//! or recovered. A process warns of each once, and forked processes share their warnings.
//!
//! It runs while the pipeline starts, so that the shortest run warns too, and before adoption
//! removes the evidence. Apart from [`at_open`], it only reads files, and takes no locks.

use std::cell::OnceCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::config::{Destination, KeyHash, Member, Service, Settings};
use crate::pipeline::shared::advice;
use crate::primitives::checksum::crc32c;
use crate::primitives::ids::InstanceId;
use crate::primitives::plural::counted;
use crate::primitives::sort;
use crate::primitives::warning::{REBOOT_ERASES, Warning, WarningKind};
use crate::storage::slots::claim::{Claim, Claimant};
use crate::storage::slots::{
    self, Base, COUNTED_BYTES_MAX, Contents, ForeignBacklog, FoundSlot, Owners, Program, Scan,
    SlotDirs, claim, erased,
};
use crate::sys::fs::file;
use crate::sys::process::fork;
use crate::sys::process::per_process::PerProcess;
use crate::sys::signal::signal_handlers;
use crate::sys::sync::mutex::Mutex;

use crate::storage::slots::former_roots;

/// The most orphans whose records are counted for one warning.
const COUNTED_SLOTS_MAX: usize = 64;
/// The most backlogs that one survey reports.
const BACKLOGS_MAX: usize = 8;
/// The most warnings that a process remembers having issued.
const WARNED_MAX: usize = 256;
/// The time in which only one forked process warns of a backlog. A server may fork for each job.
const FORKED_INTERVAL: Duration = Duration::from_secs(3600);

/// The subjects of the warnings that are not told apart by their kind.
const OTHER_USER: &str = "user";
const MISSING_VOLUME: &str = "volume";

/// Does the part of the survey that needs `/var/tmp`, because a log call may start a pipeline and
/// must not wait for that disk. Turns the backlogs that a reboot has erased into empty orphans, and
/// returns the [`former_roots`].
pub fn at_open(settings: &Settings) -> Vec<PathBuf> {
    if slots::has_server(settings) {
        erased::restore(&settings.service.name, &Base::of(settings).ring_roots());
    }
    former_roots(settings)
}

/// Returns the warnings about this client's records that belong to other users, unless this process
/// has issued them.
pub(in crate::pipeline) fn new_warnings_of_other_users(
    settings: &Settings,
    scan: &Scan,
) -> Vec<Warning> {
    if !settings.client.warnings {
        return Vec::new();
    }

    warnings_of_other_users(settings, scan, claim_warning_of_other_user)
}

/// Returns whether this process has yet to warn of the backlogs in `group`, which it must then do.
pub fn claim_warning_of_other_user(group: &[&ForeignBacklog]) -> bool {
    let instances = group.iter().map(|it| it.instance.unwrap_or_else(|| key_of(&it.dir)));
    is_new(OTHER_USER, &Vec::from_iter(instances), group[0].orphan.as_ref())
}

fn warnings_of_other_users(
    settings: &Settings,
    scan: &Scan,
    is_wanted: fn(&[&ForeignBacklog]) -> bool,
) -> Vec<Warning> {
    if !has_configured_dirs(settings) {
        return Vec::new();
    }

    let backlogs = run(settings, &[], scan, |survey| survey.of_other_users());
    let groups = advice::of_other_users(&backlogs).into_iter().take(BACKLOGS_MAX);
    let warning = |(group, message): (Vec<&ForeignBacklog>, String)| {
        let count = group.iter().map(|backlog| backlog.records).sum();
        Warning { kind: WarningKind::Undelivered, count, message }
    };
    groups.filter(|(group, _)| is_wanted(group)).map(warning).collect()
}

/// Returns a warning if `state.dir` has no volume, once for all clients of the process.
pub(in crate::pipeline) fn new_warning_of_missing_volume(settings: &Settings) -> Option<String> {
    let is_heard = settings.client.warnings || settings.on_event.is_some();
    let dir = settings.ring.state_dir.as_deref().filter(|_| is_heard)?;
    let message = slots::volume::missing_volume(settings)?;
    is_new(MISSING_VOLUME, &[key_of(dir)], None).then_some(message)
}

/// Returns what stands for an instance in a warning about the directory `dir`.
fn key_of(dir: &Path) -> InstanceId {
    InstanceId(u128::from(crc32c(dir.as_os_str().as_encoded_bytes())).to_le_bytes())
}

/// Returns a warning if a closed destination with `settings` leaves orphans that it would have
/// delivered, had it had the time to read them.
pub(in crate::pipeline) fn unread_backlog(settings: &Settings) -> Option<Warning> {
    let roots = former_roots(settings);
    let (count, is_exact) = run(settings, &roots, &Scan::default(), |it| Some(it.count_unread()))?;
    if count == 0 && is_exact {
        return None;
    }

    let bound = if is_exact { "" } else { "at least " };
    let slot_dirs = SlotDirs::of(settings);
    let risk = if slot_dirs.is_volatile() { REBOOT_ERASES } else { "" };
    let message = format!(
        "left {bound}{} of earlier runs in the spool: the time to recover them has run out; to \
         wait longer, raise close.deadline{risk}; {}",
        counted(count, "record"),
        advice::to_deliver(&advice::drain(Some(&slot_dirs.spool), &slot_dirs.name))
    );
    Some(Warning { kind: WarningKind::Undelivered, count, message: settings.labelled(&message) })
}

/// Returns all warnings for a client with `settings`.
pub fn warnings(settings: &Settings, former_roots: &[PathBuf]) -> Vec<Warning> {
    let scan = Scan::default();
    let mut warnings = run(settings, former_roots, &scan, |it| it.warnings(&mut |_, _| true));
    warnings.extend(warnings_of_other_users(settings, &scan, |_| true));
    warnings
}

/// Returns the warnings that this process has not issued yet, for a client that has them enabled.
pub(in crate::pipeline) fn new_warnings(
    settings: &Settings,
    former_roots: &[PathBuf],
    scan: &Scan,
) -> Vec<Warning> {
    if !settings.client.warnings {
        return Vec::new();
    }

    let mut is_wanted = |kind: WarningKind, slots: &[&FoundSlot]| {
        let instances = Vec::from_iter(slots.iter().map(|slot| slot.instance));
        is_new(kind.name(), &instances, Some(slots[0]))
    };
    run(settings, former_roots, scan, |survey| survey.warnings(&mut is_wanted))
}

/// Returns whether a warning about `subject` and these `instances` is due, and notes that it is
/// issued. Forked processes agree through a file beside the orphan `first`.
fn is_new(subject: &'static str, instances: &[InstanceId], first: Option<&FoundSlot>) -> bool {
    static WARNED: PerProcess<Mutex<Vec<(&str, InstanceId)>>> = PerProcess::new();

    let mut warned = WARNED.get_or_init(Mutex::default).lock();
    if instances.iter().any(|instance| warned.contains(&(subject, *instance))) {
        return false;
    }

    if warned.len() == WARNED_MAX {
        warned.remove(0);
    }
    warned.push((subject, instances[0]));
    drop(warned);

    let is_forked = fork::generation() > 1;
    !is_forked || first.is_none_or(|slot| slots::claim_warning(slot, subject, FORKED_INTERVAL))
}

/// Lists the orphans that nothing adopts, whose records a receiver should have got, and whose place
/// the destination with these `settings` has taken.
pub(in crate::pipeline) fn left_behind_for_receivers(
    settings: &Settings,
    scan: &Scan,
) -> Vec<InstanceId> {
    run(settings, &former_roots(settings), scan, |survey| survey.left_behind_for_receivers())
}

/// Decides whether a warning of this kind about these orphans is wanted. There is at least one.
type IsWanted<'a> = &'a mut dyn FnMut(WarningKind, &[&FoundSlot]) -> bool;

/// Returns the result of `work`, or nothing if that panics. A corrupt slot must not keep a client
/// from starting or closing.
// Not inlined, to keep the stack of an opening client small.
#[inline(never)]
fn run<T: Default>(
    settings: &Settings,
    former_roots: &[PathBuf],
    scan: &Scan,
    work: impl FnOnce(&Survey<'_>) -> T,
) -> T {
    if settings.client.is_in_memory {
        return T::default();
    }
    let survey = Survey::new(settings, former_roots, scan);
    // Unwind safety: nothing is modified.
    catch_unwind(AssertUnwindSafe(|| work(&survey))).unwrap_or_default()
}

struct Survey<'a> {
    settings: &'a Settings,
    service: &'a Service,
    scan: &'a Scan,
    /// `None` if the client has a `name`.
    program: Option<Program>,
    /// The roots that every destination searches.
    base_roots: Vec<PathBuf>,
    /// Those, and then the other spool roots.
    roots: Vec<PathBuf>,
    /// The slots of running processes too, which are described only if an orphan is left.
    all: OnceCell<Vec<FoundSlot>>,
}

impl<'a> Survey<'a> {
    fn new(settings: &'a Settings, former_roots: &[PathBuf], scan: &'a Scan) -> Self {
        let service = &*settings.service;
        let base_roots = Base::of(settings).roots();
        let mut roots = base_roots.clone();
        roots.extend(service.members.iter().filter_map(|member| member.spool_dir.clone()));
        roots.extend_from_slice(former_roots);

        let program = Program::of_client(settings);
        let all = OnceCell::new();
        let survey = Self { settings, service, scan, program, base_roots, roots, all };

        // Adoption delivers the indexed orphans, and they have nothing to warn of.
        for member in service.members.iter().filter(|it| !it.adopter.destination().is_local()) {
            for root in survey.base_roots.iter().chain(&member.spool_dir) {
                scan.skip_indexed(survey.claimant(member), root);
            }
        }
        survey
    }

    fn claimant<'m>(&'m self, member: &'m Member) -> Claimant<'m> {
        Claimant {
            name: &member.name,
            adopter: Some(&member.adopter),
            service: Some(self.service),
            program: self.program.as_ref(),
        }
    }

    fn search(&self, owners: Owners) -> Vec<FoundSlot> {
        slots::search(self.scan, &self.roots, Some(&self.service.name), owners)
    }

    /// Lists the orphans, except those of programs with another file name. One with our file name
    /// may be this program before it has moved, so its backlog causes a warning.
    fn orphans(&self) -> Vec<FoundSlot> {
        let mut orphans = self.search(Owners::Dead);
        let own = self.program.as_ref().map(Program::name);
        orphans.retain(|slot| {
            !self.is_of_another_program(slot)
                || slot.notes.program.as_ref().map(Program::name) == own
        });

        // The callers map their arenas.
        if !orphans.is_empty() && self.settings.spool.sigbus_guard {
            signal_handlers::install_guard();
        }
        orphans
    }

    fn of_other_users(&self) -> Vec<ForeignBacklog> {
        // This installs the guard that the mapping of their arenas needs.
        self.orphans();
        let mut backlogs = slots::find_foreign(self.scan, &self.roots, Some(&self.service.name));

        // After `setuid` or a fork, unreadable files are those of this very program, which runs.
        let is_opener = file::effective_user() == self.service.opener && fork::generation() <= 1;
        backlogs.retain(|backlog| match &backlog.orphan {
            Some(orphan) => !self.is_of_another_program(orphan),
            None => is_opener,
        });
        backlogs
    }

    /// Counts the records of the orphans that only this destination would adopt.
    fn count_unread(&self) -> (u64, bool) {
        let name = &self.settings.client.name;
        let is_unread = |slot: &&FoundSlot| {
            self.recipient(slot).is_some_and(|it| it.name == *name)
                && !self.is_left_behind(slot)
                && !slot.has_hidden_spool()
                && !self.is_served(slot)
                && slot.other_user().is_none()
        };

        let mut budget_bytes = COUNTED_BYTES_MAX;
        let orphans = self.orphans();
        let unread = Vec::from_iter(orphans.iter().filter(is_unread));
        let (count, is_exact) = count_records(&unread, &mut budget_bytes);
        (count, is_exact && !self.scan.has_skipped())
    }

    fn left_behind_for_receivers(&self) -> Vec<InstanceId> {
        let name = &self.settings.client.name;
        let is_ours = |slot: &&FoundSlot| {
            slot.notes.settings.is_some()
                && slot.destination.as_ref().is_some_and(Destination::may_take_ends)
                && self.replacement(slot).is_some_and(|member| member.name == *name)
                // Adoption waits for the disk of a spool that is missing, which may be full.
                && (self.is_left_behind(slot) || !slot.spool_dir.exists())
        };
        let mut left = Vec::from_iter(self.orphans().iter().filter(is_ours).map(|it| it.instance));

        if file::effective_user() != 0 && has_configured_dirs(self.settings) {
            // Nothing shows the destination of an unreadable slot, but it has this one's name.
            let mut hidden = self.of_other_users();
            hidden.retain(|it| it.orphan.is_none() && it.name.as_ref() == Some(name));
            left.extend(hidden.iter().filter_map(|backlog| backlog.instance));
        }
        left
    }

    /// Returns the claim of each of the client's destinations on `slot`.
    fn claims(&self, slot: &FoundSlot) -> impl Iterator<Item = (&Member, Claim)> {
        let members = self.service.members.iter();
        members.map(|member| (member, claim::claim(slot.label(), self.claimant(member))))
    }

    /// Returns the destination that adopts `slot`, if it searches there.
    fn recipient(&self, slot: &FoundSlot) -> Option<&Member> {
        self.claims(slot).find(|(_, claim)| claim.may_deliver()).map(|(member, _)| member)
    }

    fn is_of_another_program(&self, slot: &FoundSlot) -> bool {
        self.claims(slot).all(|(_, claim)| claim == Claim::OtherProgram)
    }

    fn warnings(&self, is_wanted: IsWanted<'_>) -> Vec<Warning> {
        let orphans = self.orphans();
        let mut warnings = Vec::new();

        let ours = orphans.iter().filter(|slot| !self.is_of_another_program(slot));
        let lost = Vec::from_iter(ours.clone().filter(|slot| slot.has_lost_rings()));
        if let Some(message) = advice::lost_rings(&lost)
            && is_wanted(WarningKind::Dropped, &lost)
        {
            warnings.push(Warning { kind: WarningKind::Dropped, count: 0, message });
        }

        let hidden = Vec::from_iter(ours.clone().filter(|slot| slot.has_hidden_spool()));
        if !hidden.is_empty() && is_wanted(WarningKind::Undelivered, &hidden) {
            let message = advice::out_of_reach(hidden[0]);
            warnings.push(Warning { kind: WarningKind::Undelivered, count: 0, message });
        }

        // Shared memory has no rings of another boot, so most starts map no arena here.
        let may_be_stale =
            |it: &&FoundSlot| self.settings.ring.dir.is_some() || it.notes.is_persistent;
        let mut stale = Vec::from_iter(ours.filter(may_be_stale));
        stale.retain(|slot| slot.has_rings_of_another_boot());
        if !stale.is_empty() && is_wanted(WarningKind::Dropped, &stale) {
            let message = advice::rings_of_another_boot(&self.service.name);
            warnings.push(Warning { kind: WarningKind::Dropped, count: 0, message });
        }

        let mut budget_bytes = COUNTED_BYTES_MAX;
        for backlog in self.backlogs(&orphans) {
            if warnings.len() < BACKLOGS_MAX && is_wanted(WarningKind::Undelivered, &backlog) {
                warnings.extend(self.describe(&backlog, &mut budget_bytes));
            }
        }
        warnings
    }

    /// Returns the orphans that nothing adopts, in groups that one command delivers.
    fn backlogs<'s>(&self, orphans: &'s [FoundSlot]) -> Vec<Vec<&'s FoundSlot>> {
        let left = Vec::from_iter(orphans.iter().filter(|slot| self.is_left_behind(slot)));
        sort::groups(left, |it| {
            let key = it.notes.key.map(KeyHash::id);
            (&it.name, &it.notes.program, it.spool_root(), it.destination_name(), key)
        })
    }

    fn is_left_behind(&self, slot: &FoundSlot) -> bool {
        let root = slot.spool_root();
        let is_searched = |member: &Member| {
            self.base_roots.iter().any(|it| it == root) || member.spool_dir.as_deref() == Some(root)
        };
        let is_adopted = self.recipient(slot).is_some_and(is_searched);
        // Without its spool root, as on a disk that is not mounted, nothing can deliver a slot.
        !is_adopted && root.is_dir() && !slot.has_hidden_spool() && !self.is_served(slot)
    }

    /// Returns the destination that has taken the place of the orphan's.
    fn replacement(&self, slot: &FoundSlot) -> Option<&Member> {
        if self.is_of_another_program(slot) {
            return None;
        }
        self.recipient(slot).or_else(|| self.service.successor(slot.left()?))
    }

    /// Returns whether a running process may adopt the orphan.
    fn is_served(&self, orphan: &FoundSlot) -> bool {
        let all = self.all.get_or_init(|| self.search(Owners::Any));
        all.iter().any(|slot| claim::may_adopt(slot, orphan))
    }

    /// Returns the warning for the orphans in `backlog`, or `None` if they hold nothing.
    fn describe(&self, backlog: &[&FoundSlot], budget_bytes: &mut u64) -> Option<Warning> {
        let (count, is_exact) = count_records(backlog, budget_bytes);
        let has_news = |slot: &&FoundSlot| slot.has_lost_rings() || slot.has_unreported_losses();
        let is_empty = count == 0 && is_exact;
        if is_empty && !backlog.iter().any(has_news) {
            return None;
        }

        let slot = backlog[0];
        let bound = if is_exact { "" } else { "at least " };
        let records = counted(count, "record");
        let from = slot.destination_name().map(|it| format!(" for {it}")).unwrap_or_default();
        let has_other_key = self.claims(slot).any(|(_, claim)| claim == Claim::OtherKey);
        let key = if has_other_key { " with another key" } else { "" };
        let to = self.replacement(slot);
        let place = match to.map(|to| to.adopter.destination().name(Some(&to.url.text))) {
            // What differs may be a secret, so neither name has it.
            Some(name) if Some(&name) == slot.destination_name().as_ref() => {
                "there with this run's options".to_owned()
            }
            Some(name) => format!("to {name}"),
            None if has_other_key => "there with the credentials of their tenant".to_owned(),
            None => "there".to_owned(),
        };

        // In this client's environment, `drain` may search only `state.dir`.
        let command = if self.settings.has_rings_in_state_dir() {
            advice::drain_in(slot.spool_root(), &slot.name)
        } else {
            advice::drain(Some(slot.spool_root()), &slot.name)
        };
        let command = advice::drain_from(command, slot, to.map(|to| &to.url));

        let left = if is_empty { "news of a loss".to_owned() } else { format!("{bound}{records}") };
        let them = if is_empty { "it" } else { "them" };
        let run = match &slot.notes.program {
            Some(program) if self.is_of_another_program(slot) => {
                format!("{} in another directory", program.name())
            }
            Some(_) | None => "an earlier run".to_owned(),
        };
        // A relay stores no settings, and has no rings to keep apart from its spool.
        let is_of_relay = slot.notes.url.is_some() && slot.notes.settings.is_none();
        let is_in_ring_dir = slot.spool_dir == slot.ring_dir && !is_of_relay;
        let is_volatile = count > 0 && is_in_ring_dir && !slot.notes.is_persistent;
        let reboot = if is_volatile { REBOOT_ERASES } else { "" };

        let message = format!(
            "{run} left {left} in the spool{from}{key}, which this run does not deliver{reboot}; \
             to send {them} {place}, run `{command}`; to give {them} up, add --discard"
        );
        Some(Warning { kind: WarningKind::Undelivered, count, message })
    }
}

/// Counts the records of the orphans in `backlog`. Also returns whether those are all.
fn count_records(backlog: &[&FoundSlot], budget_bytes: &mut u64) -> (u64, bool) {
    let mut count = 0;
    let mut is_exact = backlog.len() <= COUNTED_SLOTS_MAX;
    for slot in backlog.iter().take(COUNTED_SLOTS_MAX) {
        let contents = Contents::within(slot, budget_bytes);
        count += contents.records();
        is_exact &= contents.has_all_segments;
    }
    (count, is_exact)
}

/// Only such a directory can have several users.
fn has_configured_dirs(settings: &Settings) -> bool {
    settings.ring.dir.is_some() || settings.service.members.iter().any(|it| it.spool_dir.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::storage::slots::Owner;

    /// Describes a slot of the client `shop` under `root`. `words` are its server, and `running`
    /// unless it is an orphan.
    fn slot(root: &Path, words: &str, number: u8) -> FoundSlot {
        let instance = InstanceId([number; 16]);
        let dir = root.join(format!("shop/@slots/{instance}"));
        let server = words.split(' ').next().unwrap();
        FoundSlot {
            name: "shop".to_owned(),
            client: None,
            instance,
            spool_dir: dir.clone(),
            ring_dir: dir,
            owner_name: None,
            destination: Destination::parse(&format!("kafka://{server}:9092")),
            arena_bytes: None,
            unreadable_arena_bytes: None,
            owner: if words.ends_with("running") { Owner::Alive } else { Owner::Dead },
            notes: Default::default(),
        }
    }

    #[test]
    fn a_backlog_is_what_neither_this_client_nor_a_running_one_adopts() {
        let root = tempfile::tempdir().unwrap();
        let url = format!("kafka://here/t?name=shop&ring.dir={}", root.path().display());
        let settings = Config::from_url(&url).unwrap().settings().unwrap();
        let scan = Scan::default();
        for (slots, expected) in [
            ("here, here", "[]"),
            ("here, old", "[[2]]"),
            ("old, older, old", "[[1, 3], [2]]"),
            ("old, older, old running", "[[2]]"),
        ] {
            let described = slots.split(", ").zip(1..);
            let mut found = Vec::from_iter(described.map(|it| slot(root.path(), it.0, it.1)));
            let survey = Survey { all: found.clone().into(), ..Survey::new(&settings, &[], &scan) };
            found.retain(|slot| slot.owner == Owner::Dead);
            let numbers = |backlog: &Vec<&FoundSlot>| -> Vec<u8> {
                backlog.iter().map(|slot| slot.instance.0[0]).collect()
            };
            let backlogs = Vec::from_iter(survey.backlogs(&found).iter().map(numbers));
            assert_eq!(format!("{backlogs:?}"), expected, "{slots}");
        }
    }
}
