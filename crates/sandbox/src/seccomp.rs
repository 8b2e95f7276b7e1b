//! Seccomp: which system calls a program may make.
//!
//! The list contains what usual programs call, instead of excluding what is dangerous: calls that newer kernels add
//! are denied until they have been reviewed. Denied calls return `ENOSYS`, as if the kernel did not have them, so
//! that C libraries fall back to older ones.

use std::{collections::BTreeMap, env::consts::ARCH};

use libc::c_long;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
};

/// The flags of `clone` that create a namespace.
const NAMESPACE_FLAGS: i32 = libc::CLONE_NEWNS
    | libc::CLONE_NEWCGROUP
    | libc::CLONE_NEWUTS
    | libc::CLONE_NEWIPC
    | libc::CLONE_NEWUSER
    | libc::CLONE_NEWPID
    | libc::CLONE_NEWNET;

/// Sockets of the program's network namespace. Not vsock, which reaches a virtual machine's host from every namespace.
const SOCKET_FAMILIES: [i32; 3] = [libc::AF_UNIX, libc::AF_INET, libc::AF_INET6];

/// The requests of `ioctl` that insert input into a terminal, as if its user had typed it.
const TERMINAL_INPUT: [u64; 2] = [libc::TIOCSTI, libc::TIOCLINUX];

/// Restricts this thread and the program that it becomes.
pub(crate) fn restrict(allows_chroot: bool) -> Result<(), String> {
    apply(compile_filter(allows_chroot))
}

/// Adds what the entry points of images expect. Call it after [`restrict`]: of several filters that deny a call, the
/// newest one decides the error. No filter can allow what another one denies.
pub(crate) fn adapt_to_image() -> Result<(), String> {
    apply(compile_user_filter())?;
    apply(compile_audit_filter())
}

fn apply(filter: Result<BpfProgram, seccompiler::BackendError>) -> Result<(), String> {
    seccompiler::apply_filter(&filter.map_err(|error| error.to_string())?).map_err(|error| error.to_string())
}

/// Lets changes of owners and users succeed without an effect. An image has a single user, but its entry point may give
/// files to another one and then become it.
fn compile_user_filter() -> Result<BpfProgram, seccompiler::BackendError> {
    let rules = USER_CALLS.iter().map(|call| (*call, Vec::new())).collect();
    SeccompFilter::new(rules, SeccompAction::Allow, SeccompAction::Errno(0), ARCH.try_into()?)?.try_into()
}

/// Denies netlink's other protocols with the error of a kernel that lacks them. PAM, and so `su` and `runuser`, can do
/// without the audit socket only after that error.
fn compile_audit_filter() -> Result<BpfProgram, seccompiler::BackendError> {
    let is_netlink = argument(0, SeccompCmpOp::Eq, libc::AF_NETLINK.unsigned_abs().into())?;
    let rule = SeccompRule::new(vec![is_netlink, argument(2, SeccompCmpOp::Ne, 0)?])?;
    let denied = SeccompAction::Errno(libc::EPROTONOSUPPORT.unsigned_abs());
    SeccompFilter::new([(libc::SYS_socket, vec![rule])].into(), SeccompAction::Allow, denied, ARCH.try_into()?)?
        .try_into()
}

