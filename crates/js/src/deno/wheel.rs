//! Downloads the wheel of a release, with the machine's certificate authorities and proxy, and unpacks its executable.

use std::{fs::File, io, path::Path, time::Duration};

use http::{Request, StatusCode};
use http_body_util::BodyExt as _;
use onrush_egress::{HttpClient, Transport, root_cause};
use onrush_types::Digest;
use rustls::{ClientConfig, RootCertStore};
use sha2::{Digest as _, Sha256};
use tokio::{io::AsyncWriteExt as _, task::spawn_blocking, time::timeout};
use zip::ZipArchive;

use super::DenoRelease;

/// How long the server may send nothing.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// Writes the executable to `target`. Meanwhile the wheel is a file without a name in `folder`.
pub(super) async fn download_executable(release: &DenoRelease, folder: &Path, target: &Path) -> io::Result<()> {
    let mut wheel = tokio::fs::File::from_std(tempfile::tempfile_in(folder)?);
    let downloaded = download(release, &mut wheel).await;
    downloaded.map_err(|error| io::Error::other(format!("the download of {} failed: {error}", release.url)))?;

    let (wheel, target) = (wheel.into_std().await, target.to_owned());
    spawn_blocking(move || unpack(wheel, &target)).await?
}

async fn download(release: &DenoRelease, file: &mut tokio::fs::File) -> io::Result<()> {
    let silent = |_| io::Error::other(format!("the server sent nothing for {IDLE_TIMEOUT:?}"));
    let request = Request::get(&release.url).body(String::new()).map_err(io::Error::other)?;
    let client = spawn_blocking(create_client).await??;
    let response = timeout(IDLE_TIMEOUT, client.request(request)).await.map_err(silent)?;
    let response = response.map_err(|error| io::Error::other(root_cause(&error).to_string()))?;
    if response.status() != StatusCode::OK {
        return Err(io::Error::other(format!("the status is {}", response.status())));
    }

    let mut body = response.into_body();
    let mut hasher = Sha256::new();
    let mut bytes = 0;
    while bytes <= release.wheel_bytes
        && let Some(frame) = timeout(IDLE_TIMEOUT, body.frame()).await.map_err(silent)?
    {
        let data = frame.map_err(io::Error::other)?.into_data().unwrap_or_default();
        bytes += data.len() as u64;
        hasher.update(&data);
        file.write_all(&data).await?;
    }
    file.flush().await?;
    if Digest(hasher.finalize().into()) == release.wheel {
        return Ok(());
    }
    Err(io::Error::other(format!("its sha256 is not {}, which this release pins", release.wheel)))
}

fn create_client() -> io::Result<HttpClient> {
    let mut authorities = RootCertStore::empty();
    authorities.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let builder = ClientConfig::builder_with_provider(onrush_egress::crypto_provider());
    let builder = builder.with_safe_default_protocol_versions().map_err(io::Error::other)?;
    Ok(Transport::Environment.into_client(builder.with_root_certificates(authorities).with_no_client_auth()))
}

fn unpack(wheel: File, target: &Path) -> io::Result<()> {
    let mut archive = ZipArchive::new(wheel)?;
    for index in 0..archive.len() {
        let mut entry = archive.by_index(index)?;
        if entry.name_raw().ends_with(b"/scripts/deno") {
            return io::copy(&mut entry, &mut File::create(target)?).map(drop);
        }
    }
    Err(io::Error::other("its wheel has no executable"))
}
