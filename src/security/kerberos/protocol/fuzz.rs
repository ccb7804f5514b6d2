//! The fuzzer's entry to the Kerberos messages. A fuzzer cannot forge a checksum, so this module encrypts its input as
//! a KDC and a client would. Nothing else may depend on it.

use super::der::{application, integer, message, no_flags, principal};
use super::{ALL_ENCTYPES, Fresh, Initiator, Key, Request, Side, Surroundings, Ticket, VERSION, accept, frame};
use picky_krb::constants::gss_api::AP_REQ_TOKEN_ID;
use picky_krb::constants::key_usages::{AP_REQ_AUTHENTICATOR, AS_REP_ENC, TGS_REP_ENC_SESSION_KEY, TICKET_REP};
use std::sync::{Arc, LazyLock};

/// Separates the parts of an input. Unlike a length field, it survives insertions.
const SEPARATOR: u8 = b'|';
const NOW_S: i64 = 1_798_027_200;
const FRESH: Fresh = Fresh { now_us: NOW_S * 1_000_000, number: 0, bytes: [2; 32] };
const CLIENT: &str = "bob@A.COM";
const SERVICE: &str = "zookeeper/h@A.COM";

/// One key of each encryption type.
static KEYS: LazyLock<Arc<[Key]>> = LazyLock::new(|| {
    let key = |kind| Key { kind, bytes: vec![1; if matches!(kind, 18 | 20) { 32 } else { 16 }] };
    ALL_ENCTYPES.iter().copied().map(key).collect()
});

static LOGIN: LazyLock<Request> = LazyLock::new(|| {
    Request::login_with(CLIENT, &KEYS, ALL_ENCTYPES, None, &FRESH).expect("every key has a supported type")
});

struct Environment;

impl Surroundings for Environment {
    fn keys(&self) -> Arc<[Key]> {
        KEYS.clone()
    }

    fn now_s(&self) -> i64 {
        NOW_S
    }

    fn is_new(&self, _: [u8; 32]) -> bool {
        true
    }

    fn permits(&self, _: i64) -> bool {
        true
    }
}

/// Reads the bytes as a client's token and as a KDC's reply. If they begin with the plain text of a ticket or of a
/// reply, also runs the exchange with the encrypted form. Returns whether that exchange succeeded.
pub(crate) fn messages(bytes: &[u8]) -> bool {
    let _ = (accept(bytes, &Environment), LOGIN.read(bytes));
    let mut parts = bytes.splitn(3, |byte| *byte == SEPARATOR);
    let [first, second, last] = std::array::from_fn(|_| parts.next().unwrap_or_default());
    let key = &KEYS[bytes.len() % KEYS.len()];
    as_acceptor(key, first, second, last).or_else(|| as_initiator(key, first, second, last)).is_some()
}

fn as_acceptor(key: &Key, ticket: &[u8], authenticator: &[u8], choice: &[u8]) -> Option<()> {
    let session = application(ticket, 3)?.within(1).and_then(|session| session.key());
    let authenticator = session.and_then(|session| session.encrypt(AP_REQ_AUTHENTICATOR, authenticator).ok());
    let ticket = message(1, &[(3, &key.encrypt(TICKET_REP, ticket).ok()?)]);
    let fields = [(0, &integer(VERSION)[..]), (2, &no_flags()), (3, &ticket), (4, &authenticator.unwrap_or_default())];
    let (mut context, _) = accept(&frame(AP_REQ_TOKEN_ID, &message(14, &fields)), &Environment).ok()?;
    assert!(context.client.contains('@'));
    // Completes mutual authentication, if the authenticator has asked for it.
    let _ = context.receive(&[]);
    let _ = context.receive(choice);
    context.receive(&context.key.wrap(Side::Initiator, 0, choice).ok()?).ok().map(drop)
}

fn as_initiator(key: &Key, granting: &[u8], service: &[u8], offer: &[u8]) -> Option<()> {
    application(granting, 25)?;
    let (realm, name) = principal(1, CLIENT);
    let reply =
        |kind, encrypted: Vec<u8>| message(kind, &[(3, &realm), (4, &name), (5, &message(1, &[])), (6, &encrypted)]);
    let granting: Ticket = LOGIN.read(&reply(11, key.encrypt(AS_REP_ENC, granting).ok()?)).ok()?;
    let request = Request::for_service(&granting, SERVICE, &FRESH).ok()?;
    let ticket = request.read(&reply(13, granting.session.encrypt(TGS_REP_ENC_SESSION_KEY, service).ok()?)).ok()?;
    let (initiator, _) = Initiator::begin(&ticket, &FRESH).ok()?;
    let _ = initiator.choose(offer);
    let own = Key { kind: ticket.session.kind, bytes: FRESH.bytes[..ticket.session.bytes.len()].into() };
    initiator.choose(&own.wrap(Side::Acceptor, 0, offer).ok()?).ok().map(drop)
}

#[cfg(test)]
mod tests {
    use super::super::der::{octets, record, time};
    use super::*;

    #[test]
    fn plain_text_reaches_the_end_of_both_exchanges_with_every_encryption_type() {
        let (now, (realm, name)) = (time(NOW_S), principal(1, CLIENT));
        for key in KEYS.iter() {
            let session = record(&[(0, &integer(key.kind)), (1, &octets(&key.bytes))]);
            let ticket = message(3, &[(0, &no_flags()), (1, &session), (2, &realm), (3, &name), (7, &now)]);
            let authenticator = message(2, &[(1, &realm), (2, &name), (4, &integer(0)), (5, &now)]);
            let [granting, service] = ["krbtgt/A.COM@A.COM", SERVICE].map(|service| {
                message(25, &[(0, &session), (2, &integer(0)), (7, &now), (9, &realm), (10, &principal(2, service).1)])
            });
            for parts in [[ticket, authenticator], [granting, service]] {
                let input = |last: &[u8]| [&parts[0], &parts[1], last].join(&SEPARATOR);
                assert!(messages(&input(&[1, 0, 0, 0])), "{}", key.kind);
                assert!(!messages(&input(&[2, 0, 0, 0])), "a security layer is refused");
            }
        }
    }
}
