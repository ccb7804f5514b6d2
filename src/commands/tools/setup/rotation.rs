//! The three steps in which the session secret changes. No I/O.
//!
//! The file names the last step in a comment, so that one write changes both. After step 3 it keeps the old secret in a
//! comment, so that step 2 can be repeated. A bundle gets neither comment.

const STEP: &str = "# rotation step ";
const OLD: &str = "# old secret ";

/// The step that has written this text.
pub(super) fn step(text: &str) -> Option<u8> {
    text.lines().find_map(|line| line.strip_prefix(STEP)?.parse().ok())
}

pub(super) fn for_bundles(text: &str) -> String {
    text.split_inclusive('\n').filter(|line| !line.starts_with(STEP) && !line.starts_with(OLD)).collect()
}

/// The text after the step `wanted`. Step 1 after step 2 keeps the text, so that a script can begin again.
pub(super) fn advance(text: &str, wanted: u8, new_secret: &str) -> Result<String, String> {
    let words = text.lines().filter_map(|line| line.split_whitespace().next());
    let secrets = Vec::from_iter(words.filter(|word| !word.starts_with('#')));
    let old = text.lines().find_map(|line| line.strip_prefix(OLD));

    let lines = match (step(text), wanted, &secrets[..], old) {
        (Some(1), 1, [_, _], _) | (Some(2), 1 | 2, [_, _], _) | (Some(3), 3, [_], _) => return Ok(text.into()),
        (None | Some(3), 1, [old], _) => format!("{old}\n{new_secret}"),
        (Some(1), 2, [old, new], _) => format!("{new}\n{old}"),
        (Some(3), 2, [new], Some(old)) => format!("{new}\n{old}"),
        (Some(2), 3, [new, old], _) => format!("{new}\n{OLD}{old}"),
        (None, 2 | 3, [_], _) => return Err("no rotation has begun. Run oxkeeper setup rotate 1".into()),
        (Some(1), 3, [_, _], _) => return Err("step 2 is next. Run oxkeeper setup rotate 2".into()),
        _ => return Err("it was edited. Finish that change by hand, until it has one secret and no comment".into()),
    };
    Ok(format!("{STEP}{wanted}\n{lines}\n"))
}

pub(super) fn next_step(step: u8) -> &'static str {
    match step {
        1 => "the members will accept the new secret. Update them, and run oxkeeper setup rotate 2",
        2 => {
            "the members will use the new secret. Update them, restart them in turn, wait for maxSessionTimeout, and run \
             oxkeeper setup rotate 3"
        }
        _ => "the members will refuse the old secret. Update them, which ends the rotation",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_step_can_be_repeated_and_none_can_be_skipped() {
        let mut text = "old\n".to_owned();
        for (wanted, expected) in [
            (2, None),
            (1, Some("old\nnew\n")),
            (1, Some("old\nnew\n")),
            (3, None),
            (2, Some("new\nold\n")),
            (1, Some("new\nold\n")),
            (2, Some("new\nold\n")),
            (3, Some("new\n")),
            (3, Some("new\n")),
            (2, Some("new\nold\n")),
            (3, Some("new\n")),
        ] {
            let after = advance(&text, wanted, "new").ok();
            assert_eq!(after.as_deref().map(for_bundles).as_deref(), expected, "step {wanted} after {text}");
            text = after.unwrap_or(text);
        }

        assert_eq!(for_bundles(&advance(&text, 1, "third").unwrap()), "new\nthird\n");
        assert!(advance("one\ntwo\n", 1, "new").unwrap_err().contains("edited"));
    }
}
