//! Decides whose records a slot holds. Adoption, the warnings and the commands all ask [`claim`].
//!
//! Whether a client searches the slot's directory, and whether its user may open it, are separate
//! questions.

use crate::config::{Adopter, Destination, Left, Service};
use crate::storage::slots::Program;
use crate::storage::slots::inventory::found::{FoundSlot, Owner};
use crate::storage::slots::notes::Notes;

/// What a slot says about the client that has written its records.
#[derive(Clone, Copy)]
pub struct Label<'a> {
    pub(super) name: &'a str,
    pub(super) destination: Option<&'a Destination>,
    pub(super) notes: &'a Notes,
}

/// One destination of a client.
#[derive(Clone, Copy)]
pub struct Claimant<'a> {
    /// The name of its own slots.
    pub(crate) name: &'a str,
    /// `None` if its destination is unknown, as for tools that only inspect slots.
    pub(crate) adopter: Option<&'a Adopter>,
    /// All destinations of the client. `None` if it adopts only slots of its own name.
    pub(crate) service: Option<&'a Service>,
    /// `None` if the client has a `name`.
    pub(crate) program: Option<&'a Program>,
}

impl<'a> Claimant<'a> {
    /// Returns a client with the name of `slot`, such as a command opens to deliver it.
    pub fn in_place_of(slot: Label<'a>, adopter: Option<&'a Adopter>) -> Self {
        Self { name: slot.name, adopter, service: None, program: None }
    }
}

/// A server's answer to a client's key. A refusal opens the slots of that key to any other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Login {
    Accepted,
    Refused,
}

/// Whether a [`Claimant`] may deliver a slot's records, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// They were written for its destination and tenant.
    Ours,
    /// The slot has its name, and records no destination.
    UnknownDestination,
    /// The slot has its name, and only the loss reports of a discarded backlog.
    Discarded,
    /// Neither client has a `name`, and they are different programs.
    OtherProgram,
    /// The slot has another name, or goes to another destination of the same client.
    OtherName,
    /// The slot has the client's name, but another destination.
    OtherDestination,
    /// They have its URL, but were for another standard output, such as an earlier run's pipe.
    OtherStream,
    /// They have its destination, but a key that may be another tenant's.
    OtherKey,
}

impl Claim {
    /// Returns whether the client may send the slot's records.
    pub fn may_deliver(self) -> bool {
        matches!(self, Self::Ours | Self::UnknownDestination | Self::Discarded)
    }

    /// Returns whether the claimant must either adopt or report the slot.
    pub(crate) fn is_our_concern(self) -> bool {
        !matches!(self, Self::OtherProgram | Self::OtherName)
    }
}

/// Decides whether a slot's records are for `client`, and otherwise why not.
pub fn claim(slot: Label<'_>, client: Claimant<'_>) -> Claim {
    let Label { name, destination, notes } = slot;
    let programs = client.program.zip(notes.program.as_ref());
    if programs.is_some_and(|(own, other)| own != other) {
        return Claim::OtherProgram;
    }

    // A server may have moved from one of the client's names to another.
    let left = destination.map(|destination| Left { name, destination, beside: &notes.beside });
    let recipient = client.service.zip(left).and_then(|(service, left)| service.recipient(left));
    if recipient.map_or(name, |member| &member.name) != client.name {
        return Claim::OtherName;
    }

    let Some(adopter) = client.adopter else { return Claim::Ours };
    let Some(destination) = destination else { return Claim::UnknownDestination };

    let has_our_url = adopter.destination().shares_url(destination);
    let has_our_key = match (&adopter.chosen_key, notes.key) {
        (Some(chosen), key) => key.is_some_and(|key| key.id() == *chosen),
        // Whoever redirects a backlog to another server expects that to have other keys.
        (None, Some(key)) => adopter.has_key(key) || notes.is_key_refused || !has_our_url,
        (None, None) => true,
    };

    match adopter.takes(destination) {
        true if has_our_key => Claim::Ours,
        _ if notes.is_discarded => Claim::Discarded,
        true => Claim::OtherKey,
        false if has_our_url => Claim::OtherStream,
        false => Claim::OtherDestination,
    }
}

