//! Finds the text that a stored record must contain to match an expression.
//!
//! An expression is tried on spellings of a record (see `search`), which add text to the stored
//! one: the time, separators, escapes and other names of attributes. Each word that the expression
//! requires is therefore reduced to the part that cannot come from those.

use std::cmp::Reverse;

use logdrive::internals::cli::record::json::Schema;
use logdrive::internals::cli::record::{alias, json, line};
use logdrive::internals::cli::util::sort;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind};

use crate::shared::filter::needle;
use crate::shared::filter::needle::{Needle, Word};

/// The most needles of one expression. Each costs a compilation, and few records pass three.
const NEEDLES_MAX: usize = 3;
/// The time of a line in lower case, with a zero for each digit.
const TIME_SHAPE: &str = "0000-00-00t00:00:00.000z";
/// The name under which a line shows a record's key.
const KEY_NAME: &str = "key";
/// The last character that a line escapes.
const ESCAPED_MAX: char = '\u{2069}';

/// Words of which a record must contain one.
type Choice = Vec<Word>;

/// Returns needles that are all in a record that matches `expression`, the rarest probably first.
pub(super) fn needles(expression: &Hir) -> Vec<Needle> {
    let mut choices = choices(expression, &escapes());
    sort::by_key(&mut choices, |choice| Reverse(shortest(choice)));
    choices.iter().take(NEEDLES_MAX).filter_map(|choice| Needle::any_of(choice)).collect()
}

fn shortest(choice: &Choice) -> Option<usize> {
    choice.iter().map(|word| word.text.len()).min()
}

fn choices(expression: &Hir, escapes: &[String]) -> Vec<Choice> {
    match expression.kind() {
        HirKind::Capture(group) => choices(&group.sub, escapes),
        HirKind::Repetition(repeated) if repeated.min > 0 => choices(&repeated.sub, escapes),
        HirKind::Alternation(branches) => {
            let best = |branch| choices(branch, escapes).into_iter().max_by_key(shortest);
            let of_each: Option<Vec<Choice>> = branches.iter().map(best).collect();
            Vec::from_iter(of_each.map(|it| it.concat()))
        }
        HirKind::Concat(parts) => {
            let mut found = choices_of_text(parts, escapes);
            let others = parts.iter().filter(|part| text_of(part).is_none());
            found.extend(others.flat_map(|part| choices(part, escapes)));
            found
        }
        _ => choices_of_text(std::slice::from_ref(expression), escapes),
    }
}

/// Returns a choice for each word in the fixed text of the consecutive `parts`.
fn choices_of_text(parts: &[Hir], escapes: &[String]) -> Vec<Choice> {
    let mut characters = Vec::new();
    for part in parts {
        // Any other part ends a word, as a space does.
        let text = text_of(part).unwrap_or_else(|| " ".to_owned());
        let ignores_case = matches!(part.kind(), HirKind::Class(_));
        characters.extend(text.chars().map(|character| (character, ignores_case)));
    }

    let words = characters.split(|(character, _)| !is_in_word(*character)).map(|word| Word {
        text: word.iter().map(|(character, _)| character).collect(),
        ignores_case: word.iter().any(|(_, ignores_case)| *ignores_case),
    });
    words.filter_map(|word| stored_forms(&word, escapes)).collect()
}

/// Returns the text that `part` matches, if only its case can vary.
fn text_of(part: &Hir) -> Option<String> {
    match part.kind() {
        HirKind::Literal(literal) => Some(String::from_utf8_lossy(&literal.0).into_owned()),
        HirKind::Class(Class::Unicode(class)) => {
            let first = class.ranges().first()?.start();
            let mut cases = ClassUnicode::new([ClassUnicodeRange::new(first, first)]);
            cases.try_case_fold_simple().ok()?;

            let mut others = class.clone();
            others.difference(&cases);
            others.ranges().is_empty().then(|| first.to_string())
        }
        _ => None,
    }
}

/// A line has spaces between the parts of a record, and commas between the elements of an array.
fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || (needle::is_plain(character) && !" ,".contains(character))
}

/// Returns words of which a record has one if a spelling has `word`, or `None` if it needs none.
fn stored_forms(word: &Word, escapes: &[String]) -> Option<Choice> {
    // Times and escapes are ASCII, and so are the names that spellings add.
    let lower = word.text.to_ascii_lowercase();
    let spelled = if word.ignores_case { &lower } else { &word.text };
    let is_in_time = TIME_SHAPE.contains(&lower.replace(|it: char| it.is_ascii_digit(), "0"));
    let is_in_escape = escapes.iter().any(|escape| escape.contains(spelled));
    // JSON stores `0.0000012` as `1.2e-6`.
    let is_number = lower.chars().all(|it| it.is_ascii_digit() || ".-".contains(it));
    let may_have_exponent = is_number && lower.contains("0000");
    if is_in_time || is_in_escape || may_have_exponent || KEY_NAME.contains(spelled) {
        return None;
    }

    // `timeout` is in `\timeout`, and `:7` is in the spelling of `{"port": 7}`.
    let added = escapes.iter().map(|escape| overlap(escape, spelled)).max().unwrap_or(0);
    let added = added.max(overlap(":", spelled));
    let mut choice = vec![Word { text: word.text[added..].to_owned(), ..*word }];

    let names = stored_names(spelled).into_iter().filter(|name| !name.contains(&choice[0].text));
    choice.extend(Vec::from_iter(names.map(|text| Word { text, ignores_case: false })));
    Some(choice)
}

/// Returns the length of the longest end of the ASCII `text` with which `word` starts.
fn overlap(text: &str, word: &str) -> usize {
    (1..=text.len()).rfind(|length| word.starts_with(&text[text.len() - length..])).unwrap_or(0)
}

/// Returns the stored names of the attributes that are also spelled with `word` in their name.
fn stored_names(word: &str) -> Vec<String> {
    let has_word = |name: &str| name.contains(word) || name.to_ascii_lowercase().contains(word);
    let renamed = alias::KNOWN.iter().filter(|known| known.given_names().any(has_word));
    let names = renamed.flat_map(alias::Known::names);

    // A document has the parts of an exception in an object.
    let exceptions = Schema::exception_names().filter(|[spelled, _]| has_word(spelled));
    let objects = exceptions.flatten().filter_map(|name| name.split('.').next());
    names.chain(objects).map(str::to_owned).collect()
}

/// Returns the escapes that spellings have in place of control characters and invalid UTF-8.
fn escapes() -> Vec<String> {
    let mut escapes = Vec::from_iter((0x80..=u8::MAX).map(|byte| line::plain(&[byte])));
    for control in ('\0'..=ESCAPED_MAX).filter(|it| line::controls_terminal(*it)) {
        escapes.push(line::plain(control.to_string().as_bytes()));

        if let Ok(byte @ ..0x80) = u8::try_from(control) {
            let mut quoted = Vec::new();
            json::write_string(&mut quoted, &[byte]);
            escapes.push(String::from_utf8_lossy(&quoted).replace('"', ""));
        }
    }
    escapes
}
