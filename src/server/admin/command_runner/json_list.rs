//! A JSON object that begins with a long list. Each item becomes text at once, because a tree of JSON values would take
//! ten times the memory of that text.

use crate::wire::printable;
use serde::Serialize;
use serde_json::Value;

pub(in crate::server) struct JsonList(String);

impl JsonList {
    /// `name` is the list's field.
    pub(super) fn new(name: &str) -> Self {
        JsonList(format!("{{{}:[", printable::json(&name)))
    }

    pub(super) fn push(&mut self, item: &impl Serialize) {
        if !self.0.ends_with('[') {
            self.0.push(',');
        }
        self.0 += &printable::json(item);
    }

    /// The text of the object, on one line. `others` has its further fields, of which there must be at least one.
    pub(in crate::server) fn finish(self, others: &Value) -> String {
        let others = printable::json(others);
        self.0 + "]," + others.strip_prefix('{').expect("the other fields are an object")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_text_is_that_of_the_whole_object() {
        for items in [vec![], vec![json!("[")], vec![json!([]), json!({"a": "\u{9b}"})]] {
            let mut list = JsonList::new("items");
            items.iter().for_each(|item| list.push(item));
            assert_eq!(list.finish(&json!({"error": null})), printable::json(&json!({"items": items, "error": null})));
        }
    }
}
