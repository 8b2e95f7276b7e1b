//! Deployment packages: an image, or a zip with a program `bootstrap`, a handler or a WebAssembly component.

use std::{
    borrow::Cow,
    io::{Cursor, Read as _},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures::stream;
use onrush_api::{Api, operations::AnnouncedArtifact};
use onrush_lambda::{ErrorKind, LambdaError, LambdaOperation};
use onrush_types::{FunctionSpec, ImageRef, ManagedRuntime, RuntimeKind};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use zip::ZipArchive;

use super::{
    reply::to_lambda_error,
    request::{LambdaRequest, parse_json},
    settings::annotation_key,
};

const BOOTSTRAP: &str = "bootstrap";

/// Lambda accepts a fifth of this in a request.
const MAX_ZIP_BYTES: u64 = 256 << 20;
pub(super) const WASM_MAGIC: &[u8] = b"\0asm";

/// The contents of a deployment package.
pub(super) struct FunctionPackage {
    pub(super) runtime: RuntimeKind,
    managed: Option<ManagedRuntime>,
    /// The artifact: the zip itself for a program, otherwise the component from the zip.
    pub(super) artifact: Bytes,
    /// sha256 of the zip in base64, which clients compare.
    pub(super) sha256: String,
    /// Size of the zip in bytes.
    pub(super) size: usize,
}

/// The members of a request that describe code.
#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct CodeDocument<'a> {
    /// Borrowed, because it is large.
    #[serde(borrow)]
    zip_file: Cow<'a, str>,
    s3_bucket: Option<String>,
    image_uri: Option<String>,
    #[serde(rename = "SourceKMSKeyArn")]
    source_key: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CreateDocument<'a> {
    #[serde(borrow)]
    code: CodeDocument<'a>,
}

impl FunctionPackage {
    /// Stores the package on this node, and makes it the code of a spec.
    async fn store(self, api: &Api, spec: &mut FunctionSpec) -> Result<(), LambdaError> {
        let announced = AnnouncedArtifact { digest: None, size: Some(self.artifact.len() as u64), sends_all: true };
        let stored = api.store_artifact(announced, Box::pin(stream::iter([Ok(self.artifact)]))).await;
        spec.artifact = stored.map_err(to_lambda_error)?;
        spec.runtime = self.runtime;
        spec.process.managed = self.managed;
        // The artifact may be a part of the zip.
        spec.annotations.insert(annotation_key("CodeSha256"), self.sha256);
        spec.annotations.insert(annotation_key("CodeSize"), self.size.to_string());
        Ok(())
    }
}

/// The settings that decide how a zip runs.
#[derive(Default)]
pub(super) struct EntrySettings {
    pub(super) handler: Option<String>,
    /// None if `Runtime` names no managed runtime that Onrush has.
    pub(super) managed: Option<ManagedRuntime>,
}

/// The code of a request.
enum RequestedCode {
    Zip(FunctionPackage),
    Image(String),
}

/// Stores the zip of a request, or pulls its image, and makes it the code of a spec.
pub(super) async fn replace_code(
    api: &Api,
    request: &LambdaRequest,
    entry: EntrySettings,
    spec: &mut FunctionSpec,
) -> Result<(), LambdaError> {
    let body = request.body.clone();
    let most = max_zip_bytes(api);
    let is_nested = request.path.operation == LambdaOperation::CreateFunction;
    let code = tokio::task::spawn_blocking(move || read_code(&body, is_nested, &entry, most)).await;
    let code = code.map_err(|error| LambdaError::new(ErrorKind::Service, error.to_string()))??;

    (spec.process.image, spec.process.managed) = (None, None);
    match code {
        RequestedCode::Zip(package) => package.store(api, spec).await?,
        RequestedCode::Image(uri) => {
            let image = api.pull_image(&uri).await.map_err(to_lambda_error)?;
            (spec.runtime, spec.artifact) = (RuntimeKind::Process, image.config);
            spec.process.image = Some(Box::new(ImageRef { reference: uri, ..image }));
            spec.annotations
                .retain(|key, _| *key != annotation_key("CodeSha256") && *key != annotation_key("CodeSize"));
        }
    }
    if spec.process.managed.is_none() {
        (spec.process.handler, spec.process.dependencies) = (None, None);
    }
    Ok(())
}