/// Returns whether the process that owns `slot` is running, and may adopt or free `orphan`.
///
/// It may exit first, so this only spares a warning. Whoever can deliver the orphan tries to, and
/// the lock decides.
pub fn may_adopt(slot: &FoundSlot, orphan: &FoundSlot) -> bool {
    let searches_there = || [slot.spool_root(), slot.ring_root()].contains(&orphan.spool_root());
    if slot.owner == Owner::Dead || !searches_there() {
        return false;
    }

    let Label { name, destination, notes } = slot.label();
    let adopter = destination.map(|destination| Adopter::of_slot(destination, notes.key));
    let program = notes.program.as_ref();
    let owner = Claimant { name, adopter: adopter.as_ref(), service: None, program };

    let claim = claim(orphan.label(), owner);
    (claim.may_deliver() || claim == Claim::OtherStream) && slot.other_user() == orphan.other_user()
}

#[cfg(feature = "http")]
#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, Settings};

    /// `words` are a server, and any of `key=KEY`, `former=HOST` and `and=SERVER`.
    fn settings(words: &str) -> Settings {
        let mut url = format!("http://{}/t?name=shop", words.split(' ').next().unwrap());
        for (word, value) in words.split(' ').filter_map(|word| word.split_once('=')) {
            url += &match word {
                "key" => format!("&sasl.insecure_cleartext=true&api_key={value}"),
                "former" => format!("&adoption.former_hosts={value}"),
                "and" => format!("&destination.more=http://{value}/t"),
                _ => String::new(),
            };
        }
        Config::from_url(&url).unwrap().settings().unwrap()
    }

    #[test]
    fn a_slot_goes_to_its_own_name_program_destination_and_key() {
        use Claim::*;

        // The slot, the client, its claim, and that of a command with its URL.
        for (slot, client, expected, of_command) in [
            ("a", "a", Ours, Ours),
            ("a", "a,b", Ours, Ours),
            ("a", "b", OtherDestination, OtherDestination),
            ("a", "b former=a", Ours, Ours),
            ("a unknown", "b", UnknownDestination, UnknownDestination),
            ("a discarded", "a", Ours, Ours),
            ("a discarded", "b", Discarded, Discarded),
            ("a name=shop-old", "a", Ours, Ours),
            ("a name=shop-old and=a", "a", OtherName, Ours),
            ("a name=shop-old", "b", OtherName, OtherDestination),
            ("a name=shop-old unknown", "a", OtherName, UnknownDestination),
            ("a", "b and=a", OtherName, OtherDestination),
            ("a program=1", "a program=1", Ours, Ours),
            ("a program=1", "a program=2", OtherProgram, Ours),
            ("a program=1", "a", Ours, Ours),
            ("a key=1", "a key=1", Ours, Ours),
            ("a key=1", "a key=2", OtherKey, OtherKey),
            ("a key=1", "a", OtherKey, OtherKey),
            ("a", "a key=2", Ours, Ours),
            ("a key=1 refused", "a key=2", Ours, Ours),
            ("a key=1 discarded", "a key=2", Discarded, Discarded),
            ("a key=1", "b key=2 former=a", Ours, Ours),
            ("a key=1", "a key=2 former=a", OtherKey, OtherKey),
            ("a key=1", "a key=2 chosen=1", Ours, Ours),
            ("a key=2", "a key=2 chosen=1", OtherKey, OtherKey),
            ("a", "a key=2 chosen=1", OtherKey, OtherKey),
        ] {
            let value = |words: &'static str, word: &str| {
                words.split(' ').find_map(|it| it.strip_prefix(word))
            };
            let program =
                |words| Program::parse(&format!("0000000{} p", value(words, "program=")?));
            let key = |words: &str| Adopter::from(&settings(words)).key.map(|key| key.hash);

            let writer = settings(slot);
            let others = writer.service.members.iter().skip(1);
            let notes = Notes {
                program: program(slot),
                key: key(slot),
                is_key_refused: slot.contains("refused"),
                is_discarded: slot.contains("discarded"),
                beside: others.map(|it| it.adopter.destination().clone()).collect(),
                ..Notes::default()
            };
            let destination = (!slot.contains("unknown")).then(|| Destination::from(&writer));
            let name = value(slot, "name=").unwrap_or("shop");
            let label = Label { name, destination: destination.as_ref(), notes: &notes };

            let reader = settings(client);
            let chosen = value(client, "chosen=").and_then(|it| key(&format!("a key={it}")));
            let mut adopter = Adopter::from(&reader);
            adopter.chosen_key = chosen.map(|it| it.id());
            let program = program(client);
            let claimant = Claimant {
                name: "shop",
                adopter: Some(&adopter),
                service: Some(&reader.service),
                program: program.as_ref(),
            };

            assert_eq!(claim(label, claimant), expected, "{slot}, then {client}");
            let command = Claimant::in_place_of(label, Some(&adopter));
            assert_eq!(claim(label, command), of_command, "{slot}, then a command for {client}");
        }
    }
}
