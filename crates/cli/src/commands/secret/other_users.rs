//! Projects without an environment meet in the default namespace, where one must not replace the secrets of another.

use onrush_types::{Code, SecretName};

use crate::{
    client::ApiClient,
    commands::{CommandContext, namespace_users::NamespaceUsers, routes::manifest_namespace},
    error::CliError,
    manifest_file,
};

/// Inside a project, refuses secrets that only other applications use, unless the namespace was named.
pub(super) async fn check_replacement(
    context: &CommandContext,
    client: &ApiClient,
    names: &[&SecretName],
) -> Result<(), CliError> {
    if context.namespace.is_some() {
        return Ok(());
    }
    let Some(manifest) = manifest_file::read_if_present() else {
        return Ok(());
    };

    let namespace = manifest_namespace(context)?;
    let users = NamespaceUsers::read(client, &namespace, &manifest).await?;
    for secret in users.list_secrets().await? {
        let is_replaced = names.iter().any(|name| name.name.as_str() == secret.name);
        let is_foreign = secret.functions.iter().all(|function| !users.is_own(function));
        if let Some(function) = secret.functions.first().filter(|_| is_replaced && is_foreign) {
            let why = format!(
                "the secret {} belongs to the function {function} of another project. Give this project a namespace \
                 with -n NAME or --env NAME; to replace the value for both, add -n {namespace}\nNo secret was set",
                secret.name
            );
            return Err(CliError::new(Code::Conflict, why));
        }
    }
    Ok(())
}
