//! The JSON bodies of requests, checked and with their defaults.
mod fields;

use self::fields::Fields;
use crate::{
    error::{Error, Result},
    file_name::FileName,
    operation::{Direction, Operation, Position, Radius, TextStyle},
    picture::{Compression, Format, MAX_SIDE},
};

const MAX_NAME_CHARACTERS: usize = 1_024;
const MAX_QR_CHARACTERS: usize = 500;
const MAX_WATERMARK_CHARACTERS: usize = 200;
const MAX_SLICES: u32 = 100;

/// The body of `POST uploads`.
#[derive(Debug)]
pub struct UploadRequest {
    /// What the client calls its file.
    pub file_name: String,
}

impl UploadRequest {
    /// Reads the body.
    pub fn parse(body: &[u8]) -> Result<Self> {
        Ok(Self { file_name: Fields::parse(body)?.text("file_name", MAX_NAME_CHARACTERS)? })
    }
}

/// The body of `POST process`.
#[derive(Debug)]
pub struct ProcessRequest {
    /// An upload, or an earlier result.
    pub file_name: FileName,
    /// What to do with it.
    pub operation: Operation,
}

impl ProcessRequest {
    /// Reads the body. Unknown fields are ignored.
    pub fn parse(body: &[u8]) -> Result<Self> {
        let fields = Fields::parse(body)?;
        let operation = read_operation(fields.integer("op", 0..=7, None)?, &fields.object("op_par")?)?;
        Ok(Self { file_name: read_file_name(&fields, "file_name")?, operation })
    }
}

fn read_operation(op: u32, fields: &Fields) -> Result<Operation> {
    Ok(match op {
        0 => Operation::Rotate { angle: fields.angle("angle", None)? },
        1 => {
            Operation::QrCode { content: fields.text("content", MAX_QR_CHARACTERS)?, position: read_position(fields)? }
        }
        2 => Operation::RoundCorners { radius: read_radius(fields)? },
        3 => Operation::Thumbnail { bounds: read_bounds(fields)? },
        4 => Operation::TextWatermark {
            content: fields.text("content", MAX_WATERMARK_CHARACTERS)?,
            style: read_text_style(fields)?,
            opacity: read_opacity(fields)?,
            position: read_position(fields)?,
        },
        5 => Operation::ImageWatermark {
            patch: read_file_name(fields, "patch")?,
            opacity: read_opacity(fields)?,
            position: read_position(fields)?,
        },
        6 => Operation::Slices {
            count: fields.integer("num", 1..=MAX_SLICES, None)?,
            direction: if fields.flag("direction")? { Direction::Vertical } else { Direction::Horizontal },
        },
        _ => read_conversion(fields)?,
    })
}

fn read_file_name(fields: &Fields, name: &str) -> Result<FileName> {
    let text = fields.text(name, MAX_NAME_CHARACTERS)?;
    let unknown = || Error::NotFound(format!("there is no file {text:?}: expected the file_name of an upload's reply"));
    FileName::parse(&text).ok_or_else(unknown)
}

fn read_position(fields: &Fields) -> Result<Position> {
    if fields.flag("fixed")? {
        let (x, y) = fields.point("position")?;
        return Ok(Position::Pixel(x, y));
    }
    Ok(match fields.integer("position", 1..=5, Some(5))? {
        1 => Position::UpperLeft,
        2 => Position::UpperRight,
        3 => Position::Centre,
        4 => Position::LowerLeft,
        _ => Position::LowerRight,
    })
}

fn read_radius(fields: &Fields) -> Result<Radius> {
    if fields.flag("fixed")? {
        fields.number("radius", 0.0..=f64::from(MAX_SIDE), None).map(Radius::Pixels)
    } else {
        fields.number("radius", 0.0..=1.0, None).map(Radius::Ratio)
    }
}

/// One of the two sides is enough.
fn read_bounds(fields: &Fields) -> Result<(u32, u32)> {
    let default = (fields.has("width") || fields.has("height")).then_some(MAX_SIDE);
    Ok((fields.integer("width", 1..=MAX_SIDE, default)?, fields.integer("height", 1..=MAX_SIDE, default)?))
}

fn read_text_style(fields: &Fields) -> Result<TextStyle> {
    let size_ratio = fields.number("size_ratio", 0.001..=1.0, Some(0.1))?;
    Ok(TextStyle { size_ratio, angle: fields.angle("rotate_angle", Some(0.0))? })
}

fn read_opacity(fields: &Fields) -> Result<f64> {
    fields.number("clear_ratio", 0.0..=1.0, Some(0.5))
}

fn read_conversion(fields: &Fields) -> Result<Operation> {
    let format =
        fields.read("postfix", "jpg, png, webp, gif or bmp", None, |value| Format::from_extension(value.as_str()?))?;
    let compression = match (fields.has("lossless"), format) {
        (false, _) => None,
        (true, Format::WebP) => Some(if fields.flag("lossless")? { Compression::Lossless } else { Compression::Lossy }),
        (true, _) => return Err(Error::BadRequest("invalid lossless: expected it only with postfix webp".to_owned())),
    };
    Ok(Operation::Convert { format, compression })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(op: &str, parameters: &str) -> Result<Operation> {
        let body = format!(r#"{{"file_name": "0-cat.jpg", "op": {op}, "op_par": {parameters}}}"#);
        ProcessRequest::parse(body.as_bytes()).map(|request| request.operation)
    }

    #[test]
    fn other_spellings_are_the_same_operation() {
        for (op, one, other) in [
            ("0", r#"{"angle": 270}"#, r#"{"angle": "-90.0"}"#),
            ("0", r#"{"angle": 0}"#, r#"{"angle": -360}"#),
            ("1", r#"{"content": "7"}"#, r#"{"content": 7, "position": "5", "fixed": null}"#),
            ("4", r#"{"content": "a"}"#, r#"{"content": "a", "size_ratio": 0.1, "clear_ratio": ".5"}"#),
            ("7", r#"{"postfix": "jpg"}"#, r#"{"postfix": ".JPEG"}"#),
            ("7", r#"{"postfix": "webp", "lossless": true}"#, r#"{"postfix": "webp", "lossless": "1"}"#),
        ] {
            let quoted_op = format!("\"{op}\"");
            assert_eq!(format!("{:?}", parse(op, one).unwrap()), format!("{:?}", parse(&quoted_op, other).unwrap()));
        }
    }

    #[test]
    fn an_error_names_its_field() {
        for (op, parameters, message) in [
            ("8", "{}", "invalid op:"),
            ("0", "[]", "invalid op_par:"),
            ("0", "{}", "angle is missing:"),
            ("0", r#"{"angle": "NaN"}"#, "invalid angle:"),
            ("1", r#"{"content": " "}"#, "invalid content:"),
            ("1", r#"{"content": "a", "fixed": 1, "position": [1, -1]}"#, "invalid position:"),
            ("2", r#"{"radius": 20}"#, "invalid radius:"),
            ("3", "{}", "width is missing:"),
            ("3", r#"{"height": 1.5}"#, "invalid height:"),
            ("6", r#"{"num": 101}"#, "invalid num:"),
            ("7", r#"{"postfix": "exe"}"#, "invalid postfix:"),
            ("7", r#"{"postfix": "webp", "lossless": 2}"#, "invalid lossless:"),
            ("7", r#"{"postfix": "jpg", "lossless": 1}"#, "invalid lossless:"),
        ] {
            let error = parse(op, parameters).unwrap_err().to_string();
            assert!(error.starts_with(message), "{error}");
        }
    }
}
