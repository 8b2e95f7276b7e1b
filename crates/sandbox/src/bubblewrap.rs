//! The files that a program sees, as arguments of bubblewrap.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
};

use crate::{
    Config, DEPENDENCIES_ROOT, ENGINE_CACHE, ENGINE_PATH, INIT_ARGUMENT, SandboxFiles, TASK_ROOT, WritablePaths,
    egress_addresses::EgressAddresses,
    etc_files::{ETC_FILES, HOST_NAME},
};

/// Where the executable of the init process is mounted. It contains no secrets, so programs may read it.
const INIT_PATH: &str = "/run/onrush";

/// Where the init process finds the files of an image. With `scratch`, the program has a writable copy of them there.
pub(crate) const IMAGE_PATH: &str = "/run/image";

/// Where it mounts the writable layer.
pub(crate) const LAYER_PATH: &str = "/run/scratch";

/// Where it mounts the writable copy of a package of which only some paths are writable.
pub(crate) const WRITABLE_PACKAGE_PATH: &str = "/run/package";

/// What the init process needs to start, before it enters an image.
const INIT_LIBRARIES: [&str; 4] = ["/usr", "/lib", "/lib64", "/etc/ld.so.cache"];

/// The capabilities with which the init process mounts the writable layer, and overlayfs then copies files.
const LAYER_CAPABILITIES: [&str; 8] = [
    "CAP_SYS_ADMIN",
    "CAP_NET_ADMIN",
    "CAP_NET_BIND_SERVICE",
    "CAP_DAC_OVERRIDE",
    "CAP_FOWNER",
    "CAP_CHOWN",
    "CAP_SETPCAP",
    "CAP_SETFCAP",
];

/// The user that a program runs as.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SandboxUser {
    pub(crate) id: u32,
    /// The node runs as root and gives the program a user of the host. Otherwise the program runs as the node's user,
    /// in a user namespace in which that user has another id.
    pub(crate) is_host_user: bool,
}

/// The options that only newer versions of bubblewrap have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BubblewrapOptions {
    /// `--perms`, since 0.5. The init process sets the permissions of `/tmp` as well.
    perms: bool,
    /// `--size`, since 0.7. Without it only the limit on memory applies to `/tmp`.
    size: bool,
}

impl BubblewrapOptions {
    /// The options of the version in the output of `bwrap --version`, such as `bubblewrap 0.6.1`. All of them if the
    /// output has no version: the error of the first sandbox then explains more.
    pub(crate) fn of_version(output: &str) -> Self {
        let version = output.split_whitespace().last().unwrap_or_default();
        let mut numbers = version.split('.').map_while(|number| number.parse::<u32>().ok());
        match (numbers.next(), numbers.next()) {
            (Some(major), Some(minor)) => Self { perms: (major, minor) >= (0, 5), size: (major, minor) >= (0, 7) },
            _ => Self { perms: true, size: true },
        }
    }
}

/// What the sandbox of one version has for itself.
pub(crate) struct SandboxContent<'a> {
    pub(crate) files: SandboxFiles<'a>,
    /// The folder with the sandbox's own files of `/etc`; none for an image.
    pub(crate) etc: Option<&'a Path>,
    /// On these addresses the init process listens for the node.
    pub(crate) egress: &'a EgressAddresses,
}

