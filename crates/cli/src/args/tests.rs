use clap::{CommandFactory as _, error::ErrorKind};

use super::*;

mod reference;

fn parse(line: &str) -> Result<Cli, clap::Error> {
    Cli::try_parse_from(environment_flag::expand_variables(line.split_whitespace().map(Into::into).collect()))
}

#[test]
fn the_version_has_the_commit_and_the_cluster_version() {
    let text = Cli::command().render_version();
    let rest = text.strip_prefix(concat!("onrush ", env!("CARGO_PKG_VERSION"), " (commit ")).unwrap();
    let (commit, rest) = rest.split_once(", ").unwrap();
    assert!(commit == "unknown" || commit.len() == 12 && u64::from_str_radix(commit, 16).is_ok(), "{text}");
    assert_eq!(rest, format!("cluster version {})\n", ClusterVersion::NEWEST.0));
}

#[test]
fn definitions_are_consistent_and_every_visible_command_has_examples() {
    Cli::command().debug_assert();
    for command in Cli::command().get_subcommands().filter(|command| !command.is_hide_set()) {
        let mut leaves: Vec<_> = command.get_subcommands().collect();
        if leaves.is_empty() {
            leaves.push(command);
        }
        for leaf in leaves {
            let help = leaf.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(help.contains("Examples:"), "{} {}", command.get_name(), leaf.get_name());
            // The terminal wraps paragraphs. Examples must fit, because wrapped commands cannot be copied.
            let lines: Vec<_> = help.lines().collect();
            for pair in lines.windows(2) {
                let is_text = |line: &str| !line.is_empty() && !line.starts_with(' ') && !line.ends_with(':');
                assert!(!(is_text(pair[0]) && is_text(pair[1])), "{pair:?}");
            }
            assert!(lines.iter().all(|line| !line.starts_with(' ') || line.len() <= 100), "{help}");
        }
    }
}

#[test]
fn all_documented_commands_are_parsed() {
    for line in COMMANDS {
        assert!(parse(line).is_ok(), "{line}: {}", parse(line).unwrap_err());
    }
}

#[test]
fn a_wrong_id_gets_an_example() {
    for line in ["onrush result 123", "onrush queue cancel hello", "onrush workflow resume letters"] {
        let error = parse(line).unwrap_err().to_string();
        assert!(error.contains("expected the id of a call or a run"), "{line}: {error}");
    }
}

