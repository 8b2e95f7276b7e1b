//! Strings and bytes between JavaScript and Rust.

use std::borrow::Cow;

use rquickjs::{Ctx, Error, Exception, FromJs, Function, Object, Result, TypedArray, Value, function::IntoJsFunc};

/// The first byte of the three with which WTF-8 encodes a lone surrogate.
const SURROGATE_LEAD: u8 = 0xed;

/// A JavaScript string whose lone surrogates have become U+FFFD.
pub(crate) struct Text(pub(crate) String);

/// A copy of a `Uint8Array`. A detached one is empty.
pub(crate) struct Bytes(pub(crate) Vec<u8>);

impl<'js> FromJs<'js> for Text {
    fn from_js(ctx: &Ctx<'js>, value: Value<'js>) -> Result<Self> {
        with_text(rquickjs::String::from_js(ctx, value)?, |text| Self(text.to_owned()))
    }
}

impl<'js> FromJs<'js> for Bytes {
    fn from_js(ctx: &Ctx<'js>, value: Value<'js>) -> Result<Self> {
        // SAFETY: the copy runs no JavaScript.
        Ok(Self(unsafe { with_bytes(&TypedArray::from_js(ctx, value)?, <[u8]>::to_vec) }))
    }
}

/// Lends what a [`Text`] would copy.
pub(crate) fn with_text<T>(string: rquickjs::String<'_>, work: impl FnOnce(&str) -> T) -> Result<T> {
    let string = string.to_cstring()?;
    if let Ok(text) = str::from_utf8(string.as_bytes()) {
        return Ok(work(text));
    }
    let mut bytes = string.as_bytes().to_vec();
    for at in 0..bytes.len().saturating_sub(2) {
        if bytes[at] == SURROGATE_LEAD && bytes[at + 1] >= 0xa0 {
            bytes[at..at + 3].copy_from_slice("\u{fffd}".as_bytes());
        }
    }
    Ok(work(&decode_utf8(&bytes)))
}

/// Lends what [`Bytes`] would copy.
///
/// # Safety
/// `work` must not run JavaScript while it uses the bytes, because that could detach them.
pub(crate) unsafe fn with_bytes<T>(array: &TypedArray<'_, u8>, work: impl FnOnce(&[u8]) -> T) -> T {
    // SAFETY: as the caller has promised.
    let bytes = unsafe { array.as_bytes() };
    if bytes.is_none() {
        array.ctx().catch();
    }
    work(bytes.unwrap_or_default())
}

/// With replacement characters. `from_utf8_lossy` alone would check valid text byte by byte.
pub(crate) fn decode_utf8(bytes: &[u8]) -> Cow<'_, str> {
    str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed)
}

/// Adds a native function to the library's `host`.
pub(crate) fn define<'js, P>(host: &Object<'js>, name: &str, function: impl IntoJsFunc<'js, P> + 'js) -> Result<()> {
    host.set(name, Function::new(host.ctx().clone(), function)?)
}

pub(crate) fn type_error(ctx: &Ctx<'_>, message: &str) -> Error {
    Exception::throw_type(ctx, message)
}