/// The arguments that start `init` in a sandbox. Without `content` no program will run in it.
pub(crate) fn arguments(
    config: &Config,
    options: BubblewrapOptions,
    init: &Path,
    user: SandboxUser,
    tmp_bytes: u64,
    content: Option<&SandboxContent<'_>>,
) -> Vec<OsString> {
    let image = content.and_then(|content| content.files.image);
    let has_low_port = image.is_none() && content.is_some_and(|content| content.egress.has_low_port());
    let mut all = BubblewrapArguments::default();
    all.add(["--unshare-pid", "--unshare-ipc", "--unshare-uts", "--unshare-net", "--unshare-cgroup-try"]);
    all.add(["--hostname", HOST_NAME, "--new-session", "--die-with-parent", "--cap-drop", "ALL"]);
    if user.is_host_user {
        // The init process needs these capabilities to become that user, and drops them then.
        for capability in ["CAP_SETUID", "CAP_SETGID", "CAP_SETPCAP", "CAP_CHOWN"] {
            all.add(["--cap-add", capability]);
        }
    } else {
        let id = user.id.to_string();
        all.add(["--unshare-user", "--uid", &id, "--gid", &id]);
    }
    if has_low_port {
        // The second one lets the init process drop both for good.
        all.add(["--cap-add", "CAP_NET_BIND_SERVICE", "--cap-add", "CAP_SETPCAP"]);
    }
    let writable = content.and_then(|content| content.files.writable);
    if image.is_some() || writable.is_some() {
        all.add(LAYER_CAPABILITIES.into_iter().flat_map(|capability| ["--cap-add", capability]));
        all.add(["--dir", "/run", "--dir", LAYER_PATH]);
    }
    if writable.is_some_and(WritablePaths::is_partial) {
        all.add(["--dir", WRITABLE_PACKAGE_PATH]);
    }
    if image.is_some_and(|image| image.is_server) {
        // Images log to `/proc/1/fd/1`, so that process must be one of their user.
        all.add(["--as-pid-1"]);
    }
    all.add(["--proc", "/proc"]);
    if has_low_port && !user.is_host_user {
        all.add_devices();
    } else {
        all.add(["--dev", "/dev"]);
    }
    all.add_tmpfs("/dev/shm", options, tmp_bytes);
    if let Some(image) = image {
        INIT_LIBRARIES.iter().for_each(|path| all.bind_from_host(Path::new(path)));
        all.bind(image.root, IMAGE_PATH);
    } else {
        all.add_tmpfs("/tmp", options, tmp_bytes);
        // Mounted after it, because readable paths may be below the host's `/tmp`.
        config.readable_paths().iter().for_each(|path| all.bind_from_host(path));
    }
    if let Some(content) = content {
        all.bind_content(content);
    }
    all.bind(init, INIT_PATH);
    // Both are file systems in memory, whose size is not limited.
    all.add(["--remount-ro", "/dev", "--remount-ro", "/", "--", INIT_PATH, INIT_ARGUMENT]);
    let listeners = content.iter().flat_map(|content| &content.egress.all);
    all.words.extend(listeners.map(|egress| egress.to_argument().into()));
    all.words
}

#[derive(Default)]
struct BubblewrapArguments {
    words: Vec<OsString>,
    created_folders: BTreeSet<PathBuf>,
}

