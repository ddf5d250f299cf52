/**
 * The system calls that a container may make. All others fail with ENOSYS, on which libraries fall back to older ones: among them bpf,
 * io_uring, perf_event_open, userfaultfd, the key rings, and clone3, whose flags a filter cannot read. runc skips names that its host lacks.
 */
const ALLOWED = {
  files: `open openat openat2 creat close close_range dup dup2 dup3 fcntl flock ioctl lseek read readv pread64 preadv preadv2 write writev
    pwrite64 pwritev pwritev2 sendfile splice tee copy_file_range truncate ftruncate fallocate fadvise64 readahead fsync fdatasync sync
    syncfs sync_file_range pipe pipe2 io_setup io_submit io_cancel io_getevents io_pgetevents io_destroy`,
  names: `stat lstat fstat newfstatat statx statfs fstatfs access faccessat faccessat2 getdents getdents64 getcwd chdir fchdir chroot mkdir
    mkdirat rmdir mknod mknodat link linkat symlink symlinkat readlink readlinkat unlink unlinkat rename renameat renameat2
    name_to_handle_at`,
  attributes: `umask chmod fchmod fchmodat fchmodat2 chown lchown fchown fchownat utime utimes utimensat futimesat getxattr lgetxattr
    fgetxattr setxattr lsetxattr fsetxattr listxattr llistxattr flistxattr removexattr lremovexattr fremovexattr`,
  memory: `brk mmap munmap mremap mprotect madvise mincore msync mlock mlock2 mlockall munlock munlockall membarrier memfd_create
    pkey_alloc pkey_free pkey_mprotect map_shadow_stack`,
  processes: `fork vfork execve execveat exit exit_group wait4 waitid getpid getppid gettid getpgid getpgrp setpgid getsid setsid prctl
    arch_prctl personality set_tid_address set_robust_list get_robust_list rseq futex futex_waitv pidfd_open ptrace process_vm_readv
    process_vm_writev getrlimit setrlimit prlimit64 getrusage times uname sysinfo getrandom`,
  scheduling: `getcpu getpriority setpriority ioprio_get ioprio_set sched_yield sched_getaffinity sched_setaffinity sched_getattr
    sched_setattr sched_getparam sched_setparam sched_getscheduler sched_setscheduler sched_get_priority_min sched_get_priority_max
    sched_rr_get_interval`,
  rights: `getuid geteuid getresuid getgid getegid getresgid getgroups setuid setreuid setresuid setfsuid setgid setregid setresgid setfsgid
    setgroups capget capset seccomp landlock_create_ruleset landlock_add_rule landlock_restrict_self`,
  signals: `kill tkill tgkill pidfd_send_signal pause sigaltstack signalfd signalfd4 restart_syscall rt_sigaction rt_sigprocmask
    rt_sigreturn rt_sigpending rt_sigsuspend rt_sigtimedwait rt_sigqueueinfo rt_tgsigqueueinfo`,
  time: `time gettimeofday clock_gettime clock_getres adjtimex clock_adjtime nanosleep clock_nanosleep alarm getitimer setitimer timer_create
    timer_settime timer_gettime timer_getoverrun timer_delete timerfd_create timerfd_settime timerfd_gettime`,
  events: `select pselect6 poll ppoll epoll_create epoll_create1 epoll_ctl epoll_wait epoll_pwait epoll_pwait2 eventfd eventfd2 inotify_init
    inotify_init1 inotify_add_watch inotify_rm_watch`,
  sockets: `bind listen accept accept4 connect shutdown getsockname getpeername getsockopt setsockopt sendto sendmsg sendmmsg
    recvfrom recvmsg recvmmsg`,
  ipc: `shmget shmat shmdt shmctl semget semop semtimedop semctl msgget msgsnd msgrcv msgctl mq_open mq_unlink mq_timedsend mq_timedreceive
    mq_notify mq_getsetattr`,
}