fn compile_filter(allows_chroot: bool) -> Result<BpfProgram, seccompiler::BackendError> {
    let unconditional =
        FILE_CALLS.iter().chain(MEMORY_CALLS).chain(PROCESS_CALLS).chain(COMMUNICATION_CALLS).chain(LEGACY_CALLS);
    let mut rules: BTreeMap<i64, Vec<SeccompRule>> = unconditional.map(|call| (*call, Vec::new())).collect();
    if allows_chroot {
        // Not faked: a server that locks itself into a folder would serve the whole image instead.
        rules.insert(libc::SYS_chroot, Vec::new());
    }
    let mut sockets = Vec::new();
    for family in SOCKET_FAMILIES {
        sockets.push(SeccompRule::new(vec![argument(0, SeccompCmpOp::Eq, family.unsigned_abs().into())?])?);
    }
    // C libraries list the network's addresses before they resolve a name, and use netlink (protocol 0) for that.
    let is_netlink = argument(0, SeccompCmpOp::Eq, libc::AF_NETLINK.unsigned_abs().into())?;
    sockets.push(SeccompRule::new(vec![is_netlink, argument(2, SeccompCmpOp::Eq, 0)?])?);
    rules.insert(libc::SYS_socket, sockets);
    let namespace_flags = SeccompCmpOp::MaskedEq(NAMESPACE_FLAGS.unsigned_abs().into());
    rules.insert(libc::SYS_clone, vec![SeccompRule::new(vec![argument(0, namespace_flags, 0)?])?]);
    let no_terminal_input = TERMINAL_INPUT.map(|request| argument(1, SeccompCmpOp::Ne, request));
    let no_terminal_input: Vec<_> = no_terminal_input.into_iter().collect::<Result<_, _>>()?;
    rules.insert(libc::SYS_ioctl, vec![SeccompRule::new(no_terminal_input)?]);
    let denied = SeccompAction::Errno(libc::ENOSYS.unsigned_abs());
    SeccompFilter::new(rules, denied, SeccompAction::Allow, ARCH.try_into()?)?.try_into()
}

/// A condition for an argument of a system call.
fn argument(index: u8, operator: SeccompCmpOp, value: u64) -> Result<SeccompCondition, seccompiler::BackendError> {
    // The kernel uses only the lower half of all arguments that are compared here.
    SeccompCondition::new(index, SeccompCmpArgLen::Dword, operator, value)
}

#[rustfmt::skip]
const USER_CALLS: &[c_long] = &[
    #[cfg(target_arch = "x86_64")] libc::SYS_chown,
    #[cfg(target_arch = "x86_64")] libc::SYS_lchown,
    libc::SYS_fchown, libc::SYS_fchownat, libc::SYS_setuid, libc::SYS_setgid, libc::SYS_setreuid, libc::SYS_setregid,
    libc::SYS_setresuid, libc::SYS_setresgid, libc::SYS_setgroups, libc::SYS_capset,
];

#[rustfmt::skip]
const FILE_CALLS: &[c_long] = &[
    libc::SYS_read, libc::SYS_write, libc::SYS_close, libc::SYS_close_range, libc::SYS_openat, libc::SYS_openat2,
    libc::SYS_fstat, libc::SYS_newfstatat, libc::SYS_statx, libc::SYS_lseek, libc::SYS_faccessat, libc::SYS_faccessat2,
    libc::SYS_pread64, libc::SYS_pwrite64, libc::SYS_readv, libc::SYS_writev, libc::SYS_preadv, libc::SYS_pwritev,
    libc::SYS_preadv2, libc::SYS_pwritev2, libc::SYS_sendfile, libc::SYS_copy_file_range, libc::SYS_splice,
    libc::SYS_tee, libc::SYS_vmsplice, libc::SYS_dup, libc::SYS_dup3, libc::SYS_fcntl, libc::SYS_flock, libc::SYS_fsync,
    libc::SYS_fdatasync, libc::SYS_sync_file_range, libc::SYS_truncate, libc::SYS_ftruncate, libc::SYS_fallocate,
    libc::SYS_fadvise64, libc::SYS_readahead, libc::SYS_getdents64, libc::SYS_getcwd, libc::SYS_chdir, libc::SYS_fchdir,
    libc::SYS_renameat2, libc::SYS_mkdirat, libc::SYS_mknodat, libc::SYS_linkat, libc::SYS_unlinkat,
    libc::SYS_symlinkat, libc::SYS_readlinkat, libc::SYS_fchmod, libc::SYS_fchmodat, libc::SYS_fchown,
    libc::SYS_fchownat, libc::SYS_umask, libc::SYS_utimensat, libc::SYS_statfs, libc::SYS_fstatfs, libc::SYS_sync,
    libc::SYS_syncfs, libc::SYS_getxattr, libc::SYS_lgetxattr, libc::SYS_fgetxattr, libc::SYS_listxattr,
    libc::SYS_llistxattr, libc::SYS_flistxattr, libc::SYS_setxattr, libc::SYS_lsetxattr, libc::SYS_fsetxattr,
    libc::SYS_removexattr, libc::SYS_lremovexattr, libc::SYS_fremovexattr, libc::SYS_inotify_init1,
    libc::SYS_inotify_add_watch, libc::SYS_inotify_rm_watch, libc::SYS_io_setup, libc::SYS_io_submit,
    libc::SYS_io_cancel, libc::SYS_io_destroy, libc::SYS_io_getevents,
];

