//! Kills a command whose node is frozen, for example by SIGSTOP. The command's lease expires meanwhile, and the next
//! command of its function starts on another node.

use std::{
    io,
    os::unix::process::CommandExt as _,
    process::{Command, Stdio},
    time::Duration,
};

use rustix::process::Pid;
use tokio::{io::AsyncWriteExt as _, time::sleep};
use tokio_util::sync::{CancellationToken, DropGuard};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

/// A lease lasts for 30 s, and its holder stops the command once it could not renew the lease for 12 s.
const MAX_SILENCE: Duration = Duration::from_secs(16);

/// Reads heartbeats until the pipe closes. After a timeout, the status is 124 with coreutils and 143 with BusyBox.
const SCRIPT: &str = r#"
while :; do
  timeout "$2" /bin/sh -c 'read -r _'
  case $? in
    0) ;;
    124 | 143) kill -s KILL -- "-$1"; exit ;;
    *) exit ;;
  esac
done
"#;

/// Kills the process group if this process stands still before the result is dropped.
pub(crate) fn guard_group(group: Pid) -> io::Result<DropGuard> {
    let mut shell = tokio::process::Command::from(shell_command(group, MAX_SILENCE)).spawn()?;
    let mut pipe = shell.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let ended = CancellationToken::new();
    let guard = ended.clone().drop_guard();
    tokio::spawn(async move {
        while ended.run_until_cancelled(sleep(HEARTBEAT_INTERVAL)).await.is_some() && pipe.write_u8(b'\n').await.is_ok()
        {
        }
        drop(pipe);
        shell.wait().await
    });
    Ok(guard)
}

fn shell_command(group: Pid, max_silence: Duration) -> Command {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", SCRIPT, "guard", &group.as_raw_nonzero().to_string(), &max_silence.as_secs_f64().to_string()]);
    shell.env_clear().current_dir("/").process_group(0);
    shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    shell
}

#[cfg(test)]
mod tests {
    use std::{io::Write as _, os::unix::process::ExitStatusExt as _};

    use super::*;

    #[test]
    fn only_silence_kills_the_group() {
        let mut program = Command::new("cat").stdin(Stdio::piped()).process_group(0).spawn().unwrap();
        let _input = program.stdin.take();
        let group = Pid::from_child(&program);

        let mut released = shell_command(group, Duration::from_hours(1)).spawn().unwrap();
        released.stdin.take().unwrap().write_all(b"\n\n").unwrap();
        released.wait().unwrap();
        assert_eq!(program.try_wait().unwrap(), None);

        let mut silent = shell_command(group, Duration::from_millis(10)).spawn().unwrap();
        let _open = silent.stdin.take();
        silent.wait().unwrap();
        assert_eq!(program.wait().unwrap().signal(), Some(9));
    }
}
