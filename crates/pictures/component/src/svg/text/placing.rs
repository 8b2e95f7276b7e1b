//! Places shaped clusters as SVG does: by positions, anchors, baselines, lengths and paths.
//!
//! Vertical text is placed as if it were horizontal, and then turned.

use std::{f64::consts::FRAC_PI_2, ops::Range};

use kurbo::{Affine, Vec2};

use super::{
    content::{Character, Content, Span, Stretch},
    fonts::Fonts,
    lines::{self, Cluster, Line, is_upright},
};
use crate::error::{Error, Result};

/// How far the middle of an ideograph is above its baseline, in ems.
const IDEOGRAPH_MIDDLE: f32 = 0.38;

pub struct Placed<'f> {
    pub cluster: Cluster<'f>,
    /// From the start of its baseline to the space of its `<text>`.
    pub frame: Affine,
}

pub fn place<'f>(content: &Content<'_>, fonts: &'f Fonts) -> Result<Vec<Placed<'f>>> {
    let curve = |character: &Character| content.spans[character.span].curve;
    let continues = |last: &Character, next: &Character| {
        !next.is_start || (next.position[..2] == [None; 2] && curve(last) == curve(next))
    };
    let mut placed = Vec::new();
    let (mut pen, mut start) = ([0.0; 2], 0);
    for characters in content.characters.chunk_by(continues) {
        let chunk = Chunk { content, characters, start, is_vertical: content.spans[0].style.is_vertical() };
        pen = chunk.place(lines::set(content, characters, fonts), pen, &mut placed)?;
        start += characters.len();
    }
    Ok(placed)
}

/// The characters from one absolute position to the next.
struct Chunk<'c> {
    content: &'c Content<'c>,
    characters: &'c [Character],
    /// The index of the first in the content.
    start: usize,
    is_vertical: bool,
}

