//! As much of DER as the messages of Kerberos need (RFC 4120, section 5): records whose fields have numbers.

use super::Key;
use x509_parser::asn1_rs::{Any, Class, FromDer};

/// `KerberosTime`.
const TIME: &str = "%Y%m%d%H%M%SZ";

pub fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let long = &length[length.iter().take_while(|byte| **byte == 0).count()..];
    let mut out = vec![tag];
    match content.len() {
        short @ 0..0x80 => out.push(short as u8),
        _ => {
            out.push(0x80 | long.len() as u8);
            out.extend_from_slice(long);
        }
    }
    out.extend_from_slice(content);
    out
}

/// A SEQUENCE of numbered fields; those that are empty are left out.
pub fn record(fields: &[(u8, &[u8])]) -> Vec<u8> {
    let fields = fields.iter().filter(|(_, text)| !text.is_empty());
    der(0x30, &fields.flat_map(|(number, text)| der(0xa0 + number, text)).collect::<Vec<_>>())
}

/// The same as a message of Kerberos, of this type.
pub fn message(kind: u8, fields: &[(u8, &[u8])]) -> Vec<u8> {
    der(0x60 + kind, &record(fields))
}

/// A SEQUENCE OF.
pub fn list(elements: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    der(0x30, &elements.into_iter().flatten().collect::<Vec<_>>())
}

/// One that is not negative.
pub fn integer(number: i64) -> Vec<u8> {
    let bytes = number.to_be_bytes();
    let skipped = bytes.windows(2).take_while(|two| two[0] == 0 && two[1] < 0x80).count();
    der(2, &bytes[skipped..])
}

pub fn octets(bytes: &[u8]) -> Vec<u8> {
    der(4, bytes)
}

/// Options or flags of which none is set.
pub fn no_flags() -> Vec<u8> {
    der(3, &[0; 5])
}

/// Of seconds since 1970.
pub fn time(seconds: i64) -> Vec<u8> {
    let at = jiff::Timestamp::from_second(seconds).unwrap_or_default();
    der(24, at.strftime(TIME).to_string().as_bytes())
}

/// The realm and the name, of this type, of `first/second@REALM`.
pub fn principal(kind: i64, principal: &str) -> (Vec<u8>, Vec<u8>) {
    let (name, realm) = principal.rsplit_once('@').unwrap_or((principal, ""));
    let word = |word: &str| der(27, word.as_bytes());
    (word(realm), record(&[(0, &integer(kind)), (1, &list(name.split('/').map(word)))]))
}

/// Fields of a SEQUENCE, by their numbers.
pub struct Fields<'a>(Vec<(u32, &'a [u8])>);

pub fn sequence(text: &[u8]) -> Option<Fields<'_>> {
    let (_, sequence) = Any::from_der(text).ok()?;
    let (mut rest, mut fields) = (sequence.data, Vec::new());
    while !rest.is_empty() {
        let (behind, field) = Any::from_der(rest).ok()?;
        fields.push((field.tag().0, field.data));
        rest = behind;
    }
    Some(Fields(fields))
}

pub fn application(text: &[u8], tag: u32) -> Option<Fields<'_>> {
    let (_, message) = Any::from_der(text).ok()?;
    if message.class() == Class::Application && message.tag().0 == tag { sequence(message.data) } else { None }
}

/// What a SEQUENCE OF holds.
pub fn elements(text: &[u8]) -> Option<Vec<&[u8]>> {
    let (mut rest, mut found) = (content(text)?, Vec::new());
    while !rest.is_empty() {
        let (behind, _) = Any::from_der(rest).ok()?;
        found.push(&rest[..rest.len() - behind.len()]);
        rest = behind;
    }
    Some(found)
}

/// What a string of any kind holds.
pub fn content(text: &[u8]) -> Option<&[u8]> {
    Some(Any::from_der(text).ok()?.1.data)
}

pub fn number(text: &[u8]) -> Option<i64> {
    let bytes = content(text).filter(|bytes| (1..=8).contains(&bytes.len()))?;
    let sign = if bytes[0] >= 0x80 { -1 } else { 0 };
    Some(bytes.iter().fold(sign, |number, byte| number << 8 | i64::from(*byte)))
}

impl<'a> Fields<'a> {
    pub fn get(&self, number: u32) -> Option<&'a [u8]> {
        self.0.iter().find(|(tag, _)| *tag == number).map(|(_, text)| *text)
    }

    pub fn within(&self, number: u32) -> Option<Fields<'a>> {
        sequence(self.get(number)?)
    }

    pub fn key(&self) -> Option<Key> {
        Some(Key { kind: number(self.get(0)?)?, bytes: content(self.get(1)?)?.to_vec() })
    }

    /// `first/second@REALM` of a realm and a name.
    pub fn name(&self, realm: u32, name: u32) -> Option<String> {
        let word = |word| std::str::from_utf8(content(word)?).ok();
        let words: Option<Vec<&str>> = elements(self.within(name)?.get(1)?)?.into_iter().map(word).collect();
        Some(format!("{}@{}", words?.join("/"), word(self.get(realm)?)?))
    }

    /// Seconds since 1970 of `YYYYMMDDhhmmssZ`.
    pub fn time(&self, number: u32) -> Option<i64> {
        let text = std::str::from_utf8(content(self.get(number)?)?).ok()?;
        let at = jiff::civil::DateTime::strptime(TIME, text).ok()?;
        Some(jiff::tz::Offset::UTC.to_timestamp(at).ok()?.as_second())
    }
}
