//! Walks a subtree with pipelined requests. Znodes are visited in the order of a sequential walk, but the next ones are
//! prefetched. Must not depend on any command.

use super::error::Failure;
use super::path::child;
use super::session::{Session, failure};
use super::znode_type::{Kind, TypeReader};
use crate::client::{Client, Error};
use crate::wire::proto::ErrorCode;
use crate::wire::proto::records::Stat;
use std::collections::VecDeque;
use tokio::task::JoinHandle;

/// The number of znodes to prefetch.
pub const PREFETCH: usize = 64;

/// The traversal order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// Depth-first, with a parent before its children.
    Depth,
    /// Breadth-first.
    Breadth,
}

/// The state that a walk fetches for each znode.
pub trait NodeState: Send + 'static {
    /// The names of its children.
    fn names(&self) -> &[String];
}

/// Names of children, sorted.
#[derive(Debug)]
pub struct Children {
    pub names: Vec<String>,
}

impl NodeState for Children {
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
pub struct Metadata {
    pub names: Vec<String>,
    pub stat: Stat,
    pub kind: Kind,
}

impl NodeState for Metadata {
    fn names(&self) -> &[String] {
        &self.names
    }
}

/// Fetches the children, the stat and the type.
pub async fn metadata(client: Client, path: String, kinds: TypeReader) -> Result<Metadata, Error> {
    let (mut names, stat) = client.children(&path, false).await?;
    sort(&mut names);
    let kind = kinds.of(&client, &path, &stat).await?;
    Ok(Metadata { names, stat, kind })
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
    pub result: Result<T, Failure>,
}

struct Next<T> {
    path: String,
    depth: usize,
    result: Option<JoinHandle<Result<T, Error>>>,
}

/// Visits `root` and its descendants. `visit` returns the fetched state to descend, or `None` to skip the children.
pub fn walk<T: NodeState, F: Future<Output = Result<T, Error>> + Send + 'static>(
    session: &Session,
    root: &str,
    (order, prefetch): (Order, usize),
    fetch: impl Fn(Client, String) -> F,
    mut visit: impl FnMut(Node<T>) -> Result<Option<T>, Failure>,
) -> Result<(), Failure> {
    let mut next: VecDeque<Next<T>> = VecDeque::from([Next { path: root.to_owned(), depth: 0, result: None }]);
    while !next.is_empty() {
        let client = session.wait(session.client())??;
        for node in next.iter_mut().take(prefetch.max(1)).filter(|node| node.result.is_none()) {
            let request = fetch(client.clone(), session.server_path(&node.path));
            node.result = Some(session.runtime().spawn(request));
        }
        let Some(Next { path, depth, result: Some(result) }) = next.pop_front() else { break };
        let result = match session.wait(result)? {
            Ok(result) => result.map_err(|error| failure(error, Some(&path))),
            Err(_) => Err(Failure::keeper(ErrorCode::CONNECTION_LOSS, Some(&path))),
        };
        if depth > 0 && result.as_ref().is_err_and(|failure| failure.code() == Some(ErrorCode::NO_NODE)) {
            continue;
        }
        let Some(result) = visit(Node { path: path.clone(), depth, result })? else { continue };
        let below = result.names().iter().map(|name| Next { path: child(&path, name), depth: depth + 1, result: None });
        match order {
            Order::Breadth => next.extend(below),
            Order::Depth => below.rev().for_each(|node| next.push_front(node)),
        }
    }
    Ok(())
}
