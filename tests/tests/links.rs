//! All relative links of the manual and of the pages in the root lead to a file, and to a heading of it.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// The lines outside fenced code blocks.
fn prose_lines(page: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    page.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_fence && !is_code
    })
}

/// The pieces of text between each `start` and the next `end`.
fn enclosed<'a>(text: &'a str, start: &'a str, end: char) -> impl Iterator<Item = &'a str> {
    text.split(start).skip(1).filter_map(move |rest| Some(rest.split_once(end)?.0))
}

/// The targets of inline links, images, link definitions and HTML attributes, unless they have a scheme.
fn relative_links(page: &str) -> Vec<String> {
    let prose = prose_lines(page).collect::<Vec<_>>().join("\n");
    let mut links = Vec::new();
    // A code span may continue on the next line, but not in the next paragraph.
    for paragraph in prose.split("\n\n") {
        let text: String = paragraph.split('`').step_by(2).collect();
        let definitions = text.lines().filter_map(|line| line.strip_prefix('[')?.split_once(']')?.1.strip_prefix(':'));
        let attributes = enclosed(&text, " href=\"", '"').chain(enclosed(&text, " src=\"", '"'));
        let targets = enclosed(&text, "](", ')').chain(definitions).chain(attributes);
        // A title may follow the target.
        links.extend(targets.filter_map(|target| target.split_whitespace().next()).map(str::to_owned));
    }
    links.retain(|link| !link.contains("://") && !link.starts_with("mailto:"));
    links
}

/// The anchor that GitHub gives a heading.
fn slug(heading: &str) -> String {
    // Only the text of a link counts.
    let text = enclosed(heading, "](", ')').fold(heading.to_owned(), |text, to| text.replace(&format!("]({to})"), ""));
    let kept = text.trim().chars().filter(|letter| letter.is_alphanumeric() || " -_".contains(*letter));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}

/// The anchors of headings and of HTML elements. A repeated heading gets a number.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for line in prose_lines(page) {
        anchors.extend(enclosed(line, " id=\"", '"').chain(enclosed(line, " name=\"", '"')).map(str::to_owned));

        let Some(heading) = line.strip_prefix('#').and_then(|rest| rest.trim_start_matches('#').strip_prefix(' '))
        else {
            continue;
        };
        let slug = slug(heading);
        let mut anchor = slug.clone();
        let mut repeats = 0;
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }
    }
    anchors
}

fn is_markdown(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}

fn read_page(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Whether the file exists and, if it is a page, has the anchor.
fn resolves(page: &Path, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.with_file_name("").join(file) };
    if anchor.is_empty() || !is_markdown(&target) {
        return target.is_file() || target.is_dir();
    }
    target.is_file() && anchors(&read_page(&target)).contains(anchor)
}

fn broken_links(page: &Path) -> Vec<String> {
    relative_links(&read_page(page)).into_iter().filter(|link| !resolves(page, link)).collect()
}

fn collect_pages(folder: &Path, pages: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("a folder of the manual") {
        let path = entry.expect("a folder entry").path();
        if path.is_dir() {
            collect_pages(&path, pages);
        } else if is_markdown(&path) {
            pages.push(path);
        }
    }
}

#[test]
fn all_relative_links_and_anchors_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut pages = vec![root.join("README.md"), root.join("CHANGELOG.md"), root.join("CONTRIBUTING.md")];
    collect_pages(&root.join("docs"), &mut pages);
    pages.sort();

    let mut broken = Vec::new();
    for page in &pages {
        let name = page.strip_prefix(root).unwrap().display();
        broken.extend(broken_links(page).iter().map(|link| format!("{name}: {link}")));
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
fn missing_files_and_anchors_are_found() {
    let folder = tempfile::tempdir().unwrap();
    let other = "# The `kv` store, [explained](page.md)\n## Limits\n## Limits\n```sh\n# comment\n```\n";
    fs::write(folder.path().join("other.md"), other).unwrap();
    let page = folder.path().join("page.md");
    let text = "# Top\n\
        [a](#top) [b](other.md#the-kv-store-explained) [c](other.md#limits-1 \"title\") [d](https://example.com/x)\n\
        `[code](code.md)` [e](gone.md) [f](#bottom) ![g](gone.png) [h](other.md#comment) [i](other.md#limits-2)\n\
        [j]: defined.md\n\
        <img src=\"gone.svg\">\n\
        ```text\n[fenced](fenced.md)\n```\n";
    fs::write(&page, text).unwrap();

    let broken = ["gone.md", "#bottom", "gone.png", "other.md#comment", "other.md#limits-2", "defined.md", "gone.svg"];
    assert_eq!(broken_links(&page), broken);
}
