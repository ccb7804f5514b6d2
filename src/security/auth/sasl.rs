//! SASL of a server's clients: a challenge, an answer, a name (`ZooKeeperSaslServer`). Each connection has one exchange.

use super::digest_md5::{self, CLIENTS};
use super::kerberos::{self, Surroundings};
use super::names::NameRules;
use sha2::{Digest as _, Sha256};
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

/// Why an exchange failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The message is none of the mechanism's, or answers another question.
    #[error("the SASL response is malformed or does not match the challenge")]
    Malformed,
    /// The user is unknown, or the password another.
    #[error("unknown user or wrong password")]
    Unproven,
    /// Another reason, mostly of Kerberos.
    #[error("{0}")]
    Kerberos(&'static str),
}

impl Refusal {
    /// As in Apache ZooKeeper 3.9.7, a client cannot act as another user.
    pub(crate) const OTHER_IDENTITY: Refusal =
        Refusal::Kerberos("the authorization id differs from the authentication id");
}

/// How clients prove who they are. A server has one way: they do not ask which.
#[derive(Clone)]
pub enum Mechanism {
    /// DIGEST-MD5.
    Passwords {
        /// Passwords by name.
        users: HashMap<String, String>,
        /// Nonces are made of this secret of the process.
        seed: [u8; 32],
    },
    /// GSSAPI.
    Kerberos {
        /// Keys and clock.
        world: Arc<dyn Surroundings>,
        /// What names become.
        names: NameRules,
    },
}

/// Who may log in, and how.
#[derive(Clone)]
pub struct Logins {
    mechanism: Mechanism,
    /// `allowSaslFailedClients`: who fails goes on as nobody.
    pub tolerant: bool,
}

/// Shows nobody's password.
impl fmt::Debug for Logins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let users = match &self.mechanism {
            Mechanism::Passwords { users, .. } => Some(users.len()),
            Mechanism::Kerberos { .. } => None,
        };
        f.debug_struct("Logins").field("users", &users).field("tolerant", &self.tolerant).finish()
    }
}

/// How far the exchange of a connection has come.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Exchange {
    /// Nothing was said.
    #[default]
    New,
    /// The challenge with this nonce waits for its answer.
    Asked(String),
    /// A client with a ticket has more to say.
    Accepted(Box<kerberos::Context>),
    /// It is over, well or not.
    Over,
}

/// What a token of a client comes to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// To be sent; the client has to answer.
    Challenge(Vec<u8>),
    /// To be sent, if there is something; the client has proven to be this user.
    Proven(Option<Vec<u8>>, String),
}

impl Logins {
    /// With this mechanism.
    pub fn new(mechanism: Mechanism, tolerant: bool) -> Self {
        Logins { mechanism, tolerant }
    }

    /// A client's token. `connection` is a number that no other connection of this process ever has. As in the original, it does
    /// not matter what the first one says where passwords are asked for.
    pub fn receive(&self, exchange: &mut Exchange, token: &[u8], connection: [u64; 2]) -> Result<Step, Refusal> {
        match (std::mem::replace(exchange, Exchange::Over), &self.mechanism) {
            (Exchange::New, Mechanism::Passwords { seed, .. }) => {
                let nonce = nonce(seed, connection);
                let challenge = digest_md5::challenge(CLIENTS, &nonce);
                *exchange = Exchange::Asked(nonce);
                Ok(Step::Challenge(challenge.into_bytes()))
            }
            (Exchange::Asked(nonce), Mechanism::Passwords { users, .. }) => {
                let password_of = |user: &str| users.get(user).map(String::as_str);
                let (user, last) = digest_md5::judge(CLIENTS, &nonce, token, password_of)?;
                Ok(Step::Proven(Some(last.into_bytes()), user))
            }
            (Exchange::New, Mechanism::Kerberos { world, .. }) => {
                let (context, answer) = kerberos::accept(token, &**world)?;
                *exchange = Exchange::Accepted(context.into());
                Ok(Step::Challenge(answer))
            }
            (Exchange::Accepted(mut context), Mechanism::Kerberos { names, .. }) => match context.receive(token)? {
                None => Ok(Step::Proven(None, names.id_of(&context.client))),
                Some(answer) => {
                    *exchange = Exchange::Accepted(context);
                    Ok(Step::Challenge(answer))
                }
            },
            _ => Err(Refusal::Malformed),
        }
    }
}

fn nonce(seed: &[u8; 32], connection: [u64; 2]) -> String {
    use base64::Engine as _;
    let hash = Sha256::new().chain_update(seed);
    let hash = connection.iter().fold(hash, |hash, part| hash.chain_update(part.to_be_bytes()));
    base64::engine::general_purpose::STANDARD.encode(&hash.finalize()[..30])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exchange_has_one_answer_and_each_connection_its_own() {
        let users = HashMap::from([("bob".to_owned(), "secret".to_owned())]);
        let logins = Logins::new(Mechanism::Passwords { users, seed: [7; 32] }, false);
        let mut exchange = Exchange::default();
        let Ok(Step::Challenge(asked)) = logins.receive(&mut exchange, b"anything", [0, 1]) else { panic!() };
        let (said, _) = digest_md5::answer(CLIENTS, &asked, "bob", "secret", "c").unwrap();
        let mut other = Exchange::default();
        logins.receive(&mut other, b"", [0, 2]).unwrap();
        assert_eq!(logins.receive(&mut other, said.as_bytes(), [0, 2]), Err(Refusal::Malformed), "overheard");
        let proven = logins.receive(&mut exchange, said.as_bytes(), [0, 1]);
        assert!(matches!(proven, Ok(Step::Proven(_, user)) if user == "bob"));
        assert_eq!(logins.receive(&mut exchange, said.as_bytes(), [0, 1]), Err(Refusal::Malformed), "it is over");
        assert!(!format!("{logins:?}").contains("secret"));
    }
}
