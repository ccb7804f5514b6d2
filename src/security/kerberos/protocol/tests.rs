//! Tests with synthetic client tokens and KDC replies. Real clients and KDCs are tested in
//! compat-tests/features/kerberos and compat-tests/ensemble/tickets.py.

use super::*;
use std::sync::Mutex;

const NOW: &str = "20261223120000Z";
const NOW_S: i64 = 1_798_027_200;
const SERVICE: [u8; 32] = [1; 32];
const SESSION: [u8; 32] = [2; 32];
const OWN: [u8; 32] = [3; 32];

struct Environment(i64, Mutex<Vec<[u8; 32]>>);

impl Environment {
    fn at(now_s: i64) -> Self {
        Environment(now_s, Mutex::default())
    }
}

impl Surroundings for Environment {
    fn keys(&self) -> Arc<[Key]> {
        [Key { kind: 18, bytes: vec![9; 32] }, Key { kind: 18, bytes: SERVICE.into() }].into()
    }

    fn now_s(&self) -> i64 {
        self.0
    }

    fn is_new(&self, proof: [u8; 32]) -> bool {
        let mut seen = self.1.lock().unwrap();
        let new = !seen.contains(&proof);
        seen.push(proof);
        new
    }
}

fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    der::der(::der::Decode::from_der(&[tag]).unwrap(), content)
}

fn field(number: u8, content: &[u8]) -> Vec<u8> {
    der(0xa0 + number, content)
}

fn encrypted(key: &[u8], usage: i32, text: &[u8]) -> Vec<u8> {
    let text = Cipher::of(18).unwrap().encrypt(key, usage, text).unwrap();
    der(0x30, &[field(0, &der(2, &[18])), field(2, &der(4, &text))].concat())
}

fn name(words: &[&str]) -> Vec<u8> {
    let words: Vec<u8> = words.iter().flat_map(|word| der(27, word.as_bytes())).collect();
    der(0x30, &[field(0, &der(2, &[1])), field(1, &der(0x30, &words))].concat())
}

/// The initial token for a ticket of `bob@A.COM`, with an authenticator that names the client `claims`.
fn token(claims: &str, mutual: bool) -> Vec<u8> {
    token_with(claims, mutual, 0)
}

/// Like [`token`], with these ticket flags.
fn token_with(claims: &str, mutual: bool, flags: u8) -> Vec<u8> {
    let key = |key: &[u8]| der(0x30, &[field(0, &der(2, &[18])), field(1, &der(4, key))].concat());
    let (realm, time) = (der(27, b"A.COM"), der(24, NOW.as_bytes()));
    let ticket = [
        field(0, &der(3, &[0, flags, 0, 0, 0])),
        field(1, &key(&SESSION)),
        field(2, &realm),
        field(3, &name(&["bob"])),
        field(5, &time),
        field(7, &der(24, b"20261224120000Z")),
    ];
    let ticket = encrypted(&SERVICE, TICKET_REP, &der(0x63, &der(0x30, &ticket.concat())));
    let ticket = [field(0, &der(2, &[5])), field(1, &realm), field(2, &name(&["zookeeper", "h"])), field(3, &ticket)];
    let ticket = der(0x61, &der(0x30, &ticket.concat()));
    let proof = [
        field(1, &realm),
        field(2, &name(&[claims])),
        field(4, &der(2, &[7])),
        field(5, &time),
        field(6, &key(&OWN)),
        field(7, &der(2, &[1, 0])),
    ];
    let proof = encrypted(&SESSION, AP_REQ_AUTHENTICATOR, &der(0x62, &der(0x30, &proof.concat())));
    let options = der(3, &[0, if mutual { 0x20 } else { 0 }, 0, 0, 0]);
    let request =
        [field(0, &der(2, &[5])), field(1, &der(2, &[14])), field(2, &options), field(3, &ticket), field(4, &proof)];
    let request = der(0x6e, &der(0x30, &request.concat()));
    der(0x60, &[MECHANISM, &AP_REQ_TOKEN_ID, &request].concat())
}

/// The client's reply to the server's offer of security layers.
fn choice(layer: u8, rotation: u16) -> Vec<u8> {
    choice_as("bob@A.COM", layer, rotation)
}

fn choice_as(authorization_id: &str, layer: u8, rotation: u16) -> Vec<u8> {
    let mut header = [5, 4, 0, 0xff, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0];
    let text = [&[layer, 0, 0, 0][..], authorization_id.as_bytes()].concat();
    let signature = Cipher::of(18).unwrap().sign(&OWN, INITIATOR_SEAL, &[&text[..], &header].concat()).unwrap();
    header[5] = signature.len() as u8;
    header[6..8].copy_from_slice(&rotation.to_be_bytes());
    let mut body = [text, signature].concat();
    body.rotate_right(rotation.into());
    [&header[..], &body].concat()
}

