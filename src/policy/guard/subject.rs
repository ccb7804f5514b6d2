//! The subject of a certificate, as an operator writes it after `x509:`. A client's own is in the form of RFC 2253.

const KEYWORDS: [&str; 9] = ["CN", "C", "L", "ST", "O", "OU", "STREET", "DC", "UID"];

/// Whether a client's subject can have this before an equals sign.
pub(super) fn is_attribute_type(text: &str) -> bool {
    KEYWORDS.contains(&text) || (text.contains('.') && text.split('.').all(|part| part.parse::<u64>().is_ok()))
}

/// The characters that count in a comparison. keytool and openssl print blanks around the separators, and a list in
/// zoo.cfg loses those after a comma.
pub(super) fn significant(subject: &str) -> impl Iterator<Item = char> {
    subject.split_inclusive([',', '=']).flat_map(|part| {
        let text = part.trim_end_matches([',', '=']);
        text.trim().chars().chain(part[text.len()..].chars())
    })
}

/// Whether a certificate can have this subject.
pub(super) fn is_possible(subject: &str) -> bool {
    let mut letters = subject.chars();
    let mut masked = String::new();
    while let Some(letter) = letters.next() {
        masked.push(if letter == '\\' && letters.next().is_some() { '_' } else { letter });
    }

    masked.split([',', '+']).all(|attribute| {
        attribute.split_once('=').is_some_and(|(kind, value)| {
            is_attribute_type(kind.trim())
                && value != "*"
                && !value.contains(['=', ';', '"', '<', '>'])
                && !value.contains(" #")
        })
    })
}
