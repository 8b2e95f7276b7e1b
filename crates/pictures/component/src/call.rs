//! Answers one request. The source is decoded once, for the output that needs the most pixels.

use onrush_picture_files::Header;
use serde::Serialize;

use crate::{
    error::{Error, Result},
    http::{Body, to_prefixed_json},
    master::{self, Master},
    render::{File, Motion, Plan},
    request::Request,
    source::{Decoded, Source},
    svg,
};

const MAX_OUTPUTS: usize = 64;

/// Of all outputs together, which stay in memory until the last one is made.
const MAX_OUTPUT_BYTES: usize = 64 << 20;

/// The JSON text of a reply. Its files are the outputs that were made, and then the master.
#[derive(Serialize)]
pub struct Summary {
    info: Info,
    /// Whether an original was decoded or rendered.
    decoded: bool,
    outputs: Vec<Outcome>,
    /// Its length.
    #[serde(skip_serializing_if = "Option::is_none")]
    master: Option<usize>,
}

/// The original, upright.
#[derive(Serialize)]
struct Info {
    format: &'static str,
    width: u32,
    height: u32,
    frames: usize,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Outcome {
    Made { r#type: &'static str, width: u32, height: u32, length: usize },
    Failed { error: Error },
}

/// The envelope of a reply.
pub struct Answer {
    head: Vec<u8>,
    files: Vec<File>,
    master: Option<Master>,
}

impl Answer {
    pub fn parts(&self) -> Vec<&[u8]> {
        let files = self.files.iter().map(|file| &file.bytes[..]);
        [&self.head[..]].into_iter().chain(files).chain(self.master.iter().flat_map(Master::parts)).collect()
    }
}

pub fn answer(body: &mut Body) -> Result<Answer> {
    let mut request: Request = body.read_json()?;
    if let Some(name) = &request.fonts_name {
        return Ok(Answer { head: svg::set_text(body, &request, name)?, files: Vec::new(), master: None });
    }
    let source = Source::read(body, &mut request)?;
    let (header, size, format) = (source.header().copied(), source.size(), source.media_type());
    let outputs = request.outputs.unwrap_or_default();
    if outputs.len() > MAX_OUTPUTS {
        return Err(Error::invalid_option(format!("too many outputs: expected at most {MAX_OUTPUTS}")));
    }
    let plan = |output| {
        let output = serde_json::from_value(output).map_err(|error| format!("invalid options: {error}"));
        Plan::new(output.map_err(Error::invalid_option)?, header.as_ref(), size)
    };
    let plans: Vec<_> = outputs.into_iter().map(plan).collect();

    let needs_pixels = plans.iter().flatten().any(|plan| plan.motion != Motion::Copied);
    let decoded = needs_pixels && !matches!(source, Source::Master(_) | Source::Avif { .. });
    let (results, master) = match source {
        Source::Svg(svg) => (make_all(plans, |plan| plan.render_svg(&svg)), None),
        Source::Avif { file, avif } => (make_all(plans, |plan| plan.render_avif(&file, &avif)), None),
        Source::Master(decoded) => (make_all(plans, |plan| plan.render(&decoded)), None),
        Source::File { file, header } => make_from_file(file, header, plans, request.master == Some(true))?,
    };

    let summary = Summary {
        info: Info { format, width: size.0, height: size.1, frames: header.map_or(1, |header| header.frames) },
        decoded,
        outputs: results.iter().map(describe).collect(),
        master: master.as_ref().map(|master| master.parts().iter().map(|part| part.len()).sum()),
    };
    Ok(Answer { head: to_prefixed_json(&summary), files: results.into_iter().flatten().collect(), master })
}

fn make_from_file(
    mut file: Vec<u8>,
    header: Header,
    plans: Vec<Result<Plan>>,
    wants_master: bool,
) -> Result<(Vec<Result<File>>, Option<Master>)> {
    let wants_master = wants_master && header.frames == 1;
    let stills = plans.iter().flatten().filter(|plan| plan.motion == Motion::Still);
    let scale = stills.map(|plan| plan.scale(header.size())).reduce(f64::max);
    let least = if wants_master { master::scale(&header) } else { 0.0 };
    let decoded = scale.map(|scale| Decoded::new(&file, header, scale.max(least))).transpose()?;
    if header.frames == 1 {
        // Its memory serves the outputs.
        file = Vec::new();
    }
    let results = make_all(plans, |plan| match &decoded {
        Some(decoded) if plan.motion == Motion::Still => plan.render(decoded),
        _ => plan.render_animation(&file, header),
    });
    Ok((results, decoded.filter(|_| wants_master).map(Master::new).transpose()?))
}

fn make_all(plans: Vec<Result<Plan>>, make: impl Fn(&Plan) -> Result<File>) -> Vec<Result<File>> {
    let mut results: Vec<Result<File>> = Vec::new();
    for plan in plans {
        let is_full = results.iter().flatten().map(|file| file.bytes.len()).sum::<usize>() > MAX_OUTPUT_BYTES;
        results.push(match plan {
            Ok(_) if is_full => Err(Error::too_large("too many large results at once: ask for this one again")),
            Ok(plan) => make(&plan),
            Err(error) => Err(error),
        });
    }
    results
}

fn describe(result: &Result<File>) -> Outcome {
    match result {
        Ok(File { bytes, media_type, size: (width, height) }) => {
            Outcome::Made { r#type: media_type, width: *width, height: *height, length: bytes.len() }
        }
        Err(error) => Outcome::Failed { error: error.clone() },
    }
}
