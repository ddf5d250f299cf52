/** The capabilities, resource limits and signals that a container's spec can name. */

/** The capabilities of every container. They apply only inside its user namespace. */
export const CAPABILITIES =
  'CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP SETUID SYS_CHROOT'.split(
    ' ',
  )

/**
 * The capabilities that a spec may add. The others, such as SYS_MODULE, mean nothing in a user namespace, or need
 * system calls that no application container may make.
 */
export const GRANTABLE = [
  ...CAPABILITIES,
  ...'AUDIT_WRITE DAC_READ_SEARCH IPC_LOCK IPC_OWNER MKNOD NET_ADMIN NET_BROADCAST SYS_NICE SYS_PTRACE SYS_RESOURCE'.split(
    ' ',
  ),
]

export const RESOURCE_LIMITS = ['core', 'memlock', 'nofile', 'nproc', 'stack'] as const

/** The names of the signals in the order of their numbers, starting at 1. */
const SIGNALS =
  'HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS'
export const SIGTERM = 15
const SIGRTMIN = 34
const SIGRTMAX = 64
export const SYSTEMD_HALT = SIGRTMIN + 3

/** Returns the number of a signal that is written as a name or a number. */
export function signalOf(text: string): number | undefined {
  const name = text.toUpperCase().replace(/^SIG/, '')
  const [, end, offset = 0] = /^RT(MIN|MAX)([+-]\d+)?$/.exec(name) ?? []
  const number =
    end === undefined
      ? Number(name) || SIGNALS.split(' ').indexOf(name) + 1
      : (end === 'MIN' ? SIGRTMIN : SIGRTMAX) + Number(offset)
  return number >= 1 && number <= SIGRTMAX ? number : undefined
}