#[rustfmt::skip]
const MEMORY_CALLS: &[c_long] = &[
    libc::SYS_mmap, libc::SYS_mprotect, libc::SYS_munmap, libc::SYS_brk, libc::SYS_mremap, libc::SYS_msync,
    libc::SYS_mincore, libc::SYS_madvise, libc::SYS_mlock, libc::SYS_mlock2, libc::SYS_munlock, libc::SYS_mlockall,
    libc::SYS_munlockall, libc::SYS_memfd_create, libc::SYS_membarrier, libc::SYS_pkey_alloc, libc::SYS_pkey_free,
    libc::SYS_pkey_mprotect, libc::SYS_shmget, libc::SYS_shmat, libc::SYS_shmctl, libc::SYS_shmdt,
];

#[rustfmt::skip]
const PROCESS_CALLS: &[c_long] = &[
    libc::SYS_execve, libc::SYS_execveat, libc::SYS_exit, libc::SYS_exit_group, libc::SYS_wait4, libc::SYS_waitid,
    libc::SYS_kill, libc::SYS_tkill, libc::SYS_tgkill, libc::SYS_getpid, libc::SYS_getppid, libc::SYS_gettid,
    libc::SYS_getpgid, libc::SYS_setpgid, libc::SYS_getsid, libc::SYS_setsid, libc::SYS_prctl,
    libc::SYS_set_tid_address, libc::SYS_set_robust_list, libc::SYS_get_robust_list, libc::SYS_rseq, libc::SYS_futex,
    libc::SYS_futex_waitv, libc::SYS_sched_yield, libc::SYS_sched_getaffinity, libc::SYS_sched_setaffinity,
    libc::SYS_sched_getparam, libc::SYS_sched_setparam, libc::SYS_sched_getscheduler, libc::SYS_sched_setscheduler,
    libc::SYS_sched_getattr, libc::SYS_sched_setattr, libc::SYS_sched_get_priority_max,
    libc::SYS_sched_get_priority_min, libc::SYS_sched_rr_get_interval, libc::SYS_getpriority, libc::SYS_setpriority,
    libc::SYS_ioprio_get, libc::SYS_ioprio_set, libc::SYS_prlimit64, libc::SYS_getrusage, libc::SYS_times,
    libc::SYS_uname, libc::SYS_sysinfo, libc::SYS_getcpu, libc::SYS_pidfd_open, libc::SYS_pidfd_send_signal,
    libc::SYS_getuid, libc::SYS_geteuid, libc::SYS_getgid, libc::SYS_getegid, libc::SYS_getresuid,
    libc::SYS_getresgid, libc::SYS_getgroups, libc::SYS_setuid, libc::SYS_setgid, libc::SYS_setreuid,
    libc::SYS_setregid, libc::SYS_setresuid, libc::SYS_setresgid, libc::SYS_setfsuid, libc::SYS_setfsgid,
    libc::SYS_setgroups, libc::SYS_capget, libc::SYS_capset, libc::SYS_rt_sigaction, libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn, libc::SYS_rt_sigpending, libc::SYS_rt_sigsuspend, libc::SYS_rt_sigtimedwait,
    libc::SYS_rt_sigqueueinfo, libc::SYS_rt_tgsigqueueinfo, libc::SYS_sigaltstack, libc::SYS_restart_syscall,
    libc::SYS_seccomp, libc::SYS_landlock_create_ruleset, libc::SYS_landlock_add_rule,
    libc::SYS_landlock_restrict_self,
];

