//! The user that an image runs as. It is the only one in the sandbox, and owns every file.

use crate::{FileTree, ImageError};

/// Stands in for root, unless the function asks for it. Servers that start as root give their files to another user and
/// then become it, which is not possible with one user; started as an ordinary user, they skip that.
const STAND_IN: u32 = 1_000;

/// A user of an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageAccount {
    /// The user's id.
    pub user: u32,
    /// The id of the user's group.
    pub group: u32,
    /// The home directory.
    pub home: String,
    /// The image would run as root, and this user stands in for it.
    pub replaces_root: bool,
}

impl ImageAccount {
    /// Finds the `requested` user or else the image's own one, and adds it to `/etc/passwd` if it is missing there.
    /// Both have the form `USER[:GROUP]`, by name or number.
    ///
    /// # Errors
    /// The image has no user or group with such a name.
    pub fn set_up(tree: &mut FileTree<'_>, own: &str, requested: Option<&str>) -> Result<Self, ImageError> {
        let users = tree.read_text("/etc/passwd");
        let groups = tree.read_text("/etc/group");
        let account = Self::find(&users, &groups, own, requested)?;

        let Self { user, group, home, .. } = &account;
        let append = |text: &str, line: String| format!("{}\n{line}\n", text.trim_end()).trim_start().to_owned();
        let name = if *user == 0 { "root" } else { "function" };
        if find_line(&users, &user.to_string()).is_none() {
            tree.set_text("/etc/passwd", append(&users, format!("{name}:x:{user}:{group}::{home}:/bin/sh")));
        }
        if find_line(&groups, &group.to_string()).is_none() {
            tree.set_text("/etc/group", append(&groups, format!("{name}:x:{group}:")));
        }
        Ok(account)
    }

    fn find(users: &str, groups: &str, own: &str, requested: Option<&str>) -> Result<Self, ImageError> {
        let text = requested.unwrap_or(own);
        let (name, group_name) = text.split_once(':').map_or((text, None), |(user, group)| (user, Some(group)));
        let name = if name.is_empty() || name == "root" { "0" } else { name };
        let number = |line: Option<&Vec<&str>>, field: usize| line?.get(field)?.parse::<u32>().ok();
        let unknown =
            |name: &str, file| ImageError::Invalid(format!("the image has no {name:?} in {file}; check `user`"));

        let line = find_line(users, name);
        let user = number(line.as_ref(), 2).or(name.parse().ok()).ok_or_else(|| unknown(name, "/etc/passwd"))?;
        let group = match group_name {
            None => number(line.as_ref(), 3).unwrap_or(user),
            Some("root") => 0,
            Some(name) => {
                let found = number(find_line(groups, name).as_ref(), 2);
                found.or(name.parse().ok()).ok_or_else(|| unknown(name, "/etc/group"))?
            }
        };
        let home = line.and_then(|line| line.get(5).copied()).filter(|home| home.starts_with('/'));
        let home = home.unwrap_or(if user == 0 { "/root" } else { "/" }).to_owned();
        // The user keeps root's home, because the image's build has installed packages there.
        let replaces_root = user == 0 && requested.is_none();
        let (user, group) = if replaces_root { (STAND_IN, STAND_IN) } else { (user, group) };
        Ok(Self { user, group, home, replaces_root })
    }
}

/// The fields of the line with this name or id.
fn find_line<'t>(text: &'t str, key: &str) -> Option<Vec<&'t str>> {
    let mut lines = text.lines().map(|line| line.split(':').collect::<Vec<_>>());
    lines.find(|fields| fields.first() == Some(&key) || fields.get(2) == Some(&key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_user_is_that_of_the_image_but_root_only_on_request() {
        let users = "root:x:0:0::/root:/bin/sh\r\nwww:x:33:34::/var/www:/bin/false\n";
        let find = |own, requested| {
            let account = ImageAccount::find(users, "staff:x:50:\n", own, requested);
            account.map(|it| format!("{}:{} {}", it.user, it.group, it.home)).map_err(|error| error.to_string())
        };
        for (own, requested, account) in [
            ("", None, "1000:1000 /root"),
            ("0:0", None, "1000:1000 /root"),
            ("www", None, "33:34 /var/www"),
            ("33:staff", None, "33:50 /var/www"),
            ("65532", None, "65532:65532 /"),
            ("www", Some("root"), "0:0 /root"),
        ] {
            assert_eq!(find(own, requested).as_deref(), Ok(account), "{own}");
        }
        assert!(find("", Some("ada")).unwrap_err().contains("no \"ada\" in /etc/passwd"));
    }
}
