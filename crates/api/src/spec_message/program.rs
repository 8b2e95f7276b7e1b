//! The parts of a spec that only programs have.

use onrush_proto::v1;
use onrush_types::{Affinity, ArtifactRef, ImageRef};

use crate::{ApiError, parse::field};

pub(crate) fn artifact_from_wire(wire: v1::Artifact) -> Result<ArtifactRef, ApiError> {
    Ok(ArtifactRef { digest: field("digest", &wire.digest)?, size: wire.size })
}

pub(crate) fn artifact_to_wire(artifact: ArtifactRef) -> v1::Artifact {
    v1::Artifact { digest: artifact.digest.to_string(), size: artifact.size }
}

pub(crate) fn image_from_wire(wire: v1::Image) -> Result<ImageRef, ApiError> {
    let config = wire.config.ok_or_else(|| ApiError::bad_request("image: its config is missing"))?;
    Ok(ImageRef {
        reference: wire.reference,
        config: artifact_from_wire(config)?,
        layers: wire.layers.into_iter().map(artifact_from_wire).collect::<Result<_, _>>()?,
    })
}

pub(super) fn image_to_wire(image: &ImageRef) -> v1::Image {
    let layers = image.layers.iter().copied().map(artifact_to_wire).collect();
    v1::Image { reference: image.reference.clone(), config: Some(artifact_to_wire(image.config)), layers }
}

/// Refuses values that the settings cannot hold.
pub(super) fn check_settings(wire: &v1::FunctionSpec) -> Result<(), ApiError> {
    if !wire.engine.is_empty() {
        wire.engine.parse::<onrush_types::ScriptEngine>().map_err(ApiError::bad_request)?;
    }
    if u16::try_from(wire.port).is_err() {
        return Err(ApiError::bad_request("port: must be between 1 and 65535"));
    }
    if wire.affinity.as_ref().is_some_and(|affinity| affinity.cookie.is_empty() == affinity.header.is_empty()) {
        return Err(ApiError::bad_request("affinity: expected either a cookie or a header"));
    }
    Ok(())
}

pub(super) fn affinity_from_wire(wire: v1::Affinity) -> Option<Affinity> {
    let cookie = (!wire.cookie.is_empty()).then_some(Affinity::Cookie(wire.cookie));
    cookie.or((!wire.header.is_empty()).then_some(Affinity::Header(wire.header)))
}

pub(super) fn affinity_to_wire(affinity: Affinity) -> v1::Affinity {
    match affinity {
        Affinity::Cookie(cookie) => v1::Affinity { cookie, header: String::new() },
        Affinity::Header(header) => v1::Affinity { cookie: String::new(), header },
    }
}
