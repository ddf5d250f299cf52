/** The errors of VMs, and of the commands that wait for a VM's site or host. */
import { humanBytes, span } from '../wording/amounts.ts'
import type { Cause } from '../causes.ts'
import type { Words } from '../wording/phrases.ts'
import { row } from './row.ts'

export const VM_ERRORS = {
  NO_HOST: row<{ vm: string; reasons: { host: string; why: Words }[]; next?: string; causes?: Cause[] }>({
    retry: true,
    exit: 4,
    say: (f) => `no host can run ${f.vm}: ${f.reasons.map(({ host, why }) => `${host}: ${why}`).join('; ')}`,
    next: (f) => f.next ?? 'godwit peer list',
  }),
  BUSY: row<{ vm: string; by: Words; cause?: Cause }>({
    retry: true,
    exit: 4,
    say: (f) => `${f.vm} is busy: ${f.by}`,
    next: () => 'godwit job list; to end a move: godwit job cancel JOB',
  }),
  /** `leftMs` is absent while the speed of the download is unknown, or nothing arrives. */
  VM_INCOMPLETE: row<{ vm: string; missingBytes: number; leftMs?: number }>({
    retry: true,
    exit: 4,
    say: (f) =>
      `${f.vm} has started early, and ${humanBytes(f.missingBytes)} of its disks are still to come${f.leftMs === undefined ? '' : `, in about ${span(f.leftMs, 'rough')}`}`,
    next: (f) => `godwit wait ${f.vm} --for complete`,
  }),
  QUEUE_FULL: row<{ site?: string }>({
    retry: true,
    exit: 4,
    say: (f) => `too many commands are queued${f.site === undefined ? '' : ` for site ${f.site}`}`,
    next: () => 'godwit job list --filter state=pending, then godwit job cancel JOB',
  }),
  NEVER_SEEN: row<{ site: string }>({
    retry: true,
    exit: 4,
    say: (f) => `nothing was queued: neither site ${f.site} nor a peer with a copy of its log answers`,
    next: () => 'godwit peer list',
  }),
  NOT_PENDING: row<{ job: string }>({
    retry: false,
    exit: 4,
    say: (f) => `job ${f.job} is no longer pending: its site has begun it, or it has ended`,
    next: (f) => `godwit job show ${f.job}`,
  }),
  VM_CHANGED: row<{ vm: string }>({
    retry: false,
    exit: 4,
    say: (f) => `not carried out: ${f.vm} was changed or removed at its site since it was last seen`,
  }),
  EXPIRED: row<{ site: string }>({
    retry: false,
    exit: 5,
    say: (f) => `the queued command expired before site ${f.site} could run it`,
  }),
  SEALED: row<{ vm: string; site: string; why: 'site' | 'project' | 'hosts' }>({
    retry: true,
    exit: 4,
    // The suggested command is part of the sentence, because a VM that fails to start shows only the sentence.
    say({ site, vm, why }) {
      const other = why === 'hosts' ? 'hosts that do not answer' : `another ${why}`
      return `the secrets of ${vm} are sealed for ${other}: \`godwit vm seal ${vm} --for ${site} --secret NAME=file:PATH\``
    },
  }),
  /** The site's log has the command, but the VM's host has not confirmed it. `vm` includes the site. */
  DEFERRED: row<{ vm: string; host: string; wanted: 'running' | 'stopped' | 'deleted' }>({
    retry: true,
    exit: 5,
    say: (f) => {
      const [what, does] = DEFERRED[f.wanted] ?? DEFERRED.running
      return `the ${what} of ${f.vm} is recorded, but its host ${f.host} does not answer: it ${does} when it is back`
    },
    next: (f) => (DEFERRED[f.wanted] ?? DEFERRED.running)[2](f.vm),
  }),
  NOT_GRANTED: row<{ vm: string; why: Words }>({
    retry: false,
    exit: 4,
    say: (f) => `${f.vm} may not run here: ${f.why}`,
  }),
  VM_BARRED: row<{ vm: string; why: string }>({
    retry: false,
    exit: 4,
    say: (f) => `${f.vm} is barred from starting: ${f.why}`,
    next: (f) =>
      `godwit vm set ${f.vm} --no-barred${f.why.includes('in the old mesh') ? ', or godwit site release for all such VMs' : ''}, only if it runs nowhere else`,
  }),
  ILLEGAL_STATE: row<{ vm: Words; state: Words; wanted: Words }>({
    retry: false,
    exit: 4,
    say: (f) => `${f.vm} is ${f.state}; it cannot be ${f.wanted}`,
  }),
  VM_LOCKED: row<{ vm: string }>({
    retry: false,
    exit: 4,
    say: (f) => `${f.vm} is locked against deletion`,
    next: (f) => `godwit vm set ${f.vm} --no-deletion-lock, and then the same command`,
  }),
  HYPERVISOR: row<{ vm: string; why: string; cause?: Cause }>({
    retry: true,
    exit: 1,
    say: (f) => `${f.vm}: ${f.why}`,
    // There is no next step if the reason already names a command.
    next: (f) => (f.why.includes('`godwit ') ? undefined : `godwit vm logs ${f.vm}`),
  }),
  /** A guest cannot be reached. `why` is a key of GUEST_WHY. */
  GUEST_UNREACHABLE: row<{
    vm: string
    what: 'console' | 'screen' | 'agent' | `port ${number}`
    why: string
    /** Set if the guest was started so recently that its agent may not run yet. */
    mayBeBooting?: boolean
  }>({
    retry: false,
    exit: 4,
    say: (f) =>
      `the ${f.what} of ${f.vm} cannot be reached: ${GUEST_WHY[f.why]?.[0] ?? f.why}${f.mayBeBooting === true ? ' yet, and the guest may still be booting' : ''}`,
    next: (f) => {
      if (f.mayBeBooting === true) return `again in a minute; godwit vm logs ${f.vm} shows how far it is`
      return Object.hasOwn(GUEST_WHY, f.why) ? GUEST_WHY[f.why]?.[1](f.vm) : undefined
    },
  }),
}