#[test]
fn a_client_is_authenticated_as_the_principal_of_its_ticket() {
    let (mut context, offer) = accept(&token("bob", false), &Environment::at(NOW_S)).unwrap();
    assert_eq!((&offer[..2], &offer[HEADER..HEADER + 4]), (&WRAP_TOKEN_ID[..], &NO_LAYER[..]));
    assert_eq!(context.clone().receive(&choice(1, 5)), Ok(None), "the body may be rotated");
    assert!(matches!(context.clone().receive(&choice(2, 0)), Err(Refusal::Kerberos(_))), "a security layer is refused");
    assert_eq!(context.clone().receive(&choice_as("root", 1, 0)), Err(Refusal::OTHER_IDENTITY));
    assert_eq!(context.receive(&choice_as("", 1, 0)), Ok(None));
    assert_eq!(context.client, "bob@A.COM");
    assert!(!format!("{context:?}").contains('3'), "no key");
}

#[test]
fn mutual_authentication_returns_an_ap_rep() {
    let (mut context, proof) = accept(&token("bob", true), &Environment::at(NOW_S)).unwrap();
    let reply = application(framed(AP_REP_TOKEN_ID, &proof).unwrap(), 15).unwrap();
    let text = content(reply.within(2).unwrap().get(2).unwrap()).unwrap();
    let text = Cipher::of(18).unwrap().decrypt(&SESSION, AP_REP_ENC, text).unwrap();
    let data = application(&text, 27).unwrap();
    assert_eq!(
        (data.time(0), data.get(1).and_then(number), data.get(3).and_then(number)),
        (Some(NOW_S), Some(7), Some(256))
    );
    assert_eq!(context.receive(&choice(1, 0)), Err(Refusal::Malformed), "nothing was offered yet");
    assert!(context.receive(b"").unwrap().is_some());
    assert_eq!(context.receive(&choice(1, 0)), Ok(None));
}

#[test]
fn invalid_authenticators_are_rejected_with_the_reason() {
    let refused = |claims, now_s| accept(&token(claims, false), &Environment::at(now_s)).unwrap_err().to_string();
    assert!(refused("root", NOW_S).contains("wrong"));
    assert!(refused("bob", NOW_S + 301).contains("clocks"));
    let postdated = accept(&token_with("bob", false, 1), &Environment::at(NOW_S));
    assert!(postdated.unwrap_err().to_string().contains("postdated"));
    let (world, token) = (Environment::at(NOW_S), token("bob", false));
    accept(&token, &world).unwrap();
    assert!(accept(&token, &world).unwrap_err().to_string().contains("replay"));
}

fn fresh(number: u32) -> Fresh {
    Fresh { now_us: NOW_S * 1_000_000 + 7, number: number << 2, bytes: OWN }
}

fn key(bytes: [u8; 32]) -> Key {
    Key { kind: 18, bytes: bytes.into() }
}

/// A KDC's reply to a request of this type and nonce: a ticket of bob for a service in A.COM.
fn granted(kind: u8, (key, usage): ([u8; 32], i32), nonce: u8, service: &[&str]) -> Vec<u8> {
    let token = token("bob", false);
    let ticket = application(framed(AP_REQ_TOKEN_ID, &token).unwrap(), 14).unwrap().get(3).unwrap();
    let (session, realm) = (record(&[(0, &integer(18)), (1, &octets(&SESSION))]), der(27, b"A.COM"));
    let (nonce, until) = (integer(nonce.into()), der(24, NOW.as_bytes()));
    let part = message(26, &[(0, &session), (2, &nonce), (7, &until), (9, &realm), (10, &name(service))]);
    message(kind + 1, &[(3, &realm), (4, &name(&["bob"])), (5, ticket), (6, &encrypted(&key, usage, &part))])
}

fn login() -> Request {
    Request::login("bob@A.COM", &[key([9; 32]), key(OWN)], None, &fresh(5)).unwrap()
}

