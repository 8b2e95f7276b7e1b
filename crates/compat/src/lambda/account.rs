//! Reserved concurrency, and the limits of an account.

use std::{collections::BTreeMap, sync::Arc};

use onrush_api::Api;
use onrush_catalog::Command;
use serde::Deserialize;
use serde_json::json as document;

use super::{
    LambdaResult,
    reply::{json, no_content, to_lambda_error},
    request::{LambdaRequest, default_namespace},
};

/// An account has no limits of its own. Clients parse these values as integers of this size.
const UNLIMITED_CALLS: u64 = i32::MAX as u64;
const UNLIMITED_BYTES: u64 = 1 << 50;
/// The default of `unpacked-bytes`, and AWS's limit.
const UNZIPPED_BYTES: u64 = 250 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ConcurrencyDocument {
    reserved_concurrent_executions: u32,
}

pub(super) async fn put_concurrency(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let ConcurrencyDocument { reserved_concurrent_executions: cap } = request.document()?;
    set_cap(api, request, Some(cap)).await?;
    json(200, &document!({ "ReservedConcurrentExecutions": cap }))
}

pub(super) async fn delete_concurrency(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    set_cap(api, request, None).await?;
    no_content()
}

async fn set_cap(api: &Arc<Api>, request: &LambdaRequest, cap: Option<u32>) -> Result<(), onrush_lambda::LambdaError> {
    let name = request.readable_function(api, &request.unqualified_name()?).await?.name.clone();
    api.change(request.change_id(1), Command::SetCap { name, cap }).await.map(drop).map_err(to_lambda_error)
}

pub(super) async fn get_concurrency(api: &Arc<Api>, request: &LambdaRequest) -> LambdaResult {
    let function = request.readable_function(api, &request.unqualified_name()?).await?;
    match function.cap {
        Some(cap) => json(200, &document!({ "ReservedConcurrentExecutions": cap })),
        None => json(200, &document!({})),
    }
}

pub(super) async fn settings(api: &Arc<Api>) -> LambdaResult {
    let functions = api.list(Some(default_namespace()?), false).await.map_err(to_lambda_error)?;
    let reserved: u64 = functions.iter().filter_map(|function| function.cap).map(u64::from).sum();
    let versions = functions.iter().flat_map(|function| function.versions.values());
    let artifacts: BTreeMap<_, _> =
        versions.map(|version| (version.spec.artifact.digest, version.spec.artifact.size)).collect();
    json(
        200,
        &document!({
            "AccountLimit": {
                "TotalCodeSize": UNLIMITED_BYTES,
                "CodeSizeZipped": super::package::max_zip_bytes(api),
                "CodeSizeUnzipped": UNZIPPED_BYTES,
                "ConcurrentExecutions": UNLIMITED_CALLS,
                "UnreservedConcurrentExecutions": UNLIMITED_CALLS.saturating_sub(reserved),
            },
            "AccountUsage": { "TotalCodeSize": artifacts.values().sum::<u64>(), "FunctionCount": functions.len() },
        }),
    )
}
