//! The scheme `key` (`KeyAuthenticationProvider`): a client authenticates with a multiple of the number in the znode
//! `/key`. Apache ZooKeeper ships it as an example, and it is easy to guess.

use super::{AuthOutcome, Refusal, fits};
use crate::wire::proto::acl::Id;

pub(crate) const SCHEME: &str = "key";
/// The node that holds the key.
pub(crate) const NODE: &str = "/key";

/// Checks an auth packet against the data of [`NODE`]. Without a key every client passes, so that one can write it. All
/// clients get the same, empty id. `None` means that the number is wrong.
pub(crate) fn authenticate(key: Option<&[u8]>, data: Option<&[u8]>, ids: &[Id]) -> Option<AuthOutcome> {
    let Some(data) = data else { return Some(AuthOutcome::Refused(Refusal::NoData)) };
    let number = |text| str::from_utf8(text).ok()?.parse::<i32>().ok();
    if let Some(key) = key {
        let (key, given) = (number(key)?, number(data)?);
        if key != 0 && given.wrapping_rem(key) != 0 {
            return None;
        }
    }
    let added = vec![Id::new(SCHEME, "")];
    Some(if fits(ids, &added) {
        AuthOutcome::Accepted(added)
    } else {
        AuthOutcome::Refused(Refusal::TooManyIdentities)
    })
}
