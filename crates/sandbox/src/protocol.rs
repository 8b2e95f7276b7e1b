//! Messages between the node and the init process in a sandbox, over a Unix socket and a pipe.
//!
//! 1. The init process sends one byte, with the listener of the Runtime API and the reading end of the result pipe.
//! 2. For each address among its arguments it sends [`CONNECTED`] with a listener, or [`NOT_CONNECTED`].
//! 3. The node sends an [`InitRequest`], one line of JSON. For a one-off command, a space with its three standard
//!    streams comes first.
//! 4. If the request asks for it, the init process sends one byte, with the folders in which the program writes:
//!    `/dev/shm`, `/tmp` or the changes to its image and, if that is writable, the changes to its package.
//! 5. If the image will become read-only, it sends one byte, with a socket that leads to the process which does that.
//! 6. The init process writes an error to the pipe, or closes the pipe when the program runs.
//!
//! For HTTP servers and commands the init process stays. The node then sends a [`PortRequest`], and gets one byte and, if it is
//! [`CONNECTED`], a connection that has just begun: whether the server accepts it shows on the connection itself.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    path::PathBuf,
};

use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use crate::{WritableImagePaths, WritablePaths, bubblewrap::SandboxUser};

/// A socket comes with this byte.
pub(crate) const CONNECTED: u8 = b'+';
/// The connection could not begin, or the listener could not be opened.
pub(crate) const NOT_CONNECTED: u8 = b'-';

/// An upgrade replaces the executable of a running node, so the init process may have another version than its node.
/// It then refuses to run.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// What the node wants from the init process of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PortRequest {
    /// A connection to this port of 127.0.0.1 or `::1`.
    Connect { ipv6: bool, port: u16 },
    /// The stop signal for the server. It has no response.
    Terminate,
}

impl PortRequest {
    pub(crate) fn encode(self) -> [u8; 3] {
        match self {
            Self::Connect { ipv6, port } => {
                let [high, low] = port.to_be_bytes();
                [if ipv6 { b'6' } else { b'4' }, high, low]
            }
            Self::Terminate => [0; 3],
        }
    }

    pub(crate) fn decode([kind, high, low]: [u8; 3]) -> Self {
        match kind {
            0 => Self::Terminate,
            kind => Self::Connect { ipv6: kind == b'6', port: u16::from_be_bytes([high, low]) },
        }
    }
}

/// The address of a server in a sandbox, or on this host.
pub(crate) const fn loopback(ipv6: bool) -> IpAddr {
    if ipv6 { IpAddr::V6(Ipv6Addr::LOCALHOST) } else { IpAddr::V4(Ipv4Addr::LOCALHOST) }
}

/// What the init process has to do.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct InitRequest {
    pub(crate) version: String,
    /// The user to become. None in a user namespace, which sets the user.
    pub(crate) user: Option<u32>,
    pub(crate) landlock: bool,
    pub(crate) seccomp: bool,
    /// The paths that landlock lets the program read.
    pub(crate) readable: Vec<PathBuf>,
    pub(crate) limits: ProcessLimits,
    pub(crate) image: Option<ImageRequest>,
    /// None for a program for Lambda, whose package is read-only.
    pub(crate) package: Option<WritablePackage>,
    /// Whether the node wants to see which files the program writes.
    #[serde(default)]
    pub(crate) shares_layer: bool,
    /// None for SIGTERM.
    pub(crate) stop_signal: Option<i32>,
    /// None to probe the layers, which returns a [`ProbeResult`].
    pub(crate) program: Option<ProgramCommand>,
}

impl InitRequest {
    /// A request that only probes the layers.
    pub(crate) fn probe(readable: Vec<PathBuf>, user: SandboxUser) -> Self {
        Self {
            version: VERSION.to_owned(),
            user: user.is_host_user.then_some(user.id),
            landlock: false,
            seccomp: false,
            readable,
            limits: ProcessLimits::default(),
            image: None,
            package: None,
            shares_layer: false,
            stop_signal: None,
            program: None,
        }
    }

    pub(crate) fn stop_signal(&self) -> Signal {
        self.stop_signal.and_then(Signal::from_named_raw).unwrap_or(Signal::TERM)
    }

    /// Whether the program keeps `CAP_SYS_CHROOT` in its own user namespace, as the root of a container does.
    pub(crate) fn may_change_root(&self) -> bool {
        self.image.as_ref().is_some_and(|image| image.user == 0)
    }
}

/// How the init process makes the package writable.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct WritablePackage {
    #[serde(default)]
    pub(crate) paths: WritablePaths,
    /// The size of the writable layer.
    pub(crate) writable_bytes: u64,
    /// The group of the package's files, on a node that runs as root.
    pub(crate) group: Option<u32>,
}

/// How the init process enters an image.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ImageRequest {
    /// The ids that the program sees as its own.
    pub(crate) user: u32,
    pub(crate) group: u32,
    /// The size of the writable layer.
    pub(crate) writable_bytes: u64,
    /// Folders of the sandbox that the image gets at the same paths.
    pub(crate) mounts: Vec<String>,
    /// The program is process 1 of a further PID namespace.
    #[serde(default)]
    pub(crate) is_first_process: bool,
    /// What stays writable once the program is ready; none for everything.
    #[serde(default)]
    pub(crate) writable: Option<WritableImagePaths>,
}

/// Resource limits that the kernel enforces per process (`setrlimit`).
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct ProcessLimits {
    pub(crate) open_files: u64,
    pub(crate) file_bytes: u64,
    /// Counts all processes of a user. None if that would include processes of other instances.
    pub(crate) processes: Option<u64>,
    /// What each process may allocate. None if a control group limits the memory of all of them together.
    pub(crate) data_bytes: Option<u64>,
}

/// The program that the init process starts.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ProgramCommand {
    pub(crate) path: PathBuf,
    pub(crate) arguments: Vec<String>,
    pub(crate) folder: PathBuf,
    pub(crate) environment: Vec<(String, String)>,
    /// The program is an HTTP server: the init process stays and makes connections to it.
    pub(crate) server: bool,
}

/// Why layers do not work; none for those that do.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProbeResult {
    pub(crate) landlock: Option<String>,
    pub(crate) seccomp: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_requests_read_back() {
        let connect = |ipv6| PortRequest::Connect { ipv6, port: 31_410 };
        for request in [connect(false), connect(true), PortRequest::Terminate] {
            assert_eq!(PortRequest::decode(request.encode()), request);
        }
    }
}
