//! Whether a write has come to what its place in the order gives: the transaction is made once more, from what was wished and
//! the tree before it. What the engine does with several at a time, it must not know.

use super::check::{Check, Wish};
use super::clients::acl;
use super::reconfigurations::first;
use crate::config::Ensemble;
use crate::wire::proto::path::CONFIG;
use crate::wire::proto::txn::{CreateKind, CreateTxn, Txn, TxnRecord};
use crate::wire::proto::{ErrorCode, OpCode};

impl Check {
    /// Looks at a transaction before it is applied (D14).
    pub fn judge(&mut self, record: &TxnRecord<'_>) {
        let header = &record.header;
        let wish = match self.wishes.remove(&(header.client_id, header.cxid)) {
            Some(wish) => wish,
            // The session has expired.
            None if header.cxid == 0 && header.op == OpCode::CLOSE_SESSION.0 => Wish::CloseSession,
            None if header.cxid == 0 || header.client_id == 0 => return,
            None => {
                return self.fail(format!("D14: {} was executed twice, or asked for by nobody", header.zxid()));
            }
        };
        let lives = self.tree.sessions().contains_key(&header.client_id);
        match refusal(&record.txn) {
            // A matter of the member that its client talks to.
            ErrorCode::SESSION_MOVED => return,
            ErrorCode::SESSION_EXPIRED | ErrorCode::UNKNOWN_SESSION if !lives => return,
            // A matter of who follows, and of what is under way.
            ErrorCode::RECONFIG_IN_PROGRESS | ErrorCode::NEW_CONFIG_NO_QUORUM
                if matches!(wish, Wish::Reconfigure { .. }) =>
            {
                return;
            }
            _ => {}
        }
        let configuration = match &wish {
            Wish::Reconfigure { members } => Ensemble { version: header.zxid, ..first(members) }.to_string(),
            _ => String::new(),
        };
        let expected = match &wish {
            Wish::Create { path, data, ephemeral } => self.create(path, data, *ephemeral),
            Wish::Set { path, data, version } => self.set(path, data, *version),
            Wish::Delete { path, version } => match self.version(path, *version) {
                Ok(_) => Txn::Delete { path: Some(path.into()) },
                Err(error) => failed(error),
            },
            Wish::SetAcl { path, acl: which } => match self.tree.get(path) {
                Some(node) => {
                    let version = node.stat.aversion + 1;
                    Txn::SetAcl { path: Some(path.into()), acl: Some(acl(*which)), version }
                }
                None => failed(ErrorCode::NO_NODE),
            },
            Wish::Multi { set, data, create } => {
                let set = self.set(set, data, -1);
                let create = match set {
                    Txn::Error { .. } => failed(ErrorCode::RUNTIME_INCONSISTENCY),
                    _ => self.create(create, data, false),
                };
                let part = |op, txn| (if refusal(&txn) == ErrorCode::OK { op } else { OpCode::ERROR }, txn);
                Txn::Multi(vec![part(OpCode::SET_DATA, set), part(OpCode::CREATE, create)])
            }
            Wish::Reconfigure { .. } => {
                Txn::SetData { path: Some(CONFIG.into()), data: Some(configuration.as_bytes()), version: -1 }
            }
            Wish::CloseSession => {
                let mut paths: Vec<String> =
                    self.tree.ephemerals(header.client_id).map(|id| self.tree.path(id)).collect();
                paths.sort_unstable();
                Txn::CloseSession { paths: Some(paths.into_iter().map(|path| Some(path.into())).collect()) }
            }
        };
        if record.txn != expected {
            let (zxid, found) = (header.zxid(), &record.txn);
            self.fail(format!("D14: {wish:?} at {zxid} gave {found:?}, and should give {expected:?}"));
        }
    }

    /// The version of a node, if it is the wanted one.
    fn version(&self, path: &str, wanted: i32) -> Result<i32, ErrorCode> {
        let version = self.tree.get(path).ok_or(ErrorCode::NO_NODE)?.stat.version;
        if wanted == -1 || wanted == version { Ok(version) } else { Err(ErrorCode::BAD_VERSION) }
    }

    fn set<'a>(&self, path: &'a str, data: &'a [u8], wanted: i32) -> Txn<'a> {
        match self.version(path, wanted) {
            Ok(version) => Txn::SetData { path: Some(path.into()), data: Some(data), version: version + 1 },
            Err(error) => failed(error),
        }
    }

    fn create<'a>(&self, path: &'a str, data: &'a [u8], ephemeral: bool) -> Txn<'a> {
        if self.tree.get(path).is_some() {
            return failed(ErrorCode::NODE_EXISTS);
        }
        let parent = self.tree.get("/").expect("clients make nodes below the root");
        Txn::Create(CreateTxn {
            path: Some(path.into()),
            data: Some(data),
            acl: Some(acl(0)),
            kind: if ephemeral { CreateKind::Ephemeral } else { CreateKind::Persistent },
            parent_cversion: parent.stat.cversion + 1,
        })
    }
}

fn failed(error: ErrorCode) -> Txn<'static> {
    Txn::Error { err: error.0 }
}

