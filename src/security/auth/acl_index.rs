//! An index over a long ACL, so that a permission check costs a few lookups per identity and does not depend on the
//! length of the list. It gives the same answers as `Policy::permits`, which searches the list.

use super::ip::Networks;
use super::{Policy, Provider, is_reader, world_permissions};
use crate::wire::proto::acl::{Acl, Id, READ};
use hashbrown::{DefaultHashBuilder, HashTable};
use std::hash::BuildHasher;
use std::sync::Arc;

/// A list with fewer entries and fewer bytes of ids than this is searched: that is as fast as the lookups.
const INDEXED_MIN: (usize, usize) = (8, 1024);

/// An ACL, with an index if it is long. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct IndexedAcl {
    list: Arc<[Acl]>,
    index: Option<Arc<Index>>,
}

#[derive(Debug, Default)]
struct Index {
    /// For each distinct id: the position of an entry that names it, and the union of its permissions.
    ids: HashTable<(u32, i32)>,
    seed: DefaultHashBuilder,
    networks: Networks,
    anyone: i32,
    /// The union over all entries of a scheme: the scheme's super user matches each of them.
    any_sasl: i32,
    any_x509: i32,
}

impl IndexedAcl {
    pub(crate) fn new(list: Arc<[Acl]>) -> Self {
        let index = Self::is_long(&list).then(|| Arc::new(Index::of(&list)));
        IndexedAcl { list, index }
    }

    /// Whether this list gets an index.
    pub(crate) fn is_long(list: &[Acl]) -> bool {
        let (entries, bytes) = INDEXED_MIN;
        list.len() >= entries || list.iter().map(|acl| acl.id.id.len()).sum::<usize>() >= bytes
    }

    pub(crate) fn list(&self) -> &Arc<[Acl]> {
        &self.list
    }

    /// As [`Policy::permits`].
    pub(crate) fn permits(&self, policy: &Policy, wanted: i32, ids: &[Id]) -> bool {
        let Some(index) = &self.index else { return policy.permits(Some(&self.list), wanted, ids) };
        index.anyone & wanted != 0
            || policy.is_unbound(ids)
            || ids.iter().any(|id| index.permissions(&self.list, policy, id) & wanted != 0)
            || wanted & READ != 0 && is_reader(ids)
    }
}

impl Index {
    fn of(list: &[Acl]) -> Self {
        let mut index = Index { anyone: world_permissions(list), ..Index::default() };
        for (position, acl) in (0u32..).zip(list) {
            match acl.id.scheme.as_str() {
                "ip" => {
                    index.networks.insert(&acl.id.id, acl.perms);
                    continue;
                }
                "sasl" => index.any_sasl |= acl.perms,
                "x509" => index.any_x509 |= acl.perms,
                _ => {}
            }
            let id_at = |(at, _): &(u32, i32)| &list[*at as usize].id;
            let hash = |id: &Id| index.seed.hash_one(id.id.as_str());
            let entry = index.ids.entry(hash(&acl.id), |known| *id_at(known) == acl.id, |known| hash(id_at(known)));
            entry.or_insert((position, 0)).get_mut().1 |= acl.perms;
        }
        index
    }

    /// Everything that the list grants to one identity.
    fn permissions(&self, list: &[Acl], policy: &Policy, id: &Id) -> i32 {
        let named = |name: &str| {
            let is_it = |other: &Id| other.scheme == id.scheme && other.id == name;
            let found = self.ids.find(self.seed.hash_one(name), |(at, _)| is_it(&list[*at as usize].id));
            found.map_or(0, |(_, permissions)| *permissions)
        };
        match policy.provider(&id.scheme) {
            Some(Provider::Ip) => self.networks.permissions(&id.id),
            Some(Provider::Sasl) if id.id == "super" => self.any_sasl,
            Some(Provider::Sasl) => named(&id.id) | policy.let_any_sasl_user.as_deref().map_or(0, named),
            Some(Provider::X509) if policy.x509_super_user.as_deref() == Some(&id.id) => self.any_x509,
            Some(Provider::Digest | Provider::X509 | Provider::Key) => named(&id.id),
            Some(Provider::Ensemble) | None => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::sample::select;
    use proptest::test_runner::RngSeed;

    fn id() -> impl Strategy<Value = Id> {
        let addresses = ["10.0.0.1", "10.0.1.1", "10.0.0.0/24", "10.0.0.9/8", "0.0.0.0/0", "::1", "::/120", "x"];
        let named =
            (select(vec!["digest", "sasl", "x509", "world"]), select(vec!["a", "b", "super", "root", "anyone"]));
        prop_oneof![
            10 => select(addresses.to_vec()).prop_map(|address| Id::new("ip", address)),
            20 => named.prop_map(|(scheme, name)| Id::new(scheme, name)),
            1 => Just(Id::new("super", "")),
            1 => Just(Id::new("reader", "")),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 1000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn the_index_agrees_with_a_search_of_the_list(
            entries in proptest::collection::vec((0..6, id()), 8..20),
            ids in proptest::collection::vec(id(), 0..4),
            (digest_enabled, sasl, x509, has_special_users) in any::<(bool, bool, bool, bool)>(),
        ) {
            let special = |name: &str| has_special_users.then(|| name.to_owned());
            let (let_any_sasl_user, x509_super_user) = (special("b"), special("root"));
            let policy = Policy { digest_enabled, sasl, x509, let_any_sasl_user, x509_super_user, ..Policy::default() };
            let acl = IndexedAcl::new(entries.into_iter().map(|(bit, id)| Acl { perms: 1 << bit, id }).collect());
            prop_assert!(acl.index.is_some());
            for wanted in [1, 2, 4, 8, 16, 17] {
                prop_assert_eq!(acl.permits(&policy, wanted, &ids), policy.permits(Some(acl.list()), wanted, &ids));
            }
        }
    }

    /// Parsing an address takes time in proportion to its leading zeros.
    #[test]
    fn a_single_long_entry_is_indexed() {
        let acl = IndexedAcl::new([Acl::new(1, "ip", &format!("{}10.0.0.1", "0".repeat(2000)))].into());
        assert!(acl.index.is_some() && acl.permits(&Policy::default(), 1, &[Id::new("ip", "10.0.0.1")]));
    }
}