const COMMANDS: &[&str] = &[
    "onrush dev",
    "onrush dev --nodes 5 --data-dir d",
    "onrush start --data-dir d --seed a:1 --seed b:2 --name n --gateway :1 --api :2 --peer :3 --advertise h --voters 3 \
         --roles worker --zone z --insecure --join-token t --process-isolation none --config f",
    "onrush serve f.wasm --addr 127.0.0.1:0 --env A=B",
    "onrush new n --template rust",
    "onrush build",
    "onrush up",
    "onrush deploy",
    "onrush deploy -f m.toml n",
    "onrush deploy n --wasm f --env K=V --timeout 5s --memory 64MiB --concurrency 2 --reuse 3 --idempotent --streaming",
    "onrush deploy n --process d",
    "onrush deploy n --process d --http --instance-concurrency 9 --warm 2",
    "onrush invoke n@1 -X PUT -p /x -H a:b -d @f -o out --timing",
    "onrush invoke n --async -d x",
    "onrush deploy n --wasm f --retries 0 --max-age 2h",
    "onrush result 0190163d-8694-739b-aea5-966c26f8ad91 --wait 30s -o f --api http://h:1",
    "onrush queue list -n shop -o json",
    "onrush queue cancel 0190163d-8694-739b-aea5-966c26f8ad91",
    "onrush queue pause n",
    "onrush queue resume n.shop",
    "onrush queue keys",
    "onrush dlq list",
    "onrush dlq list n --reason too_old -o json",
    "onrush dlq show n",
    "onrush dlq redrive n --rate 10",
    "onrush dlq purge -n shop",
    "onrush schedule list -o json",
    "onrush schedule run nightly",
    "onrush schedule pause nightly.shop",
    "onrush schedule resume nightly -n shop",
    "onrush trigger list",
    "onrush workflow start n -d @f --key k -o json",
    "onrush workflow status n.shop",
    "onrush workflow status 0190163d-8694-739b-aea5-966c26f8ad91",
    "onrush workflow cancel n",
    "onrush workflow resume 0190163d-8694-739b-aea5-966c26f8ad91",
    "onrush workflow signal 0190163d-8694-739b-aea5-966c26f8ad91 paid -d 7",
    "onrush workflow list -n shop",
    "onrush workflow rm n --api http://h:1",
    "onrush list --api http://h:1 --token t -n ns -o json",
    "onrush describe n",
    "onrush remove n",
    "onrush remove n --with-routes",
    "onrush publish n",
    "onrush publish n --undo 3",
    "onrush alias set n live 3=90,4=10",
    "onrush alias set n dev latest",
    "onrush alias list n -o json",
    "onrush alias remove n live",
    "onrush rollback n",
    "onrush rollback n live",
    "onrush route set r --path / --function f@3 --host *.a.b --method GET,PUT --method POST --filter coalesce",
    "onrush route set -f m.toml",
    "onrush route set r -f m.toml",
    "onrush route list --fresh -o json",
    "onrush route remove r",
    "onrush route rm r.shop",
    "onrush filter list -o json",
    "onrush filter list cache",
    "onrush secret set s @f -n shop -o json",
    "onrush secret set s -",
    "onrush secret set s.shop --value v",
    "onrush secret list --fresh -o json",
    "onrush secret remove s",
    "onrush deploy n --wasm f --secret s --secret t",
    "onrush deploy n --wasm f --store a --store b",
    "onrush kv set k v",
    "onrush kv set k -5 --store s.shop --ttl 30m --if-absent",
    "onrush kv set k - --if-revision 7 -n shop -o json",
    "onrush kv set k --file f",
    "onrush kv get k --store s",
    "onrush kv list",
    "onrush kv list user/ --store s --api http://h:1 -o json",
    "onrush kv delete k --store s",
    "onrush kv rm k",
    "onrush kv stores -n shop -o json",
    "onrush logs -f n",
    "onrush top",
    "onrush doctor",
    "onrush doctor --api h:1 --data-dir d -o json",
    "onrush top a b.shop --sort errors --once -o json",
    "onrush node list -o json",
    "onrush node drain n",
    "onrush node drain --undo n",
    "onrush node cordon --undo n",
    "onrush node undrain n",
    "onrush node cordon n",
    "onrush node uncordon n",
    "onrush node remove n",
    "onrush cluster status",
    "onrush cluster set voters=5",
    "onrush cluster upgrade --hold",
    "onrush cluster upgrade --finalize -o json",
    "onrush cluster rotate-keys -o json",
    "onrush start --data-dir d --insecure --aws-keys f",
    "onrush start --data-dir d --tls-cert c --tls-key k",
    "onrush token create --aws --keys f -o json",
    "onrush compile-component a b",
];

#[test]
fn format_and_api_are_accepted_before_and_after_the_command() {
    for line in ["onrush -o json list", "onrush list -o json", "onrush node list -o json", "onrush -o json node list"] {
        assert_eq!(parse(line).unwrap().format(), OutputFormat::Json, "{line}");
    }
    for line in ["onrush --api http://h:1 list", "onrush list --api http://h:1", "onrush invoke n --api http://h:1"] {
        assert_eq!(parse(line).unwrap().api(), "http://h:1", "{line}");
    }
    assert_eq!(parse("onrush --api http://h:1 list --api http://i:2").unwrap().api(), "http://i:2");
    assert_eq!(parse("onrush list").unwrap().format(), OutputFormat::Table);
    assert_eq!(parse("onrush -n a list").unwrap().global.namespace.as_deref(), Some("a"));
    assert_eq!(parse("onrush list -n a").unwrap().global.namespace.as_deref(), Some("a"));
}

#[test]
fn start_does_not_take_the_clients_api_for_its_own_address() {
    let cli = parse("onrush --api http://h:1 start --api :9").unwrap();
    let CliCommand::Start(start) = &cli.command else { panic!() };
    assert_eq!(start.api.as_deref(), Some(":9"));
    let cli = parse("onrush --api http://h:1 start").unwrap();
    let CliCommand::Start(start) = &cli.command else { panic!() };
    assert_eq!(start.api, None);
}

