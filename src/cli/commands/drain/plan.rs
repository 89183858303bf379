//! Decides which clients `drain` opens. Each has the name and directory of some orphans, and adopts
//! them because `adoption.former_hosts` lists their hosts.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::{self, Path};

use logdrive::Config;
use logdrive::config::ConfigError;
use logdrive::internals::cli::config::{ConfigExt, Destination, StoredUrl, stored_url};
use logdrive::internals::cli::slots::{FoundSlot, spool};
use logdrive::internals::cli::util::sort;

use crate::shared::client_kind::ClientKind;
use crate::shared::target::Target;
use crate::shared::{finder, target};

/// The topic of loss reports, for an empty spool of a version that stored no URL.
const DEFAULT_TOPIC: &str = "logs";

/// Returns the orphans in groups that one client can adopt. With `by_url`, those of a group also
/// have the same destination and options.
pub(super) fn groups<'a>(orphans: &[&'a FoundSlot], by_url: bool) -> Vec<Vec<&'a FoundSlot>> {
    sort::groups(orphans.to_vec(), |slot| {
        let url = by_url.then_some((&slot.notes.url, &slot.destination));
        (&slot.name, slot.spool_root(), url)
    })
}

/// Returns why this process must leave an orphan alone that a search has found, or whose stored URL
/// it would use.
pub(super) fn obstacle(slot: &FoundSlot) -> Option<String> {
    let root = slot.spool_root();
    if root.starts_with(finder::PROCESSES) {
        return Some("it is in a container; run this command there".to_owned());
    }
    if slot.notes.is_erased && !slot.spool_dir.exists() {
        return Some(
            "it cannot be restored after the reboot; run this command as its user".to_owned(),
        );
    }
    if slot.has_hidden_spool() {
        return Some(
            "it is in another /var/tmp; run this command where that is visible".to_owned(),
        );
    }
    if slot.is_out_of_reach() {
        return Some(format!("{} is missing; mount or create it", finder::shown(root)));
    }

    slot.other_user().map(of_other_user)
}

pub(super) fn of_other_user(user: u32) -> String {
    format!("it belongs to user {user}; run this command as that user")
}

/// Returns the configuration that sends `group` to its own destination, with the options in `set`.
pub(super) fn to_stored(group: &[&FoundSlot], set: &[String]) -> Result<Config, Box<dyn Error>> {
    let url = stored_url(group[0]).ok_or("its URL is not stored; pass --to URL")?;
    let not_stored = |option: &str| {
        let advice = format!("set LOGDRIVE_URL as the service does, or pass --set {option}=VALUE");
        format!("{option} is not stored, as it may hold a secret; {advice}").into()
    };

    let set = &[&from_environment(group[0], &url), set].concat();

    // Without its command, the other options of such a login are invalid.
    let command = "sasl.token_command";
    let lacks_command =
        url.withheld.contains(&command) && !set.iter().any(|it| it.starts_with(command));
    let config = match to_url(group, &url.text, set, &|_| true, false) {
        Err(_) if lacks_command => return Err(not_stored(command)),
        outcome => outcome?,
    };

    match stored_url::missing_option(&url, &config.settings()?) {
        Some(option) => Err(not_stored(option)),
        None => Ok(config),
    }
}

/// Returns the options that `url` withholds, if variables such as `LOGDRIVE_URL` have the
/// destination of `slot`, which includes a hash of its path, query and tenant.
fn from_environment(slot: &FoundSlot, url: &StoredUrl) -> Vec<String> {
    // The client reads the same variables, and reports an error that concerns it.
    let Ok(Some(config)) = target::of_environment(&[]) else { return Vec::new() };
    let (Ok(settings), Some(own)) = (config.settings(), &slot.destination) else {
        return Vec::new();
    };

    let same = settings.all_destinations().find(|it| Destination::from(*it).shares_url(own));
    same.map_or_else(Vec::new, |settings| stored_url::withheld_values(url, settings))
}

fn stored_url(slot: &FoundSlot) -> Option<StoredUrl> {
    if let Some(line) = &slot.notes.url {
        return stored_url::parse(line);
    }

    // The topic is that of the first batch.
    let mut topic = DEFAULT_TOPIC.to_owned();
    let _stopped = spool::for_each_batch(&slot.spool_dir, slot.instance, &mut |batch| {
        batch.topic.clone_into(&mut topic);
        Err(())
    });
    let text = slot.destination.as_ref()?.default_url(&topic)?;
    Some(StoredUrl { text, withheld: Vec::new() })
}

