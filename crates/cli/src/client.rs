//! The connection to the API of a node, and names of functions and routes as users write them.

mod failover; // the other nodes of a saved context
mod starting_node; // waits for a node that is starting

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

pub(crate) use onrush_client::ApiClient;
use onrush_client::{ClientError, ClientOptions};
use onrush_types::{
    Code, DEFAULT_NAMESPACE, FunctionName, FunctionRef, Label, Qualifier, RouteName, decode_text, trim_token,
};

use self::failover::ContextNodes;
pub(crate) use self::failover::list_node_addresses;
use crate::{
    args::{Cli, DEFAULT_API},
    contexts::{Contexts, LOCAL},
    error::CliError,
};

/// `--api`, `--token` and `--ca`.
#[derive(Debug, Clone)]
pub(crate) struct ConnectionOptions {
    api: String,
    token: Option<String>,
    ca: Option<PathBuf>,
    /// The saved context that they are from.
    context: Option<Arc<ContextNodes>>,
}

impl ConnectionOptions {
    pub(crate) fn new(cli: &Cli) -> Self {
        Self { api: cli.api(), token: cli.global.token.clone(), ca: cli.global.ca.clone(), context: None }
    }

    /// The options with a saved context as their default, and that context's namespace. A named address gets no saved
    /// token, which may be for another cluster.
    pub(crate) fn with_context(cli: &Cli) -> Result<(Self, Option<String>), CliError> {
        let flags = Self::new(cli);
        match (cli.named_api(), &cli.global.context) {
            _ if !cli.is_client() => return Ok((flags, None)),
            (Some(_), None) => return Ok((flags, None)),
            (Some(_), Some(_)) => {
                return Err(CliError::Usage("--context and --api (or ONRUSH_API) exclude each other".to_owned()));
            }
            (None, _) => {}
        }

        let contexts = Contexts::read()?;
        let name = cli.global.context.as_deref().unwrap_or(contexts.current_name());
        let saved = contexts.find(name)?;
        let context = (name != LOCAL).then(|| Arc::new(ContextNodes::new(name, &saved)));
        Ok((
            Self { api: saved.api, token: flags.token.or(saved.token), ca: flags.ca.or(saved.ca), context },
            saved.namespace,
        ))
    }

    /// The same with another token.
    pub(crate) fn with_token(&self, token: Option<String>) -> Self {
        Self { token, ..self.clone() }
    }

    /// The token itself, also if it was given as `@FILE`.
    pub(crate) fn read_token(&self) -> Result<Option<String>, CliError> {
        self.token.as_deref().map(read_token).transpose()
    }

    pub(crate) fn ca(&self) -> Option<&Path> {
        self.ca.as_deref()
    }

    /// Names the cluster.
    pub(crate) fn describe(&self) -> String {
        match &self.context {
            Some(context) => format!("the context {} ({})", context.name, self.api),
            None if self.is_default() => format!("the context {LOCAL} ({})", self.api),
            None => format!("the cluster at {}", self.api),
        }
    }

    /// The same for the API of another node.
    pub(crate) fn with_api(&self, api: &str) -> Self {
        Self { api: api.to_owned(), context: None, ..self.clone() }
    }

    /// Whether the options are from a context that `onrush login` has saved.
    pub(crate) const fn is_saved(&self) -> bool {
        self.context.is_some()
    }

    /// Whether the user has named no node.
    pub(crate) fn is_default(&self) -> bool {
        self.api == DEFAULT_API
    }

    /// The port of the API, if it is on this machine and may belong to `onrush dev`.
    pub(crate) fn loopback_port(&self) -> Option<u16> {
        let address = self.api.trim_start_matches("http://").trim_end_matches('/');
        let (host, port) = address.rsplit_once(':').unwrap_or((address, "7070"));
        port.parse().ok().filter(|_| ["127.0.0.1", "localhost"].contains(&host))
    }

    /// Connects to the API. The connection to a private cluster is opened with the first request.
    ///
    /// # Errors
    /// An option is invalid, or no node answers.
    pub(crate) async fn connect(&self) -> Result<ApiClient, CliError> {
        match &self.context {
            Some(context) => Box::pin(context.connect(self)).await,
            None => self.connect_to(&self.api).await,
        }
    }

