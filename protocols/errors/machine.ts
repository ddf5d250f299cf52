/** The errors of this machine: its data folder, its disks and programs, and the peer's process. */
import { shellLine } from '../wording/shell-quoting.ts'
import { row } from './row.ts'

/**
 * Why a data folder counts as locked or not mounted: /etc/fstab has the unmounted `mountPoint`, or the files `marks` show
 * that a peer has used the folder. `locked` are the volumes in /etc/crypttab that are not open.
 */
export type Absence = { folder: string; locked: string[]; mountPoint?: string; marks?: string[] }

export const MACHINE_ERRORS = {
  DATA_MISSING: row<{ folder: string }>({
    retry: false,
    exit: 2,
    say: (f) => `${f.folder} does not belong to a mesh yet`,
    next: () => 'godwit init --site NAME, or godwit join',
  }),
  DATA_ABSENT: row<Absence>({ retry: true, exit: 2, say: sayAbsence, next: afterAbsence }),
  DATA_EXISTS: row<{ folder: string }>({
    retry: false,
    exit: 2,
    say: (f) => `${f.folder} belongs to a mesh already`,
    next: () => 'godwit up',
  }),
  DATA_FOREIGN: row<{ folder: string; found: string; wanted: string }>({
    retry: false,
    exit: 2,
    say: (f) => `${f.folder} belongs to ${f.found}, not to ${f.wanted}`,
  }),
  DATA_NEWER: row<{ folder: string; version: number; supported: number }>({
    retry: false,
    exit: 2,
    say: (f) => `${f.folder} has format ${f.version}; this godwit reads formats up to ${f.supported}`,
    next: () => 'install a newer godwit',
  }),
  DATA_LOCKED: row<{ folder: string }>({
    retry: true,
    exit: 2,
    say: (f) => `another godwit process uses ${f.folder}`,
    next: () => 'godwit status; to work on the folder, stop that peer first (systemctl stop godwit)',
  }),
  DATA_LEFT: row<{ folder: string; mesh: string }>({
    retry: false,
    exit: 2,
    say: (f) => `the peer of ${f.folder} has left mesh ${f.mesh}; its grants and disks are kept`,
    next: () => 'godwit join, with a new token',
  }),
  DATA_MISMATCH: row<{ why: string }>({
    retry: false,
    exit: 4,
    say: (f) =>
      `this data folder may be an old copy: ${f.why}. Until it is replaced, this peer does not vote and starts no VM`,
    next: () => 'godwit peer replace --dry-run, with the peer stopped',
  }),
  DATA_CORRUPT: row<{ what: string; why: string }>({
    retry: false,
    exit: 1,
    say: (f) => `${f.what} is damaged: ${f.why}`,
  }),
  KEY_FILE: row<{ path: string; why: 'missing' | 'readable' | 'malformed' }>({
    retry: false,
    exit: 2,
    say: (f) => `key file ${f.path} ${KEY_FILE_WHY[f.why] ?? f.why}`,
    next: (f) =>
      f.why === 'readable' ? `chmod 600 ${f.path}` : `(umask 077; head -c 32 /dev/urandom > ${f.path})`,
  }),
  STORE_KEY: row<{ folder: string; wanted: string; given: string[] }>({
    retry: false,
    exit: 2,
    say: (f) =>
      `the chunks in ${f.folder} are encrypted with key ${f.wanted}; the given key files have ${f.given.join(', ') || 'none'}`,
    next: () =>
      'add its key file to store.keyFiles; if it is lost, move the folder away: chunks are fetched again from other peers',
  }),
  CERTIFICATE: row<{ path: string; why: string }>({
    retry: false,
    exit: 2,
    say: (f) => `${f.path} cannot be used as a certificate or key: ${f.why}`,
  }),
  ADDRESS_IN_USE: row<{ address: string }>({
    retry: false,
    exit: 2,
    say: (f) => `another process listens on ${f.address}`,
    next: () => 'ss -ltnp, which names the process',
  }),
  TOOL_MISSING: row<{ tool: string; package: string }>({
    retry: false,
    exit: 2,
    say: (f) => `${f.tool} is not installed`,
    next: (f) => `apt-get install ${f.package}`,
  }),
  /**
   * `pending` means that the command is in a log, and may be carried out once the disk can be written again.
   * `isUserFile` means that the user has chosen `path`, so that it need not be on a disk with images.
   */
  DISK_FULL: row<{
    path: string
    pending?: boolean
    /** The VM whose move has failed. `host` is then the host with the full disk. */
    vm?: string
    host?: string
    /** Whether the full disk is that of a move's destination. */
    isAtDestination?: boolean
    isUserFile?: boolean
    /** Whether the file system lacks inodes, whatever space it has. */
    lacksInodes?: boolean
  }>({
    retry: true,
    exit: 1,
    say(f) {
      if (f.lacksInodes === true)
        return `the file system of ${f.path} has run out of inodes, so no file can be created`
      if (f.vm === undefined) return `the disk of ${f.path} is full${later(f.pending)}`
      if (f.isAtDestination === true) return `${f.vm} cannot move to ${f.host}, whose disk is full`
      return `${f.vm} cannot leave ${f.host}: a move first stores what its guest has written, and the disk of ${f.path} is full`
    },
    next(f) {
      if (f.lacksInodes === true) return 'df --inodes, and delete the many small files that use them up'
      if (f.isUserFile === true) return 'free space on that disk, or name a file on another disk'
      return f.vm === undefined
        ? 'godwit image prune --dry-run. If not even 16 MiB are free, delete other files on that disk first'
        : `godwit image prune --dry-run on ${f.host}, or free space there otherwise; then repeat the move`
    },
  }),
  IO: row<{ path: string; why: string; pending?: boolean }>({
    retry: true,
    exit: 1,
    say: (f) => `${f.path}: ${f.why}${later(f.pending)}`,
  }),
  /**
   * `isNew` means that there is no data folder yet. `meanwhile` says what work continues without the CLI, and `check`
   * is a command that shows that work. `absence` is given if the data folder is locked or not mounted.
   */
  DAEMON_UNREACHABLE: row<{
    socket: string
    isNew?: boolean
    isStarting?: boolean
    absence?: Absence
    meanwhile?: string
    check?: string
  }>({
    retry: true,
    exit: 6,
    say: (f) =>
      f.absence?.folder === undefined
        ? `no peer answers on ${f.socket}${Object.hasOwn(f, 'meanwhile') ? `; ${f.meanwhile}` : ''}`
        : `no peer answers, because ${sayAbsence(f.absence)}`,
    next: (f) => {
      if (f.absence?.folder !== undefined) return afterAbsence(f.absence)
      if (f.isStarting === true)
        return 'journalctl -u godwit: its service is still starting, or waits to join'
      if (f.isNew === true) return 'godwit init --site NAME, or godwit join'
      return Object.hasOwn(f, 'check') ? `${f.check}, on any peer; to start this one: godwit up` : 'godwit up'
    },
  }),
  STOPPING: row<{ peer: string }>({ retry: true, exit: 1, say: (f) => `${f.peer} is stopping` }),
  CANCELLED: row<{ what: string }>({ retry: true, exit: 1, say: (f) => `${f.what} was cancelled` }),
  INTERNAL: row<{ why: string }>({ retry: false, exit: 1, say: (f) => `a bug in godwit: ${f.why}` }),
  /** A failure that only a newer peer knows, with its code and the sentences that the newer peer made for it. */
  NEWER: row<{ of: string; sentence: string; next: string }>({
    retry: false,
    exit: 1,
    say: (f) => f.sentence,
    next: (f) => f.next || undefined,
  }),
}

const later = (pending: boolean | undefined): string =>
  pending === true ? '; the command may still be carried out once the disk can be written' : ''

function sayAbsence({ folder, locked, mountPoint }: Absence): string {
  const why =
    mountPoint === undefined
      ? 'a peer has used it, and its data is not there'
      : `/etc/fstab expects a file system at ${mountPoint}`
  const volumes = locked.length === 0 ? '' : `; locked in /etc/crypttab: ${locked.join(', ')}`
  return `${folder} is locked or not mounted: ${why}${volumes}`
}

function afterAbsence({ locked, marks = [], mountPoint }: Absence): string {
  const unlock = locked.length === 0 ? '' : 'systemd-tty-ask-password-agent, to type the passphrase; then '
  if (mountPoint !== undefined)
    return `${unlock}mount ${shellLine(mountPoint)}, or if that disk is gone for good, remove its line from /etc/fstab`
  return `${unlock}mount its disk. If you have wiped the folder, or lost it for good: rm ${shellLine(...marks)}`
}

const KEY_FILE_WHY: Readonly<Record<string, string>> = {
  missing: 'does not exist',
  readable: 'is readable by other users',
  malformed: 'contains neither 32 bytes nor 64 hex digits',
}
