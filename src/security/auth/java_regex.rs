//! Translates Java's regular expressions and replacement texts, as `security.auth_to_local` has them, for the `regex`
//! crate. That crate matches in linear time, so it refuses lookarounds and back references.

use regex::Regex;

/// Java's POSIX character classes. In the `regex` crate, these names are missing or also match non-ASCII characters.
const CLASSES: [&str; 13] = [
    "Lower", "Upper", "ASCII", "Alpha", "Digit", "Alnum", "Punct", "Graph", "Print", "Blank", "Cntrl", "XDigit",
    "Space",
];

/// Translates a pattern to the syntax of the `regex` crate.
pub(super) fn pattern(java: &str) -> String {
    let (mut translated, mut rest) = (String::new(), java);
    while let Some((before, after)) = rest.split_once('\\') {
        translated += before;
        let mut letters = after.chars();
        let Some(letter) = letters.next() else { return translated + "\\" };
        rest = letters.as_str();
        let class =
            rest.strip_prefix('{').and_then(|rest| rest.split_once('}')).filter(|(name, _)| CLASSES.contains(name));
        match (letter, class) {
            ('Q', _) => {
                let (literal, after) = rest.split_once("\\E").unwrap_or((rest, ""));
                translated += &regex::escape(literal);
                rest = after;
            }
            ('p' | 'P', Some((name, after))) => {
                translated += &format!("[[:{}{}:]]", if letter == 'P' { "^" } else { "" }, name.to_ascii_lowercase());
                rest = after;
            }
            ('d', _) => translated += "[0-9]",
            ('D', _) => translated += "[^0-9]",
            ('w', _) => translated += "[[:word:]]",
            ('W', _) => translated += "[[:^word:]]",
            ('h', _) => translated += "[ \\t]",
            ('Z', _) => translated += "\\z",
            _ if letter.is_ascii_alphanumeric() => translated.extend(['\\', letter]),
            _ => translated += &regex::escape(letter.encode_utf8(&mut [0; 4])),
        }
    }
    translated + rest
}

/// Translates a replacement (`Matcher.appendReplacement`). Returns `None` if it is incomplete or names a group that
/// `regex` lacks.
pub(super) fn replacement(java: &str, regex: &Regex) -> Option<String> {
    let (mut translated, mut letters) = (String::new(), java.chars().peekable());
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => translated += &letters.next()?.to_string().replace('$', "$$"),
            '$' if letters.next_if_eq(&'{').is_some() => {
                let name = String::from_iter(letters.by_ref().take_while(|letter| *letter != '}'));
                regex.capture_names().flatten().find(|known| *known == name)?;
                translated += &format!("${{{name}}}");
            }
            '$' => {
                // Further digits belong to the number as long as there is such a group.
                let exists = |group: &u32| (*group as usize) < regex.captures_len();
                let mut group = letters.next()?.to_digit(10).filter(exists)?;
                while let Some(longer) =
                    letters.peek().and_then(|next| Some(group * 10 + next.to_digit(10)?)).filter(exists)
                {
                    group = longer;
                    letters.next();
                }
                translated += &format!("${{{group}}}");
            }
            _ => translated.push(letter),
        }
    }
    Some(translated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacements_are_those_of_java() {
        for (from, to, text, expected) in [
            (r"@\QA.TEST\E", r"\.svc", "app@A.TEST app@AxTEST", Some("app.svc app@AxTEST")),
            (r"(\p{Alnum}+)\@[\w.]+", r"$12\$", "bob@A.COM", Some("bob2$")),
            (r"\<(?<user>\D+)\>", "${user}x", "<bob>", Some("bobx")),
            ("(a)", "$2", "a", None),
            ("a", "$", "a", None),
        ] {
            let regex = Regex::new(&pattern(from)).unwrap();
            let replaced = replacement(to, &regex).map(|to| regex.replace_all(text, to).into_owned());
            assert_eq!(replaced.as_deref(), expected, "{from} {to}");
        }
    }
}
