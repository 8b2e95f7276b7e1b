//! Options in Cloudflare's syntax: `width=400,fit=cover`. The binding sends one such list for each transform.

use http::{HeaderMap, header::ACCEPT};
use percent_encoding::percent_decode_str;

use super::{Fit, Format, Gravity, Output, Transform, Trim};
use crate::error::Refusal;

const MAX_TRANSFORMS: usize = 16;
const MAX_VALUE_BYTES: usize = 64;

const KNOWN: &str = "width, height, dpr, fit, gravity, quality, format, background, anim, rotate, flip, trim, blur";

/// Everything that a request asks for.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Options {
    pub(crate) output: Output,
    /// `onerror=redirect`.
    pub(crate) redirects_on_error: bool,
}

impl Options {
    /// Reads the binding's lists, which are separated by slashes. An encoded comma is part of a value.
    pub(crate) fn parse(text: &str) -> Result<Self, Refusal> {
        Self::read_lists(text.split('/').map(|list| list.split(',').map(decode).collect()))
    }

    /// Reads the list of a URL. In a `srcset`, its commas are often encoded, so only parentheses protect one.
    pub(crate) fn parse_url(list: &str) -> Result<Self, Refusal> {
        let mut is_enclosed = false;
        let separates = |sign: char| {
            is_enclosed = sign == '(' || (is_enclosed && sign != ')');
            sign == ',' && !is_enclosed
        };
        Self::read_lists([decode(list).split(separates).map(str::to_owned).collect()])
    }

    fn read_lists(lists: impl IntoIterator<Item = Vec<String>>) -> Result<Self, Refusal> {
        let mut options = Self::default();
        for list in lists {
            options.read_list(&list)?;
            if options.output.transforms.len() > MAX_TRANSFORMS {
                return Err(Refusal::invalid_option(format!("a picture has at most {MAX_TRANSFORMS} transforms")));
            }
        }
        Ok(options)
    }

    fn read_list(&mut self, list: &[String]) -> Result<(), Refusal> {
        let mut transform = Transform::default();
        let mut density = 1.0;
        for pair in list.iter().filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let read = match name {
                _ if value.len() > MAX_VALUE_BYTES => Err("a shorter value"),
                "dpr" => number(value, 0.1, 10.0).map(|dpr| density = dpr).ok_or("a number from 0.1 to 10"),
                _ => match self.read_output(name, value).or_else(|| transform.read(name, value)) {
                    Some(read) => read,
                    None => {
                        return Err(Refusal::invalid_option(format!("unknown option {name:.64}: expected {KNOWN}")));
                    }
                },
            };
            read.map_err(|expected| {
                Refusal::invalid_option(format!("invalid {name:.64} \"{value:.64}\": expected {expected}"))
            })?;
        }

        transform.scale(density);
        transform.trim = transform.trim.map(|trim| trim.scale(density));
        transform.limit_size();
        if transform != Transform::default() {
            self.output.transforms.push(transform);
        }
        Ok(())
    }

    /// `None` for other names. The error says what is expected.
    fn read_output(&mut self, name: &str, value: &str) -> Option<Result<(), &'static str>> {
        let output = &mut self.output;
        Some(match (name, value) {
            ("format" | "f", _) => format(value).map(|format| output.format = format),
            ("quality" | "q", _) => quality(value).map(|quality| output.quality = Some(quality)),
            ("anim", _) => {
                value.parse().map(|anim: bool| output.anim = (!anim).then_some(false)).map_err(|_| "true or false")
            }
            ("onerror", "redirect") => {
                self.redirects_on_error = true;
                Ok(())
            }
            ("onerror", _) => Err("redirect"),
            // These are hints, and the result is right without them.
            ("metadata", "none" | "copyright" | "keep")
            | ("sharpen" | "compression" | "slow-connection-quality" | "scq", _) => Ok(()),
            ("metadata", _) => Err("none, copyright or keep"),
            // It applies only to `gravity=face`.
            ("zoom" | "face-zoom", _) => Ok(()),
            _ => return None,
        })
    }
}

impl Transform {
    /// As [`Options::read_output`].
    fn read(&mut self, name: &str, value: &str) -> Option<Result<(), &'static str>> {
        Some(match name {
            "width" | "w" => side(value).map(|width| self.width = width),
            "height" | "h" => side(value).map(|height| self.height = height),
            "fit" => fit(value).map(|fit| self.fit = fit),
            "gravity" | "g" => gravity(value).map(|gravity| self.gravity = gravity),
            "gravity.mode" => {
                self.has_remainder_gravity = value == "remainder";
                matches!(value, "remainder" | "box-center").then_some(()).ok_or("remainder or box-center")
            }
            "rotate" => rotation(value).map(|degrees| self.rotate = degrees),
            "flip" => flip(value).map(|flip| self.flip = Some(flip)),
            "trim" => trim(value).map(|trim| self.trim = Some(trim)),
            "trim.top" | "trim.right" | "trim.bottom" | "trim.left" | "trim.width" | "trim.height" => {
                let pixels = number(value, 0.0, f64::MAX).ok_or("a number of pixels");
                pixels.map(|pixels| self.trim.get_or_insert_default().set(name, pixels.round() as u32))
            }
            "blur" => {
                let radius = number(value, 0.0, 250.0).ok_or("a number from 0 to 250");
                radius.map(|radius| self.blur = Some(radius.ceil() as u32).filter(|radius| *radius > 0))
            }
            "background" => {
                self.background = Some(value.to_ascii_lowercase());
                Ok(())
            }
            _ => return None,
        })
    }
}

