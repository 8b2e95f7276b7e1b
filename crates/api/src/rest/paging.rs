//! Pages of the catalog's lists, which are ordered by namespace and name.

use std::num::NonZeroU16;

use onrush_types::Label;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{ApiError, parse};

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct PageQuery {
    /// Includes all committed changes, which needs a quorum. Otherwise the node answers from its own replica.
    pub(super) fresh: bool,
    /// The last entry of the previous page, as `NAME.NAMESPACE`. In the list of one namespace, `NAME` is enough.
    after: String,
    /// The maximum number of entries; all without it. A shorter page is the last one.
    #[param(value_type = Option<u16>, minimum = 1, maximum = 65535)]
    limit: Option<NonZeroU16>,
}

impl PageQuery {
    /// The requested part of a list. `listed` is its namespace, and `key` returns an entry's namespace and name.
    pub(super) fn select<'a, T>(
        &self,
        listed: Option<&Label>,
        entries: &'a [T],
        key: impl Fn(&T) -> (&Label, &Label),
    ) -> Result<&'a [T], ApiError> {
        let mut start = 0;
        if !self.after.is_empty() {
            let (name, namespace) = match (self.after.split_once('.'), listed) {
                (Some(parts), _) => parts,
                (None, Some(listed)) => (self.after.as_str(), listed.as_str()),
                (None, None) => return Err(ApiError::bad_request("after: expected NAME.NAMESPACE")),
            };
            let after = parse::function_name(namespace, name)?;
            start = entries.partition_point(|entry| key(entry) <= (&after.namespace, &after.name));
        }
        let rest = &entries[start..];
        Ok(&rest[..self.limit.map_or(rest.len(), |limit| usize::from(limit.get()).min(rest.len()))])
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{
        rest::tests::{ask, json_of},
        testing::bench,
    };

    #[tokio::test]
    async fn pages_continue_across_namespaces_and_after_removed_entries() {
        let bench = bench();
        let spec = json!({ "digest": bench.artifacts.add(b"component").digest }).to_string();
        for (namespace, name) in [("blog", "z"), ("shop", "a"), ("shop", "c")] {
            let path = format!("/v1/namespaces/{namespace}/functions/{name}");
            assert_eq!(ask(&bench, "PUT", &path, spec.clone()).await.status(), 200);
        }
        for (path, expected) in [
            ("functions", "zac"),
            ("functions?limit=2", "za"),
            ("functions?limit=1&after=z.blog", "a"),
            ("functions?limit=9&after=b.shop", "c"),
            ("namespaces/shop/functions?after=a", "c"),
            ("functions?after=c.shop", ""),
        ] {
            let (_, page) = json_of(ask(&bench, "GET", &format!("/v1/{path}"), "").await).await;
            let names: String = page.as_array().unwrap().iter().filter_map(|entry| entry["name"].as_str()).collect();
            assert_eq!(names, expected, "{path}");
        }
        for path in ["/v1/functions?after=a", "/v1/routes?limit=0", "/v1/secrets?after=a.b.c"] {
            assert_eq!(ask(&bench, "GET", path, "").await.status(), 400, "{path}");
        }
    }
}
