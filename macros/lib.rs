//! The procedural macros behind `logdrive::log!` and the builder.
//!
//! They only rearrange tokens. Declarative macros in `logdrive` generate the code.

mod format;

use proc_macro::{Delimiter, Group, Ident, Literal, Punct, Spacing, Span, TokenStream, TokenTree};

/// Rewrites the arguments of a log macro so that each format argument parses as an expression, and
/// passes them to the macro that is named in the leading brackets.
///
/// Argument names become raw identifiers, since they may be keywords, and `;` becomes `,`. For
/// example, `[next!] a = 1; "{type}", type = 2` becomes `next!(a = 1, "{type}", r#type = 2)`.
#[proc_macro]
pub fn normalize(input: TokenStream) -> TokenStream {
    let mut tokens: Vec<_> = input.into_iter().collect();
    for at in 1..tokens.len() {
        let is_named = is_punct(tokens.get(at - 1), ',') && is_assignment(&tokens[at + 1..]);
        tokens[at] = match &tokens[at] {
            TokenTree::Punct(sign) if *sign == ';' => Punct::new(',', Spacing::Alone).into(),
            TokenTree::Ident(name) if is_named && format::is_name(&name.to_string()) => {
                Ident::new_raw(&name.to_string(), name.span()).into()
            }
            _ => continue,
        };
    }

    let mut tokens = tokens.into_iter();
    let next = tokens.next().map(ungroup).unwrap_or_default();
    next.into_iter().chain([group(Delimiter::Parenthesis, tokens)]).collect()
}

/// Converts an attribute name, as written in a log macro, to a string literal. For example,
/// `http.r#type` becomes `"http.type"`. A string literal is returned unchanged.
#[proc_macro]
pub fn attribute_name(input: TokenStream) -> TokenStream {
    let joined = || input.to_string().replace("r#", "").replace(char::is_whitespace, "");
    literal(&input).unwrap_or_else(|| Literal::string(&joined()).into()).into()
}

/// Matches the placeholders of a format string with its arguments, and passes the result to the
/// macro that is named in the leading brackets.
///
/// For example, `[next!] [context] "{id} {}" ms` becomes `next!(context ("{id} {}") [(a0 ms) (a1
/// id)] [("id" displayed a1) ("" displayed a0)])`. `context` is passed through unchanged. The first
/// list binds each argument to a variable. The second has an entry per placeholder: the argument's
/// name, the function that converts it, and its variable.
///
/// If the batcher cannot format the message, it is formatted with [`format_args!`] during the log
/// call. The second list then has only the named arguments, and a third list has the arguments for
/// `format_args!`, such as `[(a0) (a1 name)]`.
///
/// If that depends on the arguments' types, as with `{:>5}`, a fourth list has an entry for each
/// placeholder, whose function tells whether the batcher can format its argument.
#[proc_macro]
pub fn arrange(input: TokenStream) -> TokenStream {
    let mut parts = input.into_iter().map(ungroup);
    let [next, mut output, format] = std::array::from_fn(|_| parts.next().unwrap_or_default());
    let mut arguments: Vec<_> = parts.map(Argument::parse).collect();
    let given = arguments.len();

    let literal = literal(&format);
    let text = literal.as_ref().and_then(|literal| format::unescape(&literal.to_string()));
    let placeholders = text.as_deref().and_then(format::placeholders);
    let span = literal.map_or_else(Span::call_site, |literal| literal.span());

    // The variables that the format string captures become further arguments.
    for id in placeholders.iter().flatten().map(|placeholder| placeholder.id) {
        if format::is_name(id) && arguments.iter().all(|known| known.name != id) {
            let value = TokenTree::from(Ident::new_raw(id, span)).into();
            arguments.push(Argument { name: id.to_owned(), label: None, value });
        }
    }

    let names: Vec<_> = arguments.iter().map(|argument| argument.name.as_str()).collect();
    // Located at the argument, so that type errors point there.
    let variable = |at: usize| {
        let value = arguments[at].value.clone().into_iter().next().map_or(span, |it| it.span());
        TokenTree::from(Ident::new(&format!("__a{at}"), Span::mixed_site().located_at(value)))
    };
    let value = |at: usize, function: &str| {
        let function = Ident::new(function, variable(at).span());
        [Literal::string(names[at]).into(), function.into(), variable(at)]
    };

    let binding = |at: usize| [variable(at)].into_iter().chain(arguments[at].value.clone());
    output.extend([group(Delimiter::Parenthesis, format), list((0..names.len()).map(binding))]);

    let order = placeholders.as_ref().and_then(|it| format::deferred_order(it, &names));
    let placeholders = placeholders.unwrap_or_default();
    if let Some(order) = order.as_ref().filter(|_| placeholders.iter().all(|it| it.is_plain())) {
        output.extend([list(order.iter().map(|at| value(*at, "displayed")))]);
    } else {
        let named = (0..names.len()).filter(|at| !names[*at].is_empty()).map(|at| {
            let displays = placeholders.iter().any(|it| it.id == names[at] && it.displays());
            value(at, if displays { "displayed" } else { "scalar_or_null" })
        });

        let passed = |at: usize| [variable(at)].into_iter().chain(arguments[at].label.clone());
        output.extend([list(named), list((0..given).map(passed))]);

        if let Some(order) = order {
            let checks = order.into_iter().zip(&placeholders).map(|(at, placeholder)| {
                value(at, if placeholder.displays() { "is_scalar" } else { "is_unsigned" })
            });
            output.extend([list(checks)]);
        }
    }

    next.into_iter().chain([group(Delimiter::Parenthesis, output)]).collect()
}

