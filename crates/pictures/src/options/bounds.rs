//! The nearest allowed result: by the function's lists, by size, and once a source has many variants.

use onrush_types::Pictures;

use super::{Fit, Output, Transform};

/// The longest side of a result that may be larger than its source.
const MAX_ENLARGED_SIDE: u32 = 4_096;

const DEFAULT_QUALITY: u32 = 80;

/// The sides of coarse variants.
const STEPS: [u32; 14] = [32, 64, 128, 256, 384, 512, 640, 828, 1_080, 1_280, 1_600, 2_048, 2_560, 3_840];

impl Output {
    /// Applies `widths` and `qualities`.
    pub(crate) fn restrict(&mut self, allowed: &Pictures) {
        for transform in &mut self.transforms {
            if let Some(width) = transform.width
                && let Some(listed) = round_up(width, &allowed.widths)
            {
                transform.round_width(width, listed);
            }
        }
        let wanted = self.quality.unwrap_or(DEFAULT_QUALITY);
        let nearest = allowed.qualities.iter().copied().min_by_key(|quality| quality.abs_diff(wanted));
        self.quality = nearest.or(self.quality);
    }

    /// The same with one of few widths, and the default quality.
    pub(crate) fn coarsen(&self) -> Self {
        Self { transforms: self.transforms.iter().map(Transform::coarsen).collect(), quality: None, ..self.clone() }
    }

    /// Whether it sets only a width and a format. A source has few such coarse variants.
    pub(crate) fn is_plain(&self) -> bool {
        match self.transforms.as_slice() {
            [] => true,
            [only] => *only == Transform { width: only.width, ..Transform::default() },
            _ => false,
        }
    }
}

impl Transform {
    pub(super) fn scale(&mut self, factor: f64) {
        for side in [&mut self.width, &mut self.height].into_iter().flatten() {
            *side = ((f64::from(*side) * factor).round() as u32).max(1);
        }
    }

    pub(super) fn limit_size(&mut self) {
        // Without a fit, the box only bounds the result, and its shape does not matter.
        let Some(fit) = self.fit else {
            self.width = self.width.map(|width| width.min(Pictures::MAX_SIDE));
            self.height = self.height.map(|height| height.min(Pictures::MAX_SIDE));
            return;
        };
        let limit = if fit == Fit::Crop { Pictures::MAX_SIDE } else { MAX_ENLARGED_SIDE };
        if let Some(longest) = self.width.max(self.height).filter(|longest| *longest > limit) {
            self.scale(f64::from(limit) / f64::from(longest));
        }
    }

    /// The height follows, so that the result keeps its shape.
    fn round_width(&mut self, width: u32, rounded: u32) {
        self.scale(f64::from(rounded) / f64::from(width));
        self.keeps_shape |= self.fit == Some(Fit::Crop) && rounded > width;
    }

    fn coarsen(&self) -> Self {
        let step = |side: Option<u32>| round_up(side?, &STEPS);
        let mut coarse = Self { width: step(self.width), height: step(self.height), ..self.clone() };
        match (self.width.zip(coarse.width), self.height) {
            (Some((width, step)), Some(_)) if self.fit.is_some() => {
                coarse = self.clone();
                coarse.round_width(width, step);
                coarse.limit_size();
            }
            (Some(_), Some(_)) => {}
            _ => coarse.fit = None,
        }
        coarse
    }
}

/// The next of `steps`, or the largest.
fn round_up(side: u32, steps: &[u32]) -> Option<u32> {
    let steps = steps.iter().copied();
    steps.clone().filter(|step| *step >= side).min().or_else(|| steps.max())
}
