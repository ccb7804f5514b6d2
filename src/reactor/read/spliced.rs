//! Encodes the replies to getData and getChildren around a shared value or child list, without a copy for each reader.
//! A body that other connections hold already needs no space in the pool for replies. Must not change what is sent.

use super::{Failure, Listings, Read};
use crate::reactor::limits::SMALL_REPLY;
use crate::reactor::output::shared_replies::Found;
use crate::state::tree::{Node, NodeId};
use crate::wire::jute::{Encode, put_length};
use std::sync::Arc;

/// The length or count in front of a body.
const PREFIX_BYTES: usize = size_of::<i32>();

impl Read<'_, '_> {
    /// Appends a znode's data and stat.
    #[inline]
    pub(super) fn splice_data(&self, node: &Node, out: &mut Vec<u8>) -> Result<(), Failure> {
        let data = node.data().unwrap_or_default();
        if self.omit(out.len() + PREFIX_BYTES, data, node.stat.mzxid, || data.into())? {
            put_length(out, data.len());
            self.tree.stat(node).encode(out);
        } else {
            self.fits(data.len())?;
            self.put_data(node, out);
        }
        Ok(())
    }

    /// Appends the list of a znode's children.
    pub(super) fn splice_children(
        &self,
        id: NodeId,
        listings: &mut Listings,
        out: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        let node = self.tree.node(id);
        let at = out.len() + PREFIX_BYTES;
        let omit = |names: &Arc<[u8]>| self.omit(at, names, node.stat.pzxid, || Arc::clone(names));

        if let Some(names) = listings.cached(id, node) {
            let copied = if omit(&names)? { &[] } else { &names[..] };
            self.part_fits(copied.len())?;

            listings.found += 1;
            put_length(out, node.children().len());
            out.extend_from_slice(copied);
            return Ok(());
        }

        // The first reader of this version fills the cache.
        self.put_children(id, listings, out)?;
        if let Some(names) = listings.cached(id, node)
            && omit(&names)?
        {
            out.truncate(at);
        }
        Ok(())
    }

    /// Has a large body spliced in at this position. Returns false if the caller has to append it.
    #[inline]
    fn omit(&self, at: usize, body: &[u8], version: i64, keep: impl FnOnce() -> Arc<[u8]>) -> Result<bool, Failure> {
        let Some(splice) = self.splice.filter(|_| body.len() > SMALL_REPLY) else { return Ok(false) };
        let shared = match splice.replies.find(body, version) {
            Found::Held(held) => held,
            Found::Vacant(vacancy) => {
                self.fits(body.len())?;
                vacancy.fill(keep())
            }
            Found::Collision => return Ok(false),
        };

        splice.omitted.set(Some((at, shared)));
        self.omitted_bytes.set(body.len());
        Ok(true)
    }
}