    async fn connect_to(&self, api: &str) -> Result<ApiClient, CliError> {
        if api.trim().is_empty() {
            return Err(CliError::Usage("--api: is empty: expected HOST[:PORT] or a URL".to_owned()));
        }
        let options = ClientOptions { api: api.to_owned(), token: self.read_token()?, ca: self.ca.clone() };
        Ok(ApiClient::connect(&options).await?)
    }

    /// Adds the address, and what to do, to an error of a connection.
    pub(crate) fn explain(&self, error: CliError) -> CliError {
        match error {
            CliError::Unreachable(why) if self.context.is_none() => no_node_error(&self.api, &why),
            CliError::Unreachable(why) => {
                let advice = "If the cluster has moved or was restored, run `onrush login` again";
                CliError::new(Code::Unavailable, format!("no node of {} responds ({why}). {advice}", self.describe()))
            }
            other => other,
        }
    }

    /// Whether the options are for a private cluster.
    pub(crate) fn is_private(&self) -> bool {
        if self.ca.is_some() {
            return true;
        }
        let text = self.token.as_deref().and_then(|token| read_token(token).ok());
        text.is_some_and(|text| text.contains("onrush-"))
    }
}

/// Reads the value of `--token`: a token, or `@FILE`.
fn read_token(argument: &str) -> Result<String, CliError> {
    let Some(file) = argument.strip_prefix('@') else {
        if !argument.contains("onrush-") && Path::new(argument).is_file() {
            let why = format!("--token: {argument} is a file; write @{argument} to use the token in it");
            return Err(CliError::Usage(why));
        }
        return Ok(trim_token(argument).to_owned());
    };
    let text = std::fs::read(file).and_then(decode_text);
    let text = text.map_err(|error| CliError::Usage(format!("--token: {file}: {error}")))?;
    Ok(trim_token(&text).to_owned())
}

/// Words the errors of the client in terms of flags.
impl From<ClientError> for CliError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::InvalidAddress(why) => Self::Usage(format!("--api: {why}")),
            ClientError::InvalidToken(why) => Self::Usage(format!("--token: {why}")),
            ClientError::InvalidAuthority(why) => Self::Usage(format!("--ca: {why}")),
            ClientError::TokenRequired => {
                Self::Usage("--api: a private cluster requires a token: --token or ONRUSH_TOKEN".to_owned())
            }
            ClientError::AuthorityRequired => Self::Usage(
                "--token: a token of an identity provider does not identify the cluster: add --ca FILE with the \
                 cluster's ca.pem, which is in the data directory of each node"
                    .to_owned(),
            ),
            ClientError::InvalidArgument(why) => Self::Usage(why),
            ClientError::Unreachable { api, why } => no_node_error(&api, &why),
            ClientError::Grpc(status) => Self::from(status),
            ClientError::Failed { code, message } => Self::Failed { code, message },
        }
    }
}

fn no_node_error(api: &str, why: &str) -> CliError {
    let message = format!(
        "no node answers at {api} ({why}). Start one with `onrush dev`, or name another node with --api or ONRUSH_API. \
         A private cluster requires a token: --token or ONRUSH_TOKEN"
    );
    CliError::new(Code::Unavailable, message)
}

/// Parses `NAME[.NAMESPACE][@VERSION]`. The default for the namespace is `namespace`, or else `default`.
pub(crate) fn parse_function_ref(text: &str, namespace: Option<&str>) -> Result<FunctionRef, CliError> {
    if text.contains('/') {
        return Err(CliError::Usage(explain_path(text)));
    }
    let namespace = namespace.unwrap_or(DEFAULT_NAMESPACE);
    let namespace: Label = namespace.parse().map_err(|error| CliError::Usage(format!("--namespace: {error}")))?;
    FunctionRef::parse_in(text, &namespace).map_err(|error| CliError::Usage(error.to_string()))
}

/// The error for a URL or a path instead of a name, such as the URL that `onrush up` prints.
fn explain_path(text: &str) -> String {
    let hint = match text.split_once("/function/") {
        Some((_, rest)) => format!("; write {}", rest.split(['/', '?', '#']).next().unwrap_or(rest)),
        None if text.contains("://") => String::new(),
        None => "; the path of a call goes into --path".to_owned(),
    };
    format!("invalid name {text:?}: expected a name such as hello, not a URL or a path{hint}")
}

