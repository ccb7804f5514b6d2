//! Formats JSON as Jackson's pretty printer does in the Java server: two spaces per level, spaces around the colon, no
//! line breaks between array elements, and Java's notation for doubles.

use super::java_text::double;
use super::json::Fields;
use crate::wire::printable;
use serde::{Serialize, Serializer as _};
use serde_json::Serializer;
use serde_json::ser::{CharEscape, CompactFormatter, Formatter};
use std::io::{self, Write};

/// The text of a document, without a newline at its end.
pub(crate) fn document(fields: &Fields) -> String {
    let mut document = Document::default();
    document.put_all(fields);
    document.finish()
}

/// A document that is written field by field. A list becomes text item by item, so it takes no other memory.
#[derive(Default)]
pub(super) struct Document {
    text: Vec<u8>,
}

type Writer<'a> = Serializer<&'a mut Vec<u8>, Jackson>;

impl Document {
    pub(super) fn put_all(&mut self, fields: &Fields) {
        for (name, value) in fields {
            self.put(name, |writer| value.serialize(writer));
        }
    }

    pub(super) fn put_list(&mut self, name: &str, items: impl IntoIterator<Item: Serialize>) {
        self.put(name, |writer| writer.collect_seq(items));
    }

    /// The keys must be distinct texts or numbers.
    pub(super) fn put_map<K: Serialize, V: Serialize>(
        &mut self,
        name: &str,
        entries: impl IntoIterator<Item = (K, V)>,
    ) {
        self.put(name, |writer| writer.collect_map(entries));
    }

    fn put(&mut self, name: &str, value: impl FnOnce(&mut Writer<'_>) -> serde_json::Result<()>) {
        let before = if self.text.is_empty() { b"{\n  " } else { b",\n  " };
        self.text.extend_from_slice(before);
        name.serialize(&mut self.writer()).expect("writing to a vector cannot fail");

        self.text.extend_from_slice(b" : ");
        value(&mut self.writer()).expect("the keys are texts or numbers");
    }

    fn writer(&mut self) -> Writer<'_> {
        Serializer::with_formatter(&mut self.text, Jackson { level: 1, has_fields: false })
    }

    pub(super) fn finish(mut self) -> String {
        let end: &[u8] = if self.text.is_empty() { b"{ }" } else { b"\n}" };
        self.text.extend_from_slice(end);
        String::from_utf8(self.text).expect("serde_json writes UTF-8")
    }
}

struct Jackson {
    /// The number of open objects.
    level: usize,
    /// Whether the innermost of them has a field yet.
    has_fields: bool,
}

impl Jackson {
    fn new_line<W: ?Sized + Write>(&self, out: &mut W) -> io::Result<()> {
        out.write_all(b"\n")?;
        (0..self.level).try_for_each(|_| out.write_all(b"  "))
    }
}

impl Formatter for Jackson {
    fn write_f64<W: ?Sized + Write>(&mut self, out: &mut W, value: f64) -> io::Result<()> {
        out.write_all(double(value).as_bytes())
    }

    /// Jackson escapes only C0 controls. Escaping more does not change the value.
    fn write_string_fragment<W: ?Sized + Write>(&mut self, out: &mut W, fragment: &str) -> io::Result<()> {
        out.write_all(printable::escape_json(fragment).as_bytes())
    }

    fn write_char_escape<W: ?Sized + Write>(&mut self, out: &mut W, escape: CharEscape) -> io::Result<()> {
        match escape {
            CharEscape::AsciiControl(byte) => write!(out, "\\u{byte:04X}"),
            other => CompactFormatter.write_char_escape(out, other),
        }
    }

    fn begin_array_value<W: ?Sized + Write>(&mut self, out: &mut W, is_first: bool) -> io::Result<()> {
        out.write_all(if is_first { b" " } else { b", " })
    }

    fn end_array<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        out.write_all(b" ]")
    }

    fn begin_object<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.level += 1;
        self.has_fields = false;
        out.write_all(b"{")
    }

    fn begin_object_key<W: ?Sized + Write>(&mut self, out: &mut W, is_first: bool) -> io::Result<()> {
        if !is_first {
            out.write_all(b",")?;
        }
        self.new_line(out)
    }

    fn begin_object_value<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        out.write_all(b" : ")
    }

    fn end_object_value<W: ?Sized + Write>(&mut self, _: &mut W) -> io::Result<()> {
        self.has_fields = true;
        Ok(())
    }

    fn end_object<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.level -= 1;
        if !self.has_fields {
            return out.write_all(b" }");
        }

        self.new_line(out)?;
        out.write_all(b"}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn fields(value: Value) -> Fields {
        match value {
            Value::Object(fields) => fields,
            _ => panic!("not an object"),
        }
    }

    /// As Jackson 2.18 printed them, except that DEL is escaped.
    #[test]
    fn forms() {
        let value = json!({
            "empty" : {}, "none" : [], "list" : [1, -1], "objects" : [{"a": 1}, {"b": [ {"c": null} ]}],
            "real" : 123456789.0, "small": 0.0, "text" : "a\"\\\n\t\u{1f}/é\u{7f}", "yes" : true,
        });
        let expected = "{\n  \"empty\" : { },\n  \"none\" : [ ],\n  \"list\" : [ 1, -1 ],\n  \"objects\" : [ {\n    \"a\" : 1\n  }, {\n    \
             \"b\" : [ {\n      \"c\" : null\n    } ]\n  } ],\n  \"real\" : 1.23456789E8,\n  \"small\" : 0.0,\n  \
             \"text\" : \"a\\\"\\\\\\n\\t\\u001F/é\\u007F\",\n  \"yes\" : true\n}";
        assert_eq!(document(&fields(value)), expected);
    }
}
