//! Walks a subtree with pipelined requests. Znodes are visited in the order of a sequential walk, but the next ones are
//! prefetched. Must not depend on any command.

use super::error::Failure;
use super::path::child;
use super::session::{Session, failure};
use super::znode_type::{Kind, Kinds};
use crate::client::{Client, Error};
use crate::wire::proto::ErrorCode;
use crate::wire::proto::records::Stat;
use std::collections::VecDeque;
use tokio::task::JoinHandle;

/// The number of znodes to prefetch.
pub const AHEAD: usize = 64;

/// The traversal order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// Depth-first, with a parent before its children.
    Depth,
    /// Breadth-first.
    Breadth,
}

/// The state that a walk fetches for each znode.
pub trait Answer: Send + 'static {
    /// The names of its children.
    fn names(&self) -> &[String];
}

/// Names of children, sorted.
#[derive(Debug)]
pub struct Children {
    pub names: Vec<String>,
}

impl Answer for Children {
    fn names(&self) -> &[String] {
        &self.names
    }
}

/// Fetches only the names of the children.
pub async fn children(client: Client, path: String) -> Result<Children, Error> {
    let (mut names, _) = client.children(&path, false).await?;
    sort(&mut names);
    Ok(Children { names })
}

/// The sorted child names, the stat and the type of a znode.
#[derive(Debug)]
pub struct Known {
    pub names: Vec<String>,
    pub stat: Stat,
    pub kind: Kind,
}

impl Answer for Known {
    fn names(&self) -> &[String] {
        &self.names
    }
}

/// Fetches the children, the stat and the type.
pub async fn known(client: Client, path: String, kinds: Kinds) -> Result<Known, Error> {
    let (mut names, stat) = client.children(&path, false).await?;
    sort(&mut names);
    let kind = kinds.of(&client, &path, &stat).await?;
    Ok(Known { names, stat, kind })
}

/// Sorts by UTF-16 code units, as Java's `String.compareTo` does.
pub fn sort(names: &mut [String]) {
    names.sort_by(|a, b| a.encode_utf16().cmp(b.encode_utf16()));
}

/// A visited znode.
pub struct Node<T> {
    /// The path without the chroot.
    pub path: String,
    /// The depth below the root of the walk.
    pub depth: usize,
    /// The fetched state. A znode that was deleted during the walk is not visited, unless it is the root.
    pub answer: Result<T, Failure>,
}

struct Next<T> {
    path: String,
    depth: usize,
    answer: Option<JoinHandle<Result<T, Error>>>,
}

/// Visits `root` and its descendants. `visit` returns the fetched state to descend, or `None` to skip the children.
pub fn walk<T: Answer, F: Future<Output = Result<T, Error>> + Send + 'static>(
    session: &Session,
    root: &str,
    (order, ahead): (Order, usize),
    ask: impl Fn(Client, String) -> F,
    mut visit: impl FnMut(Node<T>) -> Result<Option<T>, Failure>,
) -> Result<(), Failure> {
    let mut next: VecDeque<Next<T>> = VecDeque::from([Next { path: root.to_owned(), depth: 0, answer: None }]);
    while !next.is_empty() {
        let client = session.wait(session.client())??;
        for node in next.iter_mut().take(ahead.max(1)).filter(|node| node.answer.is_none()) {
            let question = ask(client.clone(), session.server_path(&node.path));
            node.answer = Some(session.runtime().spawn(question));
        }
        let Some(Next { path, depth, answer: Some(answer) }) = next.pop_front() else { break };
        let answer = match session.wait(answer)? {
            Ok(answer) => answer.map_err(|error| failure(error, Some(&path))),
            Err(_) => Err(Failure::keeper(ErrorCode::CONNECTION_LOSS, Some(&path))),
        };
        if depth > 0 && answer.as_ref().is_err_and(|failure| failure.code() == Some(ErrorCode::NO_NODE)) {
            continue;
        }
        let Some(answer) = visit(Node { path: path.clone(), depth, answer })? else { continue };
        let below = answer.names().iter().map(|name| Next { path: child(&path, name), depth: depth + 1, answer: None });
        match order {
            Order::Breadth => next.extend(below),
            Order::Depth => below.rev().for_each(|node| next.push_front(node)),
        }
    }
    Ok(())
}