impl Chunk<'_> {
    /// Begins at `pen` unless it has a position, and returns where it ends.
    fn place<'f>(&self, lines: Vec<Line<'f>>, pen: [f32; 2], placed: &mut Vec<Placed<'f>>) -> Result<[f32; 2]> {
        let first = &self.characters[0];
        let Span { style, curve, .. } = &self.content.spans[first.span];
        let curve = curve.map(|index| &self.content.curves[index]);
        let [along, across] = self.in_line(first.position[0], first.position[1]);
        let origin = match curve {
            Some(_) => [along.unwrap_or_default(), 0.0],
            None => [along.unwrap_or(pen[0]), across.unwrap_or(pen[1])],
        };
        let share_before = match (style.get("text-anchor"), style.is_rtl()) {
            ("middle", _) => 0.5,
            ("end", false) => 1.0,
            ("end", true) | (_, false) => 0.0,
            (_, true) => 1.0,
        };
        let shifts = self.sum_shifts();
        let mut end = origin;
        for mut line in lines {
            let scales = self.stretch(&mut line)?;
            let indices = || line.clusters.iter().map(|cluster| cluster.index.min(shifts.len() - 1));
            let [start_shift, end_shift] = [indices().min(), indices().max()].map(|it| shifts[it.unwrap_or(0)]);
            let width = line.width + end_shift[0] - start_shift[0];
            let left = origin[0] - width * share_before;
            let pen_along = origin[0] + start_shift[0] + if style.is_rtl() { -width } else { width };
            end = [pen_along, origin[1] + line.baseline + end_shift[1]];

            for (cluster, scale) in line.clusters.into_iter().zip(scales) {
                let shift = shifts[cluster.index.min(shifts.len() - 1)];
                let (x, y) = (left + cluster.x + shift[0], origin[1] + line.baseline + shift[1]);
                let on_line = match curve {
                    Some(curve) => curve.frame(x, cluster.advance * scale).map(|it| it * translate(0.0, y)),
                    None if self.is_vertical => Some(Affine::rotate(FRAC_PI_2) * translate(x, y)),
                    None => Some(translate(x, y)),
                };
                let Some(on_line) = on_line else { continue };
                let frame = on_line * Affine::scale_non_uniform(scale.into(), 1.0) * self.turn(&cluster);
                if curve.is_some() && !self.is_vertical {
                    let after = on_line * kurbo::Point::new(cluster.advance.into(), 0.0);
                    end = [after.x as f32, after.y as f32];
                }
                placed.push(Placed { cluster, frame });
            }
        }
        Ok(end)
    }

    /// From `x` and `y` to distances along the line and below it.
    fn in_line(&self, x: Option<f32>, y: Option<f32>) -> [Option<f32>; 2] {
        if self.is_vertical { [y, x.map(|x| -x)] } else { [x, y] }
    }

    /// For each character, its `dx` and `dy` with those before it.
    fn sum_shifts(&self) -> Vec<[f32; 2]> {
        let mut sum = [0.0; 2];
        let add = |character: &Character| {
            let [along, across] = self.in_line(character.position[2], character.position[3]);
            sum = [sum[0] + along.unwrap_or_default(), sum[1] + across.unwrap_or_default()];
            sum
        };
        self.characters.iter().map(add).collect()
    }

    /// Applies each `textLength`. Returns how much wider the glyphs of each cluster become.
    fn stretch(&self, line: &mut Line<'_>) -> Result<Vec<f32>> {
        let mut scales = vec![1.0; line.clusters.len()];
        let own = self.start..self.start + self.characters.len();
        for Stretch { characters, length, scales_glyphs } in &self.content.stretches {
            let is_inside = |cluster: &Cluster<'_>| characters.contains(&(self.start + cluster.index));
            if characters.start >= own.end || characters.end <= own.start {
                continue;
            }
            let Some(first) = line.clusters.iter().position(is_inside) else { continue };
            let last = line.clusters.iter().rposition(is_inside).unwrap_or(first);
            if self.content.wrap.is_some() || !covers(&own, characters, self.content.characters.len()) {
                return Err(Error::unsupported_text("a textLength for several lines or positions"));
            }
            let left = line.clusters[first].x;
            let width = line.clusters[last].x + line.clusters[last].advance * scales[last] - left;
            if width <= 0.0 || (first == last && !scales_glyphs) {
                continue;
            }
            for (index, cluster) in line.clusters.iter_mut().enumerate().skip(first) {
                if index > last {
                    cluster.x += length - width;
                } else if *scales_glyphs {
                    cluster.x = left + (cluster.x - left) * length / width;
                    scales[index] *= length / width;
                } else {
                    cluster.x += (length - width) * (index - first) as f32 / (last - first) as f32;
                }
            }
            line.width += length - width;
        }
        Ok(scales)
    }

    /// Applies `rotate` and the baselines, and sets ideographs of vertical text upright.
    fn turn(&self, cluster: &Cluster<'_>) -> Affine {
        let Span { metrics, baseline, shift, style, .. } = &self.content.spans[cluster.first.span];
        let central = f32::midpoint(metrics.ascent, metrics.descent);
        let height = match *baseline {
            "text-before-edge" | "before-edge" | "text-top" => metrics.ascent,
            "text-after-edge" | "after-edge" | "text-bottom" | "ideographic" => metrics.descent,
            "hanging" => metrics.ascent * 0.8,
            "mathematical" => metrics.ascent * 0.5,
            "middle" => metrics.x_height * 0.5,
            "central" => central,
            "alphabetic" => 0.0,
            _ if self.is_vertical => central,
            _ => 0.0,
        };
        let angle = cluster.first.position[4].unwrap_or_default().to_radians();
        let turned = translate(0.0, (height - shift / style.size) * cluster.size) * Affine::rotate(angle.into());
        if !(self.is_vertical && is_upright(&cluster.first)) {
            return turned;
        }
        let half = (cluster.advance - style.letter_spacing * cluster.size / style.size) / 2.0;
        let upright = Affine::rotate(-FRAC_PI_2) * translate(-half, IDEOGRAPH_MIDDLE * cluster.size);
        turned * translate(half, -central * cluster.size) * upright
    }
}

/// Whether `outer` has all of `inner` that lies before `end`.
fn covers(outer: &Range<usize>, inner: &Range<usize>, end: usize) -> bool {
    outer.start <= inner.start && inner.end.min(end) <= outer.end
}

fn translate(x: f32, y: f32) -> Affine {
    Affine::translate(Vec2::new(x.into(), y.into()))
}