#[rustfmt::skip]
const COMMUNICATION_CALLS: &[c_long] = &[
    libc::SYS_pipe2, libc::SYS_eventfd2, libc::SYS_signalfd4, libc::SYS_epoll_create1, libc::SYS_epoll_ctl,
    libc::SYS_epoll_pwait, libc::SYS_epoll_pwait2, libc::SYS_ppoll, libc::SYS_pselect6, libc::SYS_nanosleep,
    libc::SYS_clock_nanosleep, libc::SYS_clock_gettime, libc::SYS_clock_getres, libc::SYS_gettimeofday,
    libc::SYS_getitimer, libc::SYS_setitimer, libc::SYS_timer_create, libc::SYS_timer_settime, libc::SYS_timer_gettime,
    libc::SYS_timer_getoverrun, libc::SYS_timer_delete, libc::SYS_timerfd_create, libc::SYS_timerfd_settime,
    libc::SYS_timerfd_gettime, libc::SYS_getrandom, libc::SYS_socketpair, libc::SYS_connect, libc::SYS_accept,
    libc::SYS_accept4, libc::SYS_bind, libc::SYS_listen, libc::SYS_getsockname, libc::SYS_getpeername,
    libc::SYS_getsockopt, libc::SYS_setsockopt, libc::SYS_shutdown, libc::SYS_sendto, libc::SYS_recvfrom,
    libc::SYS_sendmsg, libc::SYS_recvmsg, libc::SYS_sendmmsg, libc::SYS_recvmmsg, libc::SYS_semget, libc::SYS_semop,
    libc::SYS_semctl, libc::SYS_semtimedop, libc::SYS_msgget, libc::SYS_msgsnd, libc::SYS_msgrcv, libc::SYS_msgctl,
    libc::SYS_mq_open, libc::SYS_mq_unlink, libc::SYS_mq_timedsend, libc::SYS_mq_timedreceive, libc::SYS_mq_notify,
    libc::SYS_mq_getsetattr,
];

/// Calls that newer architectures only have in a newer form.
#[cfg(target_arch = "x86_64")]
#[rustfmt::skip]
const LEGACY_CALLS: &[c_long] = &[
    libc::SYS_open, libc::SYS_creat, libc::SYS_stat, libc::SYS_lstat, libc::SYS_access, libc::SYS_dup2,
    libc::SYS_getdents, libc::SYS_rename, libc::SYS_renameat, libc::SYS_mkdir, libc::SYS_mknod, libc::SYS_rmdir,
    libc::SYS_link, libc::SYS_unlink, libc::SYS_symlink, libc::SYS_readlink, libc::SYS_chmod, libc::SYS_chown,
    libc::SYS_lchown, libc::SYS_utime, libc::SYS_utimes, libc::SYS_futimesat, libc::SYS_inotify_init, libc::SYS_fork,
    libc::SYS_vfork, libc::SYS_getpgrp, libc::SYS_getrlimit, libc::SYS_setrlimit, libc::SYS_arch_prctl, libc::SYS_pause,
    libc::SYS_alarm, libc::SYS_time, libc::SYS_pipe, libc::SYS_eventfd, libc::SYS_signalfd, libc::SYS_epoll_create,
    libc::SYS_epoll_wait, libc::SYS_poll, libc::SYS_select,
];

#[cfg(not(target_arch = "x86_64"))]
const LEGACY_CALLS: &[c_long] = &[libc::SYS_renameat];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dangerous_calls_are_denied() {
        assert!(compile_filter(false).unwrap().len() > 1_000);
        let allowed: Vec<_> = [FILE_CALLS, MEMORY_CALLS, PROCESS_CALLS, COMMUNICATION_CALLS, LEGACY_CALLS].concat();
        for call in [
            libc::SYS_mount,
            libc::SYS_umount2,
            libc::SYS_pivot_root,
            libc::SYS_chroot,
            libc::SYS_unshare,
            libc::SYS_setns,
            libc::SYS_ptrace,
            libc::SYS_process_vm_writev,
            libc::SYS_pidfd_getfd,
            libc::SYS_bpf,
            libc::SYS_perf_event_open,
            libc::SYS_userfaultfd,
            libc::SYS_io_uring_setup,
            libc::SYS_keyctl,
            libc::SYS_clone3,
            libc::SYS_open_by_handle_at,
            libc::SYS_finit_module,
            libc::SYS_kexec_load,
        ] {
            assert!(!allowed.contains(&call), "{call}");
        }
    }
}
