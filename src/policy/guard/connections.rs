//! Counts the connections of one port, and decides whether a client may have one more.

use hashbrown::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

/// What a client has proven. A digest user is not part of it, because any client can claim one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Login {
    /// The subject of its certificate.
    pub certificate: Option<Box<str>>,
    pub sasl_user: Option<Box<str>>,
}

/// The connections of one source share a limit.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Source {
    pub address: IpAddr,
    pub login: Option<Arc<Login>>,
}

impl Source {
    /// Every connection begins without a login.
    pub(crate) fn new(address: IpAddr) -> Source {
        Source { address, login: None }
    }

    pub(crate) fn with_certificate(&self, subject: &str) -> Source {
        self.with(Login { certificate: Some(subject.into()), ..self.login() })
    }

    pub(crate) fn with_sasl_user(&self, user: &str) -> Source {
        self.with(Login { sasl_user: Some(user.into()), ..self.login() })
    }

    fn login(&self) -> Login {
        self.login.as_deref().cloned().unwrap_or_default()
    }

    fn with(&self, login: Login) -> Source {
        Source { address: self.address, login: Some(Arc::new(login)) }
    }
}

/// A limit of 0 is none.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ConnectionLimits {
    pub per_source: usize,
    pub total: usize,
}

#[derive(Debug, Default)]
pub(crate) struct ConnectionCounts {
    by_source: HashMap<Source, usize>,
    total: usize,
}

impl ConnectionCounts {
    /// Counts a new connection. Returns false instead if a limit is reached.
    pub(crate) fn admit(&mut self, source: &Source, limits: ConnectionLimits) -> bool {
        let is_full = |count: usize, max: usize| max > 0 && count >= max;
        let count = self.by_source.get(source).copied().unwrap_or(0);
        if is_full(count, limits.per_source) || is_full(self.total, limits.total) {
            return false;
        }

        self.by_source.insert(source.clone(), count + 1);
        self.total += 1;
        true
    }

    /// Counts a connection for its new source. Returns false instead if that is at its limit.
    pub(crate) fn transfer(&mut self, from: &Source, to: &Source, limits: ConnectionLimits) -> bool {
        if from == to {
            return true;
        }
        if !self.admit(to, ConnectionLimits { total: 0, ..limits }) {
            return false;
        }

        self.release(from);
        true
    }

    pub(crate) fn release(&mut self, source: &Source) {
        let count = self.by_source.get_mut(source).expect("the connection was admitted");
        *count -= 1;
        if *count == 0 {
            self.by_source.remove(source);
        }
        self.total -= 1;
    }

    pub(crate) fn by_source(&self) -> impl Iterator<Item = (&Source, usize)> {
        self.by_source.iter().map(|(source, count)| (source, *count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE_EACH: ConnectionLimits = ConnectionLimits { per_source: 1, total: 0 };

    fn host(number: u8) -> Source {
        Source::new([10, 0, 0, number].into())
    }

    #[test]
    fn sources_that_differ_in_address_certificate_or_user_have_their_own_limits() {
        let certified = host(1).with_certificate("CN=a");
        let sources = [
            host(1),
            host(1).with_sasl_user("CN=a"),
            host(1).with_certificate("CN=b"),
            host(2).with_certificate("CN=a"),
            certified.with_sasl_user("a"),
            certified.with_sasl_user("b"),
            certified,
        ];

        let mut counts = ConnectionCounts::default();
        assert!(sources.iter().all(|source| counts.admit(source, ONE_EACH)));
        assert!(!sources.iter().any(|source| counts.admit(source, ONE_EACH)));
    }

    #[test]
    fn a_login_frees_the_place_at_its_address_unless_it_is_refused() {
        let (mut counts, user) = (ConnectionCounts::default(), host(1).with_sasl_user("a"));
        assert!(counts.admit(&host(1), ONE_EACH) && counts.transfer(&host(1), &user, ONE_EACH));

        assert!(counts.admit(&host(1), ONE_EACH));
        assert!(!counts.transfer(&host(1), &user, ONE_EACH) && !counts.admit(&host(1), ONE_EACH));

        counts.release(&host(1));
        counts.release(&user);
        assert_eq!((counts.by_source().count(), counts.total), (0, 0));
    }

    #[test]
    fn the_last_connection_within_the_limits_may_log_in_and_repeat_that() {
        let limits = ConnectionLimits { per_source: 1, total: 1 };
        let (mut counts, user) = (ConnectionCounts::default(), host(1).with_sasl_user("a"));

        assert!(counts.admit(&host(1), limits) && counts.transfer(&host(1), &user, limits));
        assert!(counts.transfer(&user, &user.with_sasl_user("a"), limits));
    }
}
