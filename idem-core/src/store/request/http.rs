//! The encoding of a stored HTTP request. idem-http writes it and runs it again, and the console shows it.

use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use crate::BoxError;

/// Version 1: method, path with query, headers and body. Each of them except the body has its length before
/// it.
const V1: u8 = 1;

/// Version 2: the JSON of the extension of `store_extension` with its length before it, and then the parts of version 1.
/// Only a request that has such a value gets this version. The value is no header, so no client can send it, and a worker
/// of 0.3.0 leaves the request unclaimed.
const V2: u8 = 2;

/// The parts of a stored HTTP request.
pub struct HttpParts<'a> {
    /// The JSON of the value of `store_extension`.
    pub extension: Option<&'a [u8]>,
    /// The method, such as `POST`.
    pub method: &'a [u8],
    /// The path with its query.
    pub uri: &'a [u8],
    /// The name and the value of each header line.
    pub headers: Vec<(&'a [u8], &'a [u8])>,
    /// The body.
    pub body: &'a [u8],
}

impl<'a> HttpParts<'a> {
    /// Returns the data of a [`StoredRequest`](super::StoredRequest).
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.uri.len() + self.body.len() + 256);
        out.put_u8(if self.extension.is_some() { V2 } else { V1 });
        if let Some(json) = self.extension {
            put(&mut out, json);
        }
        put(&mut out, self.method);
        put(&mut out, self.uri);
        out.put_u32(u32::try_from(self.headers.len()).unwrap_or(u32::MAX));
        for (name, value) in &self.headers {
            put(&mut out, name);
            put(&mut out, value);
        }
        out.put_slice(self.body);
        out.freeze()
    }

    /// Returns the parts as slices of `data`.
    ///
    /// # Errors
    /// If the bytes have another version or are incomplete.
    pub fn decode(data: &'a [u8]) -> Result<Self, BoxError> {
        let mut left = data;
        let extension = match left.try_get_u8()? {
            V1 => None,
            V2 => Some(take(&mut left)?),
            _ => return Err("the stored request has another version; a newer process can read it".into()),
        };
        let (method, uri) = (take(&mut left)?, take(&mut left)?);
        let mut headers = Vec::new();
        for _ in 0..left.try_get_u32()? {
            headers.push((take(&mut left)?, take(&mut left)?));
        }
        Ok(Self { extension, method, uri, headers, body: left })
    }
}

/// Hides the request.
impl fmt::Debug for HttpParts<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpParts").finish_non_exhaustive()
    }
}

fn put(out: &mut BytesMut, part: &[u8]) {
    // Every HTTP implementation limits the head of a request far below 4 GiB.
    out.put_u32(u32::try_from(part.len()).unwrap_or(u32::MAX));
    out.put_slice(part);
}

fn take<'a>(left: &mut &'a [u8]) -> Result<&'a [u8], BoxError> {
    let length = left.try_get_u32()? as usize;
    Ok(left.split_off(..length).ok_or("the stored request is cut short")?)
}