/** Further system calls for system containers, whose init confines its services with namespaces and mounts. */
const OF_SYSTEMS = `setns mount umount2 pivot_root open_tree move_mount mount_setattr fsopen fsconfig fsmount fspick
  sethostname setdomainname reboot vhangup kcmp pidfd_getfd syslog`

/**
 * The allowed socket families. Other families are not namespaced, like vsock, or would make the host load a kernel
 * module.
 */
const FAMILIES = { unix: 1, inet: 2, inet6: 10, netlink: 16, packet: 17 }
const EPERM = 1
const ENOSYS = 38
/** Application containers may not use this flag, because in a new user namespace a process has every capability again. */
const CLONE_NEWUSER = 0x1000_0000

/**
 * The calls that set a file's mode, with the positions of their arguments for the mode and for the flags of `open`.
 * `mkdir` ignores the two bits.
 */
export const SETTING_MODES: readonly { names: string; mode: number; flags?: number }[] = [
  { names: 'chmod fchmod creat mknod', mode: 1 },
  { names: 'fchmodat fchmodat2 mknodat', mode: 2 },
  { names: 'open', mode: 2, flags: 1 },
  { names: 'openat', mode: 3, flags: 2 },
]
const SET_ID_BITS = [0o4000, 0o2000]
/** O_CREAT and O_TMPFILE. Without them `open` ignores its mode, which may then have any value. */
const CREATING_BITS = [0o100, 0o2000_0000]
const REFUSAL = { action: 'SCMP_ACT_ERRNO', errnoRet: EPERM }

/** @param refusesSetId Whether the container may not set the setuid or setgid bit of any file. */
export function seccompOf(isSystem: boolean, refusesSetId: boolean): object {
  // A filter cannot read the mode of `openat2`.
  const limited = refusesSetId ? ['openat2', ...SETTING_MODES.flatMap(({ names }) => names.split(' '))] : []
  const unlimited = Object.values(ALLOWED)
    .flatMap((names) => names.split(/\s+/))
    .filter((name) => !limited.includes(name))
  return {
    defaultAction: 'SCMP_ACT_ERRNO',
    defaultErrnoRet: ENOSYS,
    syscalls: [
      allow(unlimited.join(' ')),
      ...(refusesSetId ? SETTING_MODES.flatMap(withoutSetId) : []),
      ...Object.values(FAMILIES).map((value) =>
        allow('socket socketpair', { index: 0, op: 'SCMP_CMP_EQ', value }),
      ),
      ...(isSystem ? [allow(OF_SYSTEMS)] : []),
      // A user namespace of its own would give a container the right to mount.
      ...(isSystem && !refusesSetId
        ? [allow('clone clone3 unshare')]
        : [
            allow('clone unshare', lacksBits(0, [CLONE_NEWUSER])),
            { ...allow('clone unshare', hasBit(0, CLONE_NEWUSER)), ...REFUSAL },
          ]),
    ],
  }
}

function withoutSetId({ flags, mode, names }: (typeof SETTING_MODES)[number]): object[] {
  const creating = flags === undefined ? [[]] : CREATING_BITS.map((bit) => [hasBit(flags, bit)])
  return [
    allow(names, lacksBits(mode, SET_ID_BITS)),
    ...(flags === undefined ? [] : [allow(names, lacksBits(flags, CREATING_BITS))]),
    ...creating.flatMap((conditions) =>
      SET_ID_BITS.map((bit) => ({ ...allow(names, ...conditions, hasBit(mode, bit)), ...REFUSAL })),
    ),
  ]
}

const masked = (index: number, value: number, valueTwo: number): object => ({
  index,
  op: 'SCMP_CMP_MASKED_EQ',
  value,
  valueTwo,
})
const hasBit = (index: number, bit: number): object => masked(index, bit, bit)
const lacksBits = (index: number, bits: readonly number[]): object =>
  masked(
    index,
    bits.reduce((all, bit) => all | bit),
    0,
  )

const allow = (names: string, ...args: object[]): object => ({
  names: names.split(/\s+/),
  action: 'SCMP_ACT_ALLOW',
  args,
})