/** The texts for a command that waits for a VM's host: the command's name, what the host will do, and what to type next. */
const DEFERRED = {
  running: [
    'start',
    'starts the VM',
    (vm: string) => `godwit vm show ${vm}; to withdraw the start: godwit vm stop ${vm}`,
  ],
  stopped: [
    'stop',
    'may still run the VM, and stops it',
    (vm: string) => `godwit vm show ${vm}; to withdraw the stop: godwit vm start ${vm}`,
  ],
  deleted: [
    'deletion',
    'deletes the VM and frees its name',
    (vm: string) => `if the host is gone for good: godwit vm delete ${vm} --force`,
  ],
} as const

/** Why a guest cannot be reached, and what to type next. */
const GUEST_WHY: Readonly<Record<string, readonly [say: string, next: (vm: string) => string]>> = {
  off: ['the VM is off', (vm) => `godwit vm start ${vm}`],
  ended: ['the VM was shut down, or has moved', (vm) => `godwit vm show ${vm}`],
  'no-card': ['the VM has no NIC', (vm) => `godwit vm console ${vm}`],
  'no-address': ['its host knows no address of it', (vm) => `in ${vm}: install qemu-guest-agent`],
  layout: [
    'machine layout 1 has none',
    (vm) => `godwit vm set ${vm} --machine latest, then godwit vm restart ${vm}`,
  ],
  blocked: [
    'it runs no commands, because guest-exec is on its block list',
    (vm) => `in ${vm}: change /etc/sysconfig/qemu-ga, then systemctl restart qemu-guest-agent`,
  ],
  silent: [
    'it does not answer',
    (vm) => `in ${vm}: apt-get install qemu-guest-agent, or dnf install qemu-guest-agent`,
  ],
}