/// Parses `NAME[.NAMESPACE]` of a route.
pub(crate) fn parse_route_name(text: &str, namespace: Option<&str>) -> Result<RouteName, CliError> {
    let FunctionRef { function, qualifier } = parse_function_ref(text, namespace)?;
    if qualifier != Qualifier::Latest || text.contains('@') {
        return Err(CliError::Usage(format!("invalid route {text:?}: routes have no versions")));
    }
    Ok(RouteName::new(function.namespace, function.name))
}

/// Parses `NAME[.NAMESPACE]` of a function. A version is refused: `remove hello@1` must not remove all versions.
pub(crate) fn parse_function_name(text: &str, namespace: Option<&str>) -> Result<FunctionName, CliError> {
    let FunctionRef { function, qualifier } = parse_function_ref(text, namespace)?;
    match qualifier {
        Qualifier::Latest => Ok(function),
        Qualifier::Version(_) | Qualifier::Alias(_) => {
            let name = text.split('@').next().unwrap_or(text);
            Err(CliError::Usage(format!(
                "invalid function {text:?}: this command applies to all versions; write {name}"
            )))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use onrush_trust::{Fingerprint, Token, TokenKind};

    use super::*;

    #[test]
    fn function_names_are_parsed_without_a_version() {
        assert_eq!(parse_function_name("a", None).unwrap().to_string(), "a.default");
        assert_eq!(parse_function_name("a.shop", Some("other")).unwrap().to_string(), "a.shop");
        for invalid in ["a@1", "a.shop@live", "A_b", "a.b.c"] {
            assert!(matches!(parse_function_name(invalid, None), Err(CliError::Usage(_))), "{invalid}");
        }
    }

    #[test]
    fn a_token_from_windows_is_the_same_token() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "\u{feff}onrush-token.a \r\n\r\n";
        assert_eq!(read_token(text).unwrap(), "onrush-token.a");
        for bytes in [text.as_bytes().to_vec(), text.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
            std::fs::write(&file, bytes).unwrap();
            assert_eq!(read_token(&format!("@{}", file.path().display())).unwrap(), "onrush-token.a");
        }
    }

    #[test]
    fn route_names_are_parsed_with_their_namespace() {
        assert_eq!(parse_route_name("a", Some("shop")).unwrap().to_string(), "a.shop");
        assert_eq!(parse_route_name("a.other", Some("shop")).unwrap().to_string(), "a.other");
        for invalid in ["a@1", "a@latest", "A_b", "a.b.c"] {
            assert!(matches!(parse_route_name(invalid, None), Err(CliError::Usage(_))), "{invalid}");
        }
    }

    #[test]
    fn a_url_instead_of_a_name_is_explained() {
        for (text, hint) in [
            ("http://127.0.0.1:8080/function/hello", "not a URL or a path; write hello"),
            ("http://127.0.0.1:8080/function/hello/there?x", "; write hello"),
            ("https://example.com/hello", "not a URL"),
            ("hello/there", "--path"),
        ] {
            let Err(CliError::Usage(why)) = parse_function_ref(text, None) else { panic!("{text} is accepted") };
            assert!(why.contains(hint), "{text}: {why}");
        }
    }

    #[tokio::test]
    async fn the_error_for_an_unreachable_node_says_how_to_start_one() {
        let secret = onrush_trust::Secret::random().unwrap();
        let authority = Fingerprint::of(b"authority");
        let token = Token { kind: TokenKind::Access, name: "ci".parse().unwrap(), secret, authority };
        for token in [None, Some(token.to_text())] {
            let options = ConnectionOptions { api: "127.0.0.1:1".to_owned(), token, ca: None, context: None };
            // The connection to a private cluster is opened with the first request.
            let status = async { options.connect().await?.status().await.map_err(CliError::from) };
            let result = status.await.map_err(|error| options.explain(error));
            let Err(CliError::Failed { code, message }) = result else { panic!("a node answered") };
            assert_eq!(code, Code::Unavailable);
            assert!(message.contains("onrush dev") && message.contains("127.0.0.1:1"), "{message}");
        }
    }

    #[tokio::test]
    async fn a_command_fails_if_the_node_does_not_respond() {
        // The kernel accepts connections, but the process never reads from them.
        let unresponsive = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let api = unresponsive.local_addr().unwrap().to_string();
        let client = ConnectionOptions { api, token: None, ca: None, context: None }.connect().await.unwrap();
        tokio::time::pause();
        let status = tokio::time::timeout(Duration::from_secs(60), client.status()).await;
        assert!(status.expect("the command has its own time limit").is_err());
    }
}