/// Returns the configuration that sends to `url` those of `group` that are meant for it, and those
/// that are redirected. Spools for another HTTP request path or tenant are redirected only if
/// `is_route_chosen`.
pub(super) fn to_url(
    group: &[&FoundSlot],
    url: &str,
    set: &[String],
    is_redirected: &dyn Fn(&FoundSlot) -> bool,
    is_route_chosen: bool,
) -> Result<Config, Box<dyn Error>> {
    let mut config = client_config(url, set, Some(group[0].spool_root()))?;
    ClientKind::Temporary.apply_to(&mut config);
    config.set("name", &group[0].name)?;
    // Rings whose spool is gone are found only by a client with their ring directory.
    if let Some(slot) = group.iter().find(|slot| has_only_rings(slot)) {
        config.set("ring.dir", &slot.ring_root().to_string_lossy())?;
    }

    let redirected = group.iter().filter(|slot| is_redirected(slot));
    redirect(
        &mut config,
        redirected.filter_map(|slot| slot.destination.as_ref()),
        is_route_chosen,
    )?;
    Ok(config)
}

/// Returns false for a slot that is gone altogether, because another process has just finished it.
fn has_only_rings(slot: &FoundSlot) -> bool {
    // The order matters: a slot's ring directory is removed first.
    !slot.spool_dir.exists() && slot.ring_dir.exists()
}

/// Returns the configuration of a client for `url` that searches the spool directory `root`.
pub(super) fn client_config(
    url: &str,
    set: &[String],
    root: Option<&Path>,
) -> Result<Config, Box<dyn Error>> {
    let target = Target::new(url.to_owned(), set.to_vec());
    // A client searches its ring directory anyway, and refuses that as its `spool.dir`.
    if let Ok(mut config) = target.config(&target::SHIP, None)
        && let Some((ring, root)) = config.settings()?.ring.dir.zip(root)
        && path::absolute(ring)? == path::absolute(root)?
    {
        config.set("spool.dir", "")?;
        return Ok(config);
    }
    target.config(&target::SHIP, root)
}

fn redirect<'a>(
    config: &mut Config,
    destinations: impl Iterator<Item = &'a Destination>,
    is_route_chosen: bool,
) -> Result<(), ConfigError> {
    let settings = config.settings()?;
    let own = Destination::from(&settings);
    let destinations = destinations.filter(|it| is_route_chosen || !is_other_route(it, &own));
    let mut places = BTreeSet::from_iter(destinations.flat_map(Destination::places).cloned());
    places.extend(settings.spool.adoption_former_hosts);
    config.set("adoption.former_hosts", &Vec::from_iter(places).join(","))
}

pub(super) fn is_other_route(left: &Destination, own: &Destination) -> bool {
    left.route().is_some() && left.route() != own.route()
}

/// Returns whether `--from` cannot tell `slot` from one of `slots` with another request path or
/// tenant, because their URLs differ only in what may be a secret.
pub(super) fn is_ambiguous(slot: &FoundSlot, slots: &[FoundSlot]) -> bool {
    let name = slot.destination_name();
    let route = slot.destination.as_ref().and_then(Destination::route);
    slots.iter().any(|other| {
        other.name == slot.name
            && other.destination_name() == name
            && other.destination.as_ref().and_then(Destination::route) != route
    })
}

#[cfg(test)]
mod tests {
    use logdrive::internals::cli::slots;
    use logdrive::internals::cli::slots::SlotDirs;

    use super::*;

    #[test]
    fn a_slot_that_another_process_has_finished_does_not_change_the_directories() {
        let dir = tempfile::tempdir().unwrap();
        let slot = SlotDirs::new(Some(dir.path()), None, "shop").create().unwrap();
        let found = slots::find(dir.path()).unwrap().remove(0);
        slot.remove().unwrap();

        let config = to_url(&[&found], "kafka://here/t", &[], &|_| true, false).unwrap();
        assert_eq!(config.settings().unwrap().spool.dir.as_deref(), Some(dir.path()));
    }
}