/// Why a write was refused; of several parts the first says whether its session may.
fn refusal(txn: &Txn<'_>) -> ErrorCode {
    match txn {
        Txn::Error { err } => ErrorCode(*err),
        Txn::Multi(parts) => parts.first().map_or(ErrorCode::OK, |(_, part)| refusal(part)),
        _ => ErrorCode::OK,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::proto::Zxid;
    use crate::wire::proto::txn::TxnHeader;
    use bytes::Bytes;

    const SESSION: i64 = 7;

    /// A history in which a session makes `/a`, wishes for something and gets this.
    fn history(wish: Wish, op: OpCode, txn: &Txn<'_>) -> Check {
        let mut check = Check::new(&first("server.1=10.0.0.1:2888:3888\n"));
        let create = |path: &str| Wish::Create { path: path.into(), data: Bytes::new(), ephemeral: false };
        check.wishes(SESSION, 1, create("/a"));
        check.wishes(SESSION, 2, wish);
        let steps = [
            (0, OpCode::CREATE_SESSION, &Txn::CreateSession { timeout_ms: 1000 }),
            (1, OpCode::CREATE, &made("/a", 1)),
            (2, op, txn),
        ];
        for (at, (cxid, op, txn)) in steps.into_iter().enumerate() {
            assert_eq!(check.violation, None);
            let (zxid, mut record) = (Zxid(at as i64 + 1), Vec::new());
            let header = TxnHeader { client_id: SESSION, cxid, zxid: zxid.0, time_ms: 0, op: op.0 };
            TxnRecord { header, txn: txn.clone(), digest: None }.encode(&mut record);
            let record = Bytes::from(record);
            check.proposes(zxid, &record);
            check.commit(at, zxid, &record, 0, None);
        }
        check
    }

    fn found(wish: Wish, op: OpCode, txn: &Txn<'_>) -> Option<String> {
        history(wish, op, txn).violation
    }

    fn made(path: &str, parent_cversion: i32) -> Txn<'_> {
        let kind = CreateKind::Persistent;
        Txn::Create(CreateTxn { path: Some(path.into()), data: Some(b""), acl: Some(acl(0)), kind, parent_cversion })
    }

    fn set(path: &str) -> Txn<'_> {
        Txn::SetData { path: Some(path.into()), data: Some(b""), version: 1 }
    }

    #[test]
    fn a_write_that_hits_something_else_than_was_wished_is_found() {
        let set_acl = |which| Txn::SetAcl { path: Some("/a".into()), acl: Some(acl(which)), version: 1 };
        let delete = |path: &'static str| Txn::Delete { path: Some(path.into()) };
        let wishes = [
            (Wish::Set { path: "/a".into(), data: Bytes::new(), version: -1 }, OpCode::SET_DATA, set("/a"), set("/")),
            (Wish::SetAcl { path: "/a".into(), acl: 3 }, OpCode::SET_ACL, set_acl(3), set_acl(4)),
            (Wish::Delete { path: "/a".into(), version: -1 }, OpCode::DELETE, delete("/a"), delete("/zookeeper/quota")),
            (Wish::CloseSession, OpCode::CLOSE_SESSION, closed(&[]), closed(&["/a"])),
        ];
        for (wish, op, right, wrong) in wishes {
            assert_eq!(found(wish.clone(), op, &right), None);
            assert!(found(wish.clone(), op, &wrong).is_some(), "{wish:?} gives {wrong:?}");
        }
    }

    fn closed(paths: &[&'static str]) -> Txn<'static> {
        Txn::CloseSession { paths: Some(paths.iter().map(|path| Some((*path).into())).collect()) }
    }

    #[test]
    fn a_multi_with_another_outcome_than_its_parts_have_is_found() {
        let multi =
            |set: &str, create: &str| Wish::Multi { set: set.into(), data: Bytes::new(), create: create.into() };
        let error = |error| (OpCode::ERROR, failed(error));
        let (set, create) = ((OpCode::SET_DATA, set("/a")), (OpCode::CREATE, made("/b", 2)));
        let done = Txn::Multi(vec![set.clone(), create]);
        let second_fails = Txn::Multi(vec![set, error(ErrorCode::NODE_EXISTS)]);
        let first_fails = Txn::Multi(vec![error(ErrorCode::NO_NODE), error(ErrorCode::RUNTIME_INCONSISTENCY)]);
        let outcomes = [done, second_fails, first_fails];
        for (right, wish) in [multi("/a", "/b"), multi("/a", "/a"), multi("/b", "/c")].into_iter().enumerate() {
            for (at, outcome) in outcomes.iter().enumerate() {
                let found = found(wish.clone(), OpCode::MULTI, outcome);
                assert_eq!(found.is_none(), at == right, "{wish:?} gives {outcome:?}: {found:?}");
            }
        }
    }

    #[test]
    fn a_living_session_is_not_refused_for_being_expired() {
        let wish = Wish::Set { path: "/a".into(), data: Bytes::new(), version: -1 };
        assert!(found(wish.clone(), OpCode::ERROR, &failed(ErrorCode::SESSION_EXPIRED)).is_some());
        assert_eq!(found(wish, OpCode::ERROR, &failed(ErrorCode::SESSION_MOVED)), None);
    }

    #[test]
    fn an_answer_that_does_not_say_what_was_done_is_found() {
        let wish = Wish::Set { path: "/a".into(), data: Bytes::new(), version: -1 };
        let told = |wrong_at: Option<usize>| {
            let mut check = history(wish.clone(), OpCode::SET_DATA, &set("/a"));
            let mut answer = check.committed[2].answer[4..].to_vec();
            wrong_at.into_iter().for_each(|at| answer[at] ^= 1);
            check.acknowledged(SESSION, 2, &answer, Zxid::ZERO);
            check.violation
        };
        assert_eq!(told(None), None);
        // Behind xid and zxid the error, then the node's bookkeeping.
        assert!(told(Some(15)).is_some() && told(Some(16)).is_some());
    }
}
