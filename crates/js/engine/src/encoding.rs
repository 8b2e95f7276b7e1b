//! The decoders of the Encoding Standard, and UTF-8.

use std::cell::RefCell;

use encoding_rs::{Decoder, DecoderResult, Encoding};
use rquickjs::{Ctx, Function, Object, Result, TypedArray};

use crate::convert::{Bytes, Text, decode_utf8, define, type_error, with_bytes, with_text};

pub(crate) fn install<'js>(host: &Object<'js>) -> Result<()> {
    define(host, "encodeText", |ctx: Ctx<'js>, string: rquickjs::String<'js>| {
        with_text(string, |text| TypedArray::new_copy(ctx, text.as_bytes()))?
    })?;
    define(host, "decodeText", |ctx: Ctx<'js>, array: TypedArray<'js, u8>| {
        // SAFETY: JavaScript runs only for the stack of an error, after the last use of the bytes.
        unsafe { with_bytes(&array, |bytes| rquickjs::String::from_str(ctx, &decode_utf8(bytes))) }
    })?;
    define(host, "encodingName", |label: Text| find_encoding(&label).map(Encoding::name))?;
    define(host, "newDecoder", new_decoder)
}

fn find_encoding(label: &Text) -> Option<&'static Encoding> {
    Encoding::for_label_no_replacement(label.0.as_bytes())
}

fn new_decoder<'js>(ctx: Ctx<'js>, label: Text, is_fatal: bool, keeps_bom: bool) -> Result<Function<'js>> {
    let encoding = find_encoding(&label).ok_or_else(|| type_error(&ctx, "unknown encoding"))?;
    let start = move || {
        if keeps_bom { encoding.new_decoder_without_bom_handling() } else { encoding.new_decoder_with_bom_removal() }
    };
    let decoder = RefCell::new(start());

    Function::new(ctx, move |bytes: Bytes, is_last: bool| {
        let text = decode(&mut decoder.borrow_mut(), &bytes.0, is_last, is_fatal);
        if is_last {
            decoder.replace(start());
        }
        text
    })
}

/// `None` for malformed input, if that is fatal.
fn decode(decoder: &mut Decoder, bytes: &[u8], is_last: bool, is_fatal: bool) -> Option<String> {
    let mut text = String::with_capacity(decoder.max_utf8_buffer_length(bytes.len())?);
    if is_fatal {
        let (result, _) = decoder.decode_to_string_without_replacement(bytes, &mut text, is_last);
        return (result == DecoderResult::InputEmpty).then_some(text);
    }
    // The capacity suffices for all of the input.
    let _progress = decoder.decode_to_string(bytes, &mut text, is_last);
    Some(text)
}