#[test]
fn the_as_and_tgs_exchanges_yield_a_ticket_that_the_service_accepts() {
    let granting = login().read(&granted(10, (OWN, 3), 5, &["krbtgt", "A.COM"])).unwrap();
    let request = Request::for_service(&granting, "zookeeper/h@A.COM", &fresh(6)).unwrap();
    let ticket = request.read(&granted(12, (SESSION, 8), 6, &["zookeeper", "h"])).unwrap();
    assert_eq!(ticket.until_s, NOW_S);
    let (initiator, token) = Initiator::begin(&ticket, &fresh(7)).unwrap();
    let (mut context, offer) = accept(&token, &Environment::at(NOW_S)).unwrap();
    let choice = initiator.choose(&offer).unwrap();
    assert_eq!((context.receive(&choice), context.client.as_str()), (Ok(None), "bob@A.COM"));
    // A peer that has not decrypted the ticket can neither reflect our token nor reuse the offer of another exchange.
    assert_eq!(initiator.choose(&choice), Err(Refusal::Malformed));
    let (other, _) = Initiator::begin(&ticket, &Fresh { bytes: [4; 32], ..fresh(7) }).unwrap();
    assert_eq!(other.choose(&offer), Err(Refusal::Unproven));
}

#[test]
fn a_referral_counts_only_if_the_request_allows_it() {
    let granting = login().read(&granted(10, (OWN, 3), 5, &["krbtgt", "A.COM"])).unwrap();
    let read = |refers| {
        let request = Request::for_service_with(&granting, "zookeeper/h@A.COM", &[18], refers, &fresh(6)).unwrap();
        request.read(&granted(12, (SESSION, 8), 6, &["krbtgt", "B.COM"]))
    };
    assert_eq!(read(true).unwrap().granting_realm(), Some("B.COM"));
    assert_eq!(read(false).err(), Some(Denial::Malformed));
}

#[test]
fn a_reply_counts_only_for_its_own_request() {
    let read = |key, nonce, service| login().read(&granted(10, (key, 3), nonce, &[service, "A.COM"])).err();
    assert_eq!(read(OWN, 4, "krbtgt"), Some(Denial::Malformed), "a stale nonce");
    assert_eq!(read(OWN, 5, "other"), Some(Denial::Malformed), "the request was changed on its way");
    assert_eq!(read(SERVICE, 5, "krbtgt"), Some(Denial::Unopened));
    let whole = granted(10, (OWN, 3), 5, &["krbtgt", "A.COM"]);
    for at in 0..whole.len() {
        assert!(login().read(&whole[..at]).is_err());
        let mut reply = whole.clone();
        reply[at] ^= 0x81;
        let _ = login().read(&reply);
    }
}

#[test]
fn pre_authentication_uses_an_encryption_type_that_the_kdc_lists() {
    let kinds = der::list([23, 17].map(|kind| record(&[(0, &integer(kind))])));
    let methods = [(2, &[][..]), (19, &kinds)].map(|(kind, data)| record(&[(1, &integer(kind)), (2, &octets(data))]));
    let error = message(30, &[(6, &integer(25)), (12, &octets(&der::list(methods)))]);
    assert_eq!(login().read(&error).err(), Some(Denial::WantsProof(vec![23, 17])));
    let with = |kinds: &[i64]| {
        let keys: Vec<Key> = kinds.iter().map(|kind| Key { kind: *kind, bytes: vec![1; 16] }).collect();
        Request::login("bob@A.COM", &keys, Some(&[23, 17]), &fresh(5)).err()
    };
    assert_eq!(with(&[23, 19, 17]), None);
    assert_eq!(with(&[23, 19]), Some(Denial::WantsProof(vec![23, 17])));
    assert_eq!(with(&[23]), Some(Denial::OldCipher));
    assert!(login().read(&message(30, &[(6, &integer(24))])).is_err_and(|denial| denial.is_of_keys()));
}

/// An unauthenticated peer can send arbitrary bytes.
#[test]
fn damaged_tokens_are_errors_and_never_a_panic() {
    let whole = token("bob", true);
    for length in 0..whole.len() {
        assert!(accept(&whole[..length], &Environment::at(NOW_S)).is_err());
    }
    for at in 0..whole.len() {
        for bit in [1, 0x20, 0x80, 0xff] {
            let mut token = whole.clone();
            token[at] ^= bit;
            let _ = accept(&token, &Environment::at(NOW_S));
        }
    }
    let (context, _) = accept(&token("bob", false), &Environment::at(NOW_S)).unwrap();
    let whole = choice(1, 0);
    for at in 0..whole.len() {
        assert!(context.clone().receive(&whole[..at]).is_err());
        let mut token = whole.clone();
        token[at] ^= 0xff;
        assert!(context.clone().receive(&token).is_err() || (4..12).contains(&at), "{at}");
    }
}