#[test]
fn a_route_is_parsed_with_its_filters_and_methods() {
    let line =
        ["onrush", "route", "set", "r", "--path", "/", "--function", "f", "--method", "GET,PUT", "--method", "POST"];
    let filters =
        ["--filter", "rate-limit rate=100/s per=ip", "--filter", "{ use = \"cache\", ttl = \"60s\" }", "-o", "json"];
    let cli = Cli::try_parse_from(line.into_iter().chain(filters)).unwrap();
    assert_eq!(cli.format(), OutputFormat::Json);
    let CliCommand::Route(RouteCommand::Set(set)) = cli.command else { panic!() };
    assert_eq!(set.methods, ["GET", "PUT", "POST"]);
    let filters = serde_json::to_value(&set.filters).unwrap();
    let expected = serde_json::json!([
        { "use": "rate-limit", "rate": "100/s", "per": "ip" },
        { "use": "cache", "ttl": "60s" },
    ]);
    assert_eq!(filters, expected);
}

#[test]
fn minus_o_of_invoke_is_a_file() {
    let cli = parse("onrush -o json invoke n -o reply.bin").unwrap();
    assert_eq!(cli.format(), OutputFormat::Json);
    let CliCommand::Invoke(invoke) = cli.command else { panic!() };
    assert_eq!(invoke.output.unwrap().to_str(), Some("reply.bin"));
}

#[test]
fn wrong_usage_exits_with_code_2() {
    for line in [
        "onrush",
        "onrush fly",
        "onrush list extra",
        "onrush deploy --wasm f",
        "onrush deploy n --timeout 5s",
        "onrush deploy n --wasm f -f m.toml",
        "onrush deploy n --wasm f -e novalue",
        "onrush deploy n --wasm f --memory much",
        "onrush invoke n -H nocolon",
        "onrush invoke n --async -o f",
        "onrush result n",
        "onrush dlq list --reason bad",
        "onrush dlq redrive --rate 0",
        "onrush schedule run",
        "onrush workflow resume n",
        "onrush workflow signal 0190163d-8694-739b-aea5-966c26f8ad91 Paid",
        "onrush alias set n live",
        "onrush alias set n live 3,4",
        "onrush route",
        "onrush route set r --path /",
        "onrush route set r --function f",
        "onrush route set --path / --function f",
        "onrush route set -f m.toml --path /",
        "onrush route set r --path / --function f --filter {",
        "onrush route remove",
        "onrush filter",
        "onrush token create --keys f",
        "onrush object put a",
        "onrush object sign a --max 5MB",
        "onrush secret set s",
        "onrush secret set s - --value v",
        "onrush kv set",
        "onrush kv set k v --file f",
        "onrush kv set k v --if-absent --if-revision 7",
        "onrush kv set k v --ttl soon",
        "onrush kv get",
        "onrush cluster set voters=2",
        "onrush cluster upgrade",
        "onrush cluster upgrade --hold --finalize",
        "onrush cluster set colour=5",
        "onrush dev --nodes 0",
        "onrush list -o yaml",
        "onrush top --sort colour",
    ] {
        let error = parse(line).expect_err(line);
        assert_eq!(error.exit_code(), 2, "{line}");
    }
    assert_eq!(parse("onrush help").unwrap_err().kind(), ErrorKind::DisplayHelp);
}

#[test]
fn the_error_for_a_number_without_a_unit_shows_valid_durations() {
    for command in ["onrush deploy n --wasm f --timeout", "onrush serve f --timeout"] {
        let error = parse(&format!("{command} 5")).unwrap_err().to_string();
        assert!(error.contains("invalid value '5' for '--timeout"), "{error}");
        let (_, examples) = error.split_once("expected a duration, such as ").expect(&error);
        for example in examples.lines().next().unwrap().replace(" or ", ", ").split(", ") {
            assert!(parse(&format!("{command} {example}")).is_ok(), "{command} {example}");
        }
    }
}
