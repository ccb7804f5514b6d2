//! Navigates the ASN.1 values of a PKCS12 store. They are BER, because Bouncy Castle writes indefinite lengths and
//! splits octet strings.

use super::{Error, NESTING_MAX};
use openssl::asn1::Asn1Object;
use openssl::nid::Nid;
use x509_parser::asn1_rs::{Any, FromBer, Tag};

/// One ASN.1 value. Every method fails with [`Error::Damaged`] if the value has another shape.
pub(super) struct Value<'a>(Any<'a>);

impl<'a> Value<'a> {
    /// Parses the first value in `bytes`.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, Error> {
        Any::from_ber(bytes).map(|(_, value)| Value(value)).map_err(|_| Error::Damaged)
    }

    /// The bytes inside the value.
    pub fn content(&self) -> &'a [u8] {
        self.0.data
    }

    pub fn is_sequence(&self) -> bool {
        self.0.tag() == Tag::Sequence
    }

    pub fn has_indefinite_length(&self) -> bool {
        !self.0.header.length().is_definite()
    }

    /// The values inside a sequence, a set or an explicit tag. The iteration ends after an error.
    pub fn children(&self) -> impl Iterator<Item = Result<Value<'a>, Error>> + use<'a> {
        let mut rest = self.content();
        std::iter::from_fn(move || {
            (!rest.is_empty()).then(|| {
                let (after, child) = Any::from_ber(std::mem::take(&mut rest)).map_err(|_| Error::Damaged)?;
                rest = after;
                Ok(Value(child))
            })
        })
    }

    pub fn optional(&self, index: usize) -> Result<Option<Value<'a>>, Error> {
        self.children().nth(index).transpose()
    }

    pub fn child(&self, index: usize) -> Result<Value<'a>, Error> {
        self.optional(index)?.ok_or(Error::Damaged)
    }

    pub fn integer(&self) -> Result<u32, Error> {
        self.0.as_u32().map_err(|_| Error::Damaged)
    }

    /// The content of an octet string, with its pieces joined.
    pub fn octets(&self) -> Result<Vec<u8>, Error> {
        let mut octets = Vec::new();
        self.append_octets(&mut octets, NESTING_MAX).map(|()| octets)
    }

    fn append_octets(&self, octets: &mut Vec<u8>, depth: usize) -> Result<(), Error> {
        if self.0.header.is_primitive() {
            octets.extend_from_slice(self.content());
            return Ok(());
        }
        let depth = depth.checked_sub(1).ok_or(Error::Damaged)?;
        self.children().try_for_each(|piece| piece?.append_octets(octets, depth))
    }

    /// The object identifier with which an algorithm, a bag or an attribute begins, in dotted form.
    pub fn type_id(&self) -> Result<String, Error> {
        Ok(self.child(0)?.0.as_oid().map_err(|_| Error::Damaged)?.to_id_string())
    }

    /// OpenSSL's number for [`Self::type_id`], or `Nid::UNDEF` if it has none.
    pub fn type_nid(&self) -> Result<Nid, Error> {
        Ok(Asn1Object::from_str(&self.type_id()?).map_or(Nid::UNDEF, |object| object.nid()))
    }
}
