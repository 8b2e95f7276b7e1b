//! Runs the commands of the tutorial and of the guide for a launch day, and compares their output with the pages.

use std::{
    fs,
    os::unix::fs::symlink,
    path::Path,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use onrush_tests::{Cluster, skip};
use tokio::{process::Command, time::timeout};

use super::EXE;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
/// The address of the gateway on the page.
const PAGE_GATEWAY: &str = "127.0.0.1:8080";
/// The command of the page after which the test removes the requirements: the system's packages need no download.
const ENTER_PROJECT: &str = "cd receipts";
/// Printed before each block, to divide the output of the shell.
const SEPARATOR: &str = "--- next block of the tutorial ---";
/// For all blocks together.
const TUTORIAL_TIMEOUT: Duration = Duration::from_secs(240);

/// An `sh` block of the page.
#[derive(Debug, PartialEq)]
struct Block {
    commands: String,
    /// The lines of the `text` block that follows directly, if there is one.
    expected: Vec<String>,
}

fn parse_blocks(page: &str) -> Vec<Block> {
    let mut blocks: Vec<Block> = Vec::new();
    let mut follows_commands = false;
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        let Some(language) = line.strip_prefix("```") else {
            follows_commands &= line.trim().is_empty();
            continue;
        };

        let content: Vec<&str> = lines.by_ref().take_while(|line| line.trim_end() != "```").collect();
        let language = language.trim();
        if language == "sh" {
            blocks.push(Block { commands: content.join("\n"), expected: Vec::new() });
        } else if language == "text" && follows_commands {
            blocks.last_mut().unwrap().expected = content.iter().map(|line| line.trim_end().to_owned()).collect();
        }
        follows_commands = language == "sh";
    }
    blocks
}

/// Runs the blocks in one shell, in a new folder. Returns its status, or `None` after a timeout, and all that it wrote.
async fn run_blocks(blocks: &[Block], api: &str) -> (Option<ExitStatus>, String) {
    let folder = tempfile::tempdir().unwrap();
    symlink(Path::new(ROOT).join("examples"), folder.path().join("examples")).unwrap();
    let mut path = Path::new(EXE).parent().unwrap().as_os_str().to_owned();
    path.push(":");
    path.push(std::env::var_os("PATH").unwrap_or_default());
    let scripts: Vec<String> = blocks.iter().map(|block| format!("echo '{SEPARATOR}'\n{}", block.commands)).collect();

    // A file and not a pipe, which a background process of the page would keep open.
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut shell = Command::new("bash");
    shell.args(["-e", "-c"]).arg(scripts.join("\n")).current_dir(folder.path()).kill_on_drop(true);
    shell.env("PATH", path).env("ONRUSH_API", api).stdin(Stdio::null());
    shell.stdout(log.as_file().try_clone().unwrap()).stderr(log.as_file().try_clone().unwrap());
    let status = timeout(TUTORIAL_TIMEOUT, shell.status()).await.ok().map(Result::unwrap);

    (status, String::from_utf8_lossy(&fs::read(log.path()).unwrap()).into_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tutorial_works_as_it_is() {
    let imports = Command::new("/usr/bin/python3").args(["-c", "import flask, gunicorn, PIL"]).status().await;
    if !imports.is_ok_and(|status| status.success()) {
        skip::missing_tool("gunicorn, python3-flask or python3-pil is not installed");
        return;
    }

    let page = fs::read_to_string(Path::new(ROOT).join("docs/start/tutorial.md")).unwrap();
    check_page(&page.replace(ENTER_PROJECT, &format!("{ENTER_PROJECT} && rm requirements.txt"))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_guide_for_a_launch_day_works_as_it_is() {
    check_page(&fs::read_to_string(Path::new(ROOT).join("docs/guides/launch-day.md")).unwrap()).await;
}

async fn check_page(page: &str) {
    let cluster = Cluster::start_with(EXE, 1, "process-isolation = \"none\"\n").await;
    let gateway = cluster.members[0].gateway();
    let blocks = parse_blocks(&page.replace(PAGE_GATEWAY, gateway.trim_start_matches("http://")));
    assert!(!blocks.is_empty(), "the page has no sh block");

    let (status, printed) = run_blocks(&blocks, &cluster.members[0].api()).await;

    let outputs: Vec<&str> = printed.split(SEPARATOR).skip(1).collect();
    let last_started = &blocks[outputs.len().saturating_sub(1)].commands;
    let is_complete = status.is_some_and(|status| status.success()) && outputs.len() == blocks.len();
    assert!(is_complete, "the shell ended with {status:?} in this block:\n{last_started}\n\nall output:\n{printed}");
    for (Block { commands, expected }, output) in blocks.iter().zip(outputs) {
        for line in expected {
            assert!(output.contains(line.as_str()), "{line:?} is not in the output of:\n{commands}\n\n{output}");
        }
    }
}

#[test]
fn only_a_text_block_directly_after_commands_is_their_output() {
    let page = "```sh\na\nb\n```\n\n```text\nout\n```\n```text\nother\n```\n```sh\nc\n```\nProse.\n```text\nno\n```\n";
    let first = Block { commands: "a\nb".to_owned(), expected: vec!["out".to_owned()] };
    let second = Block { commands: "c".to_owned(), expected: Vec::new() };
    assert_eq!(parse_blocks(page), [first, second]);
}