/// Maximum size of a zip in a request, which is kept in memory.
pub(super) fn max_zip_bytes(api: &Api) -> u64 {
    api.config().max_artifact.min(MAX_ZIP_BYTES)
}

/// Parses the document a second time, which is cheaper than a copy of the code. Blocks.
fn read_code(body: &Bytes, is_nested: bool, entry: &EntrySettings, most: u64) -> Result<RequestedCode, LambdaError> {
    let document: CodeDocument<'_> =
        if is_nested { parse_json::<CreateDocument<'_>>(body)?.code } else { parse_json(body)? };
    if document.s3_bucket.is_some() {
        let why = "Code: send the package itself as ZipFile; Onrush does not fetch from S3";
        return Err(LambdaError::invalid_parameter(why));
    }
    if document.source_key.is_some_and(|key| !key.is_empty()) {
        let why = "SourceKMSKeyArn: packages are not encrypted with keys of KMS. Remove the setting";
        return Err(LambdaError::invalid_parameter(why));
    }
    match (document.image_uri, &*document.zip_file) {
        (None, "") => Err(LambdaError::invalid_parameter("Please provide a source for function code.")),
        (None, zip) => unpack(zip, entry, most).map(RequestedCode::Zip),
        (Some(uri), "") => Ok(RequestedCode::Image(uri)),
        (Some(_), _) => Err(LambdaError::invalid_parameter("Code: expected either ZipFile or ImageUri, not both")),
    }
}

/// Unpacks a package in base64. The handler selects the component if there are several. Blocks.
fn unpack(encoded: &str, settings: &EntrySettings, most: u64) -> Result<FunctionPackage, LambdaError> {
    let unreadable = || {
        LambdaError::invalid_parameter(
            "Could not unzip uploaded file. Please check your file, then try to upload again.",
        )
    };
    let zip = Bytes::from(STANDARD.decode(encoded).map_err(|_| unreadable())?);
    if zip.len() as u64 > most {
        return Err(LambdaError::new(
            ErrorKind::RequestEntityTooLarge,
            format!("Zipped size must be smaller than {most} bytes"),
        ));
    }
    let mut archive = ZipArchive::new(Cursor::new(&zip)).map_err(|_| unreadable())?;
    let sha256 = STANDARD.encode(Sha256::digest(&zip));
    let size = zip.len();
    let mut components = Vec::new();
    let mut has_sources = false;
    for index in 0..archive.len() {
        let entry = archive.by_index_raw(index).map_err(|_| unreadable())?;
        let name = entry.name().map_err(|_| unreadable())?.into_owned();
        if name == BOOTSTRAP {
            drop(entry);
            return Ok(FunctionPackage { runtime: RuntimeKind::Process, managed: None, artifact: zip, sha256, size });
        }
        has_sources |= [".py", ".js", ".mjs", ".cjs"].iter().any(|suffix| name.ends_with(suffix));
        if name.ends_with(".wasm") {
            components.push((index, name));
        }
    }
    let named = components.iter().find(|(_, name)| Some(name) == settings.handler.as_ref());
    // Libraries contain WebAssembly too.
    if settings.managed.is_some() && named.is_none() && (has_sources || components.is_empty()) {
        let managed = settings.managed;
        return Ok(FunctionPackage { runtime: RuntimeKind::Process, managed, artifact: zip.clone(), sha256, size });
    }
    let chosen = named.or(components.first().filter(|_| components.len() == 1));
    let Some((index, name)) = chosen else { return Err(no_entry_point(&components)) };
    let entry = archive.by_index(*index).map_err(|_| unreadable())?;
    let mut component = Vec::new();
    entry.take(most + 1).read_to_end(&mut component).map_err(|_| unreadable())?;
    if component.len() as u64 > most {
        return Err(LambdaError::invalid_parameter(format!("Unzipped size must be smaller than {most} bytes")));
    }
    if !component.starts_with(WASM_MAGIC) {
        return Err(LambdaError::invalid_parameter(format!("{name:?} in the package is not a WebAssembly component")));
    }
    Ok(FunctionPackage { runtime: RuntimeKind::Wasm, managed: None, artifact: component.into(), sha256, size })
}

fn no_entry_point(components: &[(usize, String)]) -> LambdaError {
    if components.is_empty() {
        return LambdaError::invalid_parameter(
            "The package has neither an executable file \"bootstrap\" at its top nor a WebAssembly component (*.wasm). \
             The managed runtimes are python3.x and nodejsNN.x; for another one, use an image, or put the runtime into \
             the package, as for provided.al2023",
        );
    }
    let names: Vec<_> = components.iter().map(|(_, name)| name.as_str()).collect();
    LambdaError::invalid_parameter(format!(
        "The package has several components: {}. Name one of them as the handler",
        names.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use zip::{ZipWriter, write::SimpleFileOptions};

    use super::*;

    fn unpack_for(encoded: &str, handler: Option<&str>, most: u64) -> Result<FunctionPackage, LambdaError> {
        unpack(encoded, &EntrySettings { handler: handler.map(str::to_owned), managed: None }, most)
    }

    fn package(files: &[(&str, &[u8])]) -> String {
        let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
        for (name, content) in files {
            zip.start_file(*name, SimpleFileOptions::default()).unwrap();
            zip.write_all(content).unwrap();
        }
        STANDARD.encode(zip.finish().unwrap().into_inner())
    }

    fn refused(files: &[(&str, &[u8])], handler: Option<&str>) -> String {
        unpack_for(&package(files), handler, 1 << 10).map(|_| ()).unwrap_err().message
    }

    #[test]
    fn a_package_contains_a_program_or_a_component() {
        let program =
            unpack_for(&package(&[("a.wasm", b"\0asm"), ("bootstrap", b"#!/bin/sh")]), None, 1 << 10).unwrap();
        assert_eq!((program.runtime, program.artifact.len()), (RuntimeKind::Process, program.size));
        let component = unpack_for(&package(&[("lib/f.wasm", b"\0asm1"), ("readme", b"")]), None, 1 << 10).unwrap();
        assert_eq!((component.runtime, &*component.artifact), (RuntimeKind::Wasm, b"\0asm1".as_slice()));
        assert_ne!(component.sha256, program.sha256);
        let two: &[(&str, &[u8])] = &[("a.wasm", b"\0asma"), ("b.wasm", b"\0asmb")];
        assert_eq!(&*unpack_for(&package(two), Some("b.wasm"), 1 << 10).unwrap().artifact, b"\0asmb");
        assert!(refused(two, None).contains("a.wasm, b.wasm"));
    }

    #[test]
    fn invalid_packages_are_refused_with_a_reason() {
        assert!(refused(&[("index.py", b"")], None).contains("The managed runtimes are"));
        assert!(refused(&[("f.wasm", b"text")], None).contains("not a WebAssembly component"));
        assert!(refused(&[("f.wasm", &[b"\0asm".as_slice(), &[0; 2_000]].concat())], None).contains("Unzipped size"));
        for text in ["", "not base64!", &STANDARD.encode("not a zip")] {
            let refused = unpack_for(text, None, 1 << 10).map(|_| ()).unwrap_err();
            assert!(refused.message.starts_with("Could not unzip"), "{refused}");
        }
        let large = unpack_for(&STANDARD.encode([0; 2_000]), None, 1 << 10).map(|_| ()).unwrap_err();
        assert_eq!(large.status(), 413);
    }
}
