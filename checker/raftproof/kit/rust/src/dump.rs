//! The output of `Debug` as JSON: Rust has no reflection, but this text names every field.
//!
//! Nothing of the text is lost, except the fields that are ignored, and the order within maps and sets. The audit of
//! the hashes tests whether that is enough.

use std::hash::{DefaultHasher, Hash, Hasher};

use serde_json::{Map, Value};

/// Return the text of `{:?}` as a tree, without some fields.
pub(crate) fn parsed(text: &str, ignored_fields: &[&str]) -> Value {
    let mut parser = Parser { rest: text, ignored_fields };
    let mut items = parser.items();
    // A hand-written `Debug` may close more brackets than it opens.
    while !parser.rest.is_empty() {
        items.push(parser.items().into());
    }
    items.into()
}

/// What `Debug` prints in place of data that it does not show.
const HIDDEN: [&str; 4] = ["..", "Weak", "<locked>", "<borrowed>"];

/// Return the name of the innermost field whose `Debug` output hides data, if there is one.
fn hiding_field<'a>(dump: &'a Value, field: &'a str) -> Option<&'a str> {
    match dump {
        Value::String(text) => HIDDEN.iter().any(|mark| text.rsplit(": ").next() == Some(mark)).then_some(field),
        Value::Array(items) => items.iter().find_map(|item| hiding_field(item, field)),
        Value::Object(fields) => {
            fields.iter().find_map(|(name, value)| hiding_field(value, if name.ends_with("..") { field } else { name }))
        }
        _ => None,
    }
}

/// The beginning of the text of the panic for a state that cannot be hashed.
pub(crate) const UNREADABLE: &str = "cannot read all of";

/// Panic if `Debug` has visibly hidden something, such as a struct that ends with `..`. `name` stands for the whole.
pub(crate) fn require_complete(dump: &Value, name: &str) {
    if let Some(field) = hiding_field(dump, name) {
        panic!(
            "{UNREADABLE} {field}, because its Debug hides data: if no step depends on it, add the field to ignored_fields"
        );
    }
}

/// Return 128 bits, as text. Panics like `require_complete`.
pub(crate) fn hash_of(dump: &Value) -> String {
    require_complete(dump, "the server");
    let text = dump.to_string();
    let half = |seed: u8| {
        let mut hasher = DefaultHasher::new();
        (seed, &text).hash(&mut hasher);
        hasher.finish()
    };
    format!("{:016x}{:016x}", half(0), half(1))
}

struct Parser<'a> {
    rest: &'a str,
    ignored_fields: &'a [&'a str],
}

impl Parser<'_> {
    /// Read items with commas between them, and the bracket after them.
    fn items(&mut self) -> Vec<Value> {
        let mut items = Vec::new();
        // The texts and the brackets of the present item.
        let mut parts = Vec::new();
        loop {
            let (text, delimiter) = self.next_text();
            if !text.is_empty() {
                parts.push(Value::from(text.as_str()));
            }
            match delimiter {
                Some('{') => parts.push(self.braces(&text)),
                Some('(' | '[') => parts.push(self.items().into()),
                _ if parts.is_empty() => {}
                _ => items.push(std::mem::take(&mut parts).into()),
            }
            if matches!(delimiter, None | Some(')' | ']' | '}')) {
                return items;
            }
        }
    }

    /// Read up to the next bracket or comma that is not in quotes.
    fn next_text(&mut self) -> (String, Option<char>) {
        let (mut is_quoted, mut is_escaped) = (false, false);
        for (at, character) in self.rest.char_indices() {
            if !is_quoted && "{}()[],".contains(character) {
                let text = self.rest[..at].trim().into();
                self.rest = &self.rest[at + 1..];
                return (text, Some(character));
            }
            is_quoted ^= character == '"' && !is_escaped;
            is_escaped = character == '\\' && !is_escaped;
        }
        (std::mem::take(&mut self.rest).trim().into(), None)
    }

    /// Read the fields of a struct if a type's name is before the brace, or else a map or a set.
    fn braces(&mut self, before: &str) -> Value {
        let mut items = self.items();
        let owner = before.rsplit(' ').next().unwrap_or_default();
        if before.is_empty() || before.ends_with(':') {
            items.sort_by_cached_key(Value::to_string);
            return items.into();
        }
        let mut fields = Map::new();
        for (position, item) in items.into_iter().enumerate() {
            let field = item[0].as_str().and_then(|text| text.split(':').next()).unwrap_or_default();
            let name = format!("{owner}.{field}");
            if !self.ignored_fields.contains(&name.as_str()) {
                fields.insert(if fields.contains_key(&name) { format!("{name} {position}") } else { name }, item);
            }
        }
        fields.into()
    }
}