impl BubblewrapArguments {
    fn add<'a>(&mut self, words: impl IntoIterator<Item = &'a str>) {
        self.words.extend(words.into_iter().map(OsString::from));
    }

    /// A file system in memory that everyone may write to.
    fn add_tmpfs(&mut self, path: &str, options: BubblewrapOptions, bytes: u64) {
        if options.perms {
            self.add(["--perms", "1777"]);
        }
        if options.size {
            self.add(["--size", &bytes.to_string()]);
        }
        self.add(["--tmpfs", path]);
    }

    /// The same as `--dev`, but without pseudo-terminals. For those, bubblewrap runs the program in a second user
    /// namespace, whose capabilities do not apply to the network.
    fn add_devices(&mut self) {
        self.add(["--tmpfs", "/dev", "--dir", "/dev/shm"]);
        for device in ["/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom", "/dev/tty"] {
            self.add(["--dev-bind", device, device]);
        }
        self.add(["--symlink", "/proc/self/fd", "/dev/fd"]);
        for (descriptor, link) in ["/dev/stdin", "/dev/stdout", "/dev/stderr"].into_iter().enumerate() {
            self.add(["--symlink", &format!("/proc/self/fd/{descriptor}"), link]);
        }
    }

    /// Places `source` at `target` with the option `how`. Creates the folders above it, because only bubblewrap's
    /// user may enter those that bubblewrap creates by itself.
    fn place(&mut self, how: &str, source: &Path, target: &Path) {
        let above: Vec<_> = target.ancestors().skip(1).filter(|folder| *folder != Path::new("/")).collect();
        for folder in above.into_iter().rev() {
            if self.created_folders.insert(folder.to_owned()) {
                self.words.extend(["--dir".into(), folder.into()]);
            }
        }
        self.words.extend([how.into(), source.into(), target.into()]);
    }

    fn bind(&mut self, source: &Path, target: &str) {
        self.place("--ro-bind", source, Path::new(target));
    }

    fn bind_content(&mut self, content: &SandboxContent<'_>) {
        content.files.folders().for_each(|(folder, path)| self.bind(folder, path));
        for (etc, name) in content.etc.iter().flat_map(|etc| ETC_FILES.map(|name| (etc, name))) {
            self.bind(&etc.join(name), &format!("/etc/{name}"));
        }
        if let Some(engine) = content.files.engine {
            self.bind(engine.executable, ENGINE_PATH);
            self.words.extend(["--bind".into(), engine.cache.into(), ENGINE_CACHE.into()]);
        }
    }

    /// Shows a path of the host at the same place. Symbolic links are copied, which costs less than a mount.
    fn bind_from_host(&mut self, path: &Path) {
        let Ok(metadata) = path.symlink_metadata() else { return };
        match fs::read_link(path) {
            Ok(target) if metadata.is_symlink() => self.place("--symlink", &target, path),
            Ok(_) | Err(_) => self.place("--ro-bind", path, path),
        }
    }
}

/// The paths that landlock lets a program read, in addition to `/proc` and `/dev`.
pub(crate) fn readable_paths(config: &Config) -> Vec<PathBuf> {
    let own = ["/etc", TASK_ROOT, DEPENDENCIES_ROOT].map(PathBuf::from);
    config.readable_paths().into_iter().chain(own).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sandboxes_with_low_ports_get_the_capability_for_them() {
        let options = BubblewrapOptions::of_version("");
        for (egress, is_host_user, has_capability, has_terminals) in [
            ("https://a.example", false, true, false),
            ("https://a.example", true, true, true),
            ("postgres://a.example", false, false, true),
        ] {
            let addresses = EgressAddresses::new(&[egress.to_owned()]).unwrap();
            let content = SandboxContent { files: SandboxFiles::default(), etc: None, egress: &addresses };
            let user = SandboxUser { id: 1, is_host_user };
            let words = arguments(&Config::default(), options, Path::new("/init"), user, 1 << 20, Some(&content));
            let has = |word: &str| words.iter().any(|known| known == word);
            assert_eq!((has("CAP_NET_BIND_SERVICE"), has("--dev")), (has_capability, has_terminals), "{egress}");
            assert_eq!(words.last().unwrap().to_str(), Some(&*addresses.all[1].address.to_string()));
        }
    }

    #[test]
    fn old_versions_of_bubblewrap_get_no_options_that_they_do_not_know() {
        let user = SandboxUser { id: 1, is_host_user: false };
        for (version, perms, size) in [
            ("bubblewrap 0.4.1\n", false, false),
            ("bubblewrap 0.6.1\n", true, false),
            ("bubblewrap 0.7.0\n", true, true),
            ("bubblewrap 1.0\n", true, true),
            ("", true, true),
        ] {
            let options = BubblewrapOptions::of_version(version);
            let words = arguments(&Config::default(), options, Path::new("/init"), user, 1 << 20, None);
            let has = |option: &str| words.iter().any(|word| word == option);
            assert_eq!((has("--perms"), has("--size"), has("--tmpfs")), (perms, size, true), "{version}");
        }
    }
}