impl Trim {
    fn set(&mut self, name: &str, pixels: u32) {
        match name {
            "trim.top" => self.top = pixels,
            "trim.right" => self.right = pixels,
            "trim.bottom" => self.bottom = pixels,
            "trim.left" => self.left = pixels,
            "trim.width" => self.width = Some(pixels),
            _ => self.height = Some(pixels),
        }
    }

    fn scale(self, factor: f64) -> Self {
        let scale = |pixels: u32| (f64::from(pixels) * factor).round() as u32;
        let [top, right, bottom, left] = [self.top, self.right, self.bottom, self.left].map(scale);
        Self { top, right, bottom, left, width: self.width.map(scale), height: self.height.map(scale) }
    }
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Whether a client names a type. `*/*` does not count, since clients that cannot show it send that too.
pub(crate) fn accepts(headers: &HeaderMap, media_type: &str) -> bool {
    let values = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|range| {
        let mut fields = range.split(';').map(str::trim);
        let is_zero = |field: &str| field.strip_prefix("q=").is_some_and(|weight| weight.parse::<f32>() == Ok(0.0));
        fields.next().is_some_and(|name| name.eq_ignore_ascii_case(media_type)) && !fields.any(is_zero)
    })
}

fn number(value: &str, min: f64, max: f64) -> Option<f64> {
    value.parse().ok().filter(|number| (min..=max).contains(number))
}

/// `auto` is the source's own size.
fn side(value: &str) -> Result<Option<u32>, &'static str> {
    if value == "auto" {
        return Ok(None);
    }
    number(value, 1.0, f64::MAX).map(|pixels| Some(pixels.round() as u32)).ok_or("a number of pixels from 1")
}

/// With the names of CSS and sharp, which Astro passes on.
fn fit(value: &str) -> Result<Option<Fit>, &'static str> {
    Ok(match value {
        "scale-down" => None,
        "contain" | "inside" => Some(Fit::Contain),
        "cover" => Some(Fit::Cover),
        "outside" => Some(Fit::Outside),
        "crop" | "none" => Some(Fit::Crop),
        "pad" => Some(Fit::Pad),
        "squeeze" | "fill" => Some(Fit::Squeeze),
        _ => return Err("scale-down, contain, cover, crop, pad or squeeze"),
    })
}

fn gravity(value: &str) -> Result<Option<Gravity>, &'static str> {
    let coordinate = |text| number(text, 0.0, 1.0).map(|share| (share * 1_000.0).round() / 1_000.0);
    let (x, y) = match value {
        "auto" | "center" | "centre" => return Ok(None),
        "face" | "entropy" => return Err("a side or a point, because the content of a picture is not analysed"),
        "left" => (0.0, 0.5),
        "right" => (1.0, 0.5),
        "top" => (0.5, 0.0),
        "bottom" => (0.5, 1.0),
        _ => {
            let point = value.split_once('x').and_then(|(x, y)| coordinate(x).zip(coordinate(y)));
            point.ok_or("auto, left, right, top, bottom, or a point such as 0.5x0.2")?
        }
    };
    Ok(Some(Gravity { x, y }))
}

fn rotation(value: &str) -> Result<Option<u32>, &'static str> {
    match value.parse::<i32>().map(|degrees| degrees.rem_euclid(360).unsigned_abs()) {
        Ok(0) => Ok(None),
        Ok(degrees @ (90 | 180 | 270)) => Ok(Some(degrees)),
        _ => Err("90, 180 or 270"),
    }
}

fn flip(value: &str) -> Result<String, &'static str> {
    if matches!(value, "h" | "v" | "hv") { Ok(value.to_owned()) } else { Err("h, v or hv") }
}

fn trim(value: &str) -> Result<Trim, &'static str> {
    match value.split(';').map(str::parse).collect::<Result<Vec<u32>, _>>().as_deref() {
        Ok(&[top, right, bottom, left]) => Ok(Trim { top, right, bottom, left, ..Trim::default() }),
        _ => Err("pixels as TOP;RIGHT;BOTTOM;LEFT"),
    }
}

/// With the presets of Cloudflare and Astro.
fn quality(value: &str) -> Result<u32, &'static str> {
    Ok(match value {
        "low" | "mid" => 50,
        "medium-low" => 60,
        "medium-high" => 75,
        "high" => 85,
        "max" => 100,
        _ => number(value, 1.0, 100.0).ok_or("a number from 1 to 100")?.round() as u32,
    })
}

fn format(value: &str) -> Result<Option<Format>, &'static str> {
    Ok(match value.trim_prefix("image/") {
        "auto" => Some(Format::Auto),
        "jpeg" | "jpg" | "baseline-jpeg" => Some(Format::Jpeg),
        "png" => Some(Format::Png),
        // Every browser that shows AVIF also shows WebP.
        "webp" | "avif" => Some(Format::Webp),
        "gif" => Some(Format::Gif),
        // Astro asks for it if the source is one.
        "svg" => None,
        _ => return Err("auto, jpeg, png, webp or gif"),
    })
}