/// Names a function after a configuration option, for the builder's setters. For example,
/// `"ring.dir" fn NAME() {}` becomes `fn ring_dir() {}`.
#[proc_macro]
pub fn named_after(input: TokenStream) -> TokenStream {
    let mut tokens = input.into_iter();
    let option = tokens.next().map(ungroup).unwrap_or_default().to_string();
    let name = option.trim_matches('"').replace('.', "_");

    let rename = |token| match token {
        TokenTree::Ident(old) if old.to_string() == "NAME" => Ident::new(&name, old.span()).into(),
        other => other,
    };
    tokens.map(rename).collect()
}

/// Returns the tokens inside a group, or the token itself if it is not a group. This also unwraps
/// the invisible group in which `macro_rules!` passes a fragment such as `$value:expr`.
fn ungroup(part: TokenTree) -> TokenStream {
    match part {
        TokenTree::Group(group) => group.stream(),
        other => other.into(),
    }
}

fn group(delimiter: Delimiter, tokens: impl IntoIterator<Item = TokenTree>) -> TokenTree {
    Group::new(delimiter, tokens.into_iter().collect()).into()
}

/// Wraps each item in parentheses and the whole sequence in brackets, as in `[(a) (b)]`.
fn list(items: impl Iterator<Item = impl IntoIterator<Item = TokenTree>>) -> TokenTree {
    group(Delimiter::Bracket, items.map(|item| group(Delimiter::Parenthesis, item)))
}

/// Returns the string literal that `format` consists of, or `None` if it is anything else.
fn literal(format: &TokenStream) -> Option<TokenTree> {
    let mut tokens = format.clone().into_iter();
    match (tokens.next()?, tokens.next()) {
        (TokenTree::Group(group), None) if group.delimiter() == Delimiter::None => {
            literal(&group.stream())
        }
        (TokenTree::Literal(text), None) if text.to_string().starts_with(['"', 'r']) => {
            Some(text.into())
        }
        _other => None,
    }
}

fn is_punct(token: Option<&TokenTree>, expected: char) -> bool {
    matches!(token, Some(TokenTree::Punct(sign)) if *sign == expected)
}

/// Returns whether the tokens start with `=` but not `==`.
fn is_assignment(tokens: &[TokenTree]) -> bool {
    is_punct(tokens.first(), '=') && !is_punct(tokens.get(1), '=')
}

/// A format argument.
struct Argument {
    /// The argument's name without any `r#` prefix, or empty for a positional argument.
    name: String,
    /// The identifier before the `=`, as the caller wrote it. It is `None` for a positional
    /// argument, and for a variable that the format string captures.
    label: Option<TokenTree>,
    value: TokenStream,
}

impl Argument {
    fn parse(value: TokenStream) -> Self {
        match &value.clone().into_iter().collect::<Vec<_>>()[..] {
            [label @ TokenTree::Ident(_), rest @ ..] if is_assignment(rest) => Self {
                name: label.to_string().trim_start_matches("r#").to_owned(),
                label: Some(label.clone()),
                value: rest[1..].iter().cloned().collect(),
            },
            _ => Self { name: String::new(), label: None, value },
        }
    }
}
