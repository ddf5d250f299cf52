/** What people read about each failure of errors.ts: a sentence, and what to type next. docs/reference/errors.md is printed from RULES. */
import { size, span } from './amounts.ts'
import type { Absence, Code, Failure, FilePosition } from './errors.ts'
import type { Spelled } from './phrases.ts'
import { many } from './plural.ts'

export type Rule<C extends Code> = {
  /** Whether the same request may succeed later without anyone changing anything. */
  readonly retry: boolean
  /** The exit status of the CLI (EXIT_CODES in node/cli/command.ts). */
  readonly exit: 1 | 2 | 3 | 4 | 5 | 6 | 7 | 8
  /** Returns one line that says what failed and why. */
  say(failure: Spelled<Extract<Failure, { code: C }>>): string
  /** Returns the command that the operator should type next. */
  next?(failure: Spelled<Extract<Failure, { code: C }>>): string | undefined
}

const later = (pending: boolean | undefined): string =>
  pending === true ? '; the command may still be carried out once the disk can be written' : ''
/** Shortens a long source such as a magnet link, whose beginning is enough to identify it. */
const brief = (source: string): string => (source.length > 100 ? `${source.slice(0, 97)}...` : source)
/** No timeout for a peer is shorter than this, so a quicker failure means that the connection failed. */
const QUICK_MS = 500
const at = (place: FilePosition): string => `${place.file}:${place.line}:${place.column}: ${place.key}`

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
    return `${unlock}mount ${quoted(mountPoint)}, or if that disk is gone for good, remove its line from /etc/fstab`
  return `${unlock}mount its disk. If you have wiped the folder, or lost it for good: rm ${marks.map(quoted).join(' ')}`
}

const quoted = (path: string): string =>
  /[^\w/.<>…-]/.test(path) ? `'${path.replaceAll("'", "'\\''")}'` : path

/** Descriptions of the peers that may send a request or a proposal, for the message of FORBIDDEN. */
const ALLOWED: Readonly<Record<string, string>> = {
  site: 'peers of the same site',
  home: "peers of the VM's home site",
  destination: "peers of the VM's site",
  source: 'the host from which the VM came',
  host: "the VM's host",
  itself: 'the peer that it names',
  voter: 'voters of the group',
  leader: 'the leader of the group',
  copies: 'peers of the site, and peers that keep a copy of its log',
}

const KEY_FILE_WHY: Readonly<Record<string, string>> = {
  missing: 'does not exist',
  readable: 'is readable by other users',
  malformed: 'contains neither 32 bytes nor 64 hex digits',
}

const TOKEN_WHY: Readonly<Record<string, string>> = {
  'not-new': 'it founds a limited site, and that site exists',
  malformed: 'it is malformed',
  unknown: 'the mesh does not know it',
  used: 'it was used already',
  expired: 'it has expired',
  revoked: 'it was revoked',
  site: 'it is for another site',
}

const VIEWER_WHY: Readonly<Record<string, string>> = {
  missing: 'the status endpoint needs a token',
  invalid: 'the token is unknown, has expired or was revoked',
  unknown: 'this peer does not know yet which tokens are valid',
}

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

/** The command that lists each kind of item after NOT_FOUND, where that command is not `godwit WHAT list`. */
const LISTED_BY: Readonly<Record<string, string | undefined>> = {
  group: 'godwit raft list',
  'log of group': 'godwit raft list',
  'recovery key': 'godwit recovery-key create FILE',
  publication: 'godwit image list',
  'peer or site': 'godwit peer list',
  'kept copy': 'godwit image kept',
  replica: 'godwit vm replica list',
  snapshot: 'godwit vm snapshot list VM',
  'recovery point': 'godwit vm points VM',
  'user data of vm': undefined,
  laptop: 'godwit network show NETWORK',
  disk: undefined,
  page: undefined,
}
const listOf = (what: string): string | undefined =>
  Object.hasOwn(LISTED_BY, what) ? LISTED_BY[what] : `godwit ${what} list`

const inSite = (site: string | undefined, name: string): string =>
  site === undefined || name.includes('/') ? name : `${site}/${name}`

const volumeCause = ({
  by,
  cause,
  site,
  standby,
  volume,
}: Record<'by' | 'cause' | 'volume', string> & { site?: string; standby?: string }): string[] | undefined =>
  ({
    attaching: [
      `becomes a disk of ${by} at its next start, and cannot leave the site before`,
      `godwit vm restart ${inSite(site, by)}`,
    ],
    changed: ['has changed meanwhile', 'the same command again'],
    dropped: [
      `would be gone from ${by}, with its data`,
      `godwit vm set ${inSite(site, by)} --remove-volume ${volume}, and stop or restart ${inSite(site, by)}`,
    ],
    foreign: ['was imported, or a VM has held it, so no host mounts it', '--isolation vm'],
    full: ['is one more than a site may have', 'godwit volume list --filter state=free'],
    held: [`is attached to ${by}`, `godwit vm set ${inSite(site, by)} --remove-volume ${volume}`],
    kept: [
      `has its data on ${by} alone`,
      `godwit peer drain ${inSite(site, by)} hands it to another host of the site, if there is one; godwit volume list`,
    ],
    leaving: [
      `is free once ${by} has stopped or restarted, and its host has stored it`,
      `godwit volume show ${inSite(site, volume)}`,
    ],
    lost: standby
      ? [`is free once ${standby} has stored it from its copy`, `godwit volume show ${inSite(site, volume)}`]
      : [
          'is on a host that is gone, or lacks its disks',
          `bring that host back with its disks, or give it up: godwit volume delete ${inSite(site, volume)}`,
        ],
    project: [`belongs to project ${by}`, 'another name for the volume'],
    taken: [
      'has the name of another volume at the destination',
      `godwit volume list --filter name=${volume}`,
    ],
  })[cause]

export const RULES: { readonly [C in Code]: Rule<C> } = {
  FRAME_INVALID: { retry: false, exit: 1, say: (f) => `invalid message: ${f.at} is not ${f.expected}` },
  FRAME_TOO_LARGE: {
    retry: false,
    exit: 1,
    say: (f) => `${f.bytes} bytes are more than the limit of ${f.bytesMax}`,
  },
  PEER_UNREACHABLE: {
    retry: true,
    exit: 5,
    say: (f) => {
      if (Array.isArray(f.tried))
        return `the peer that issued the token cannot be reached: ${f.tried.join('; ')}`
      if (f.effect === 'unknown')
        return `${f.peer} fell silent before it answered; the command may have been carried out`
      const silent = f.afterMs < QUICK_MS ? 'is not connected' : `did not answer within ${span(f.afterMs)}`
      return `${f.peer} ${silent}${f.effect === 'none' ? '; nothing was changed or recorded' : ''}`
    },
    next: (f) => {
      if (f.next !== undefined) return f.next
      if (Array.isArray(f.tried))
        return 'on that peer: godwit doctor; it must run, and its firewall must let this host connect to that port'
      if (f.effect === 'unknown') return `${f.check ?? 'godwit status'}, before you repeat the command`
      if (f.peer.startsWith('site ')) return 'the same command when it is back: godwit site list'
      return f.effect === 'none'
        ? `the same command when it is back: godwit peer show ${f.peer}`
        : 'godwit peer list'
    },
  },
  PEER_BUSY: { retry: true, exit: 1, say: (f) => `${f.peer} is busy: too many ${f.what}` },
  TIMEOUT: {
    retry: true,
    exit: 5,
    say: (f) => `${f.what} did not finish within ${span(f.afterMs)}`,
    next: (f) => f.next,
  },
  USAGE: { retry: false, exit: 2, say: (f) => f.why, next: (f) => f.next },
  CONFIG_INVALID: { retry: false, exit: 2, say: (f) => `${at(f)}: ${f.why}` },
  SPEC_INVALID: { retry: false, exit: 2, say: (f) => `${at(f)}: ${f.why}` },
  NOT_FOUND: {
    retry: false,
    exit: 8,
    say(f) {
      if (Object.hasOwn(f, 'check') && f.what === 'job')
        return `${f.what} ${f.name} has ended with a restart of its peer, and no log has its outcome`
      const missing = `no ${f.what} named ${f.name}`
      const silent = Array.isArray(f.silent) ? `; not heard from: ${f.silent.join(', ')}` : ''
      if (!Array.isArray(f.elsewhere)) return missing + silent
      return `site ${f.site} has ${missing}${silent}; for that of another site, this command needs the full name: ${f.elsewhere.join(', ')}`
    },
    next(f) {
      if (Array.isArray(f.elsewhere)) return `the same command with ${f.elsewhere[0]}`
      return Object.hasOwn(f, 'check') ? f.check : listOf(f.what)
    },
  },
  NO_POINT: {
    retry: false,
    exit: 8,
    say: (f) =>
      `${f.vm} has no recovery point ${f.which}${Array.isArray(f.silent) ? `; not heard from: ${f.silent.join(', ')}` : ''}`,
    next: (f) =>
      f.place === undefined ? `godwit vm points ${f.vm}` : `godwit backup list ${f.place} ${f.vm}`,
  },
  BACKUP_PLACE: {
    retry: false,
    exit: 1,
    say: (f) => `cannot use ${f.place}: ${f.why}`,
    next: (f) => f.next,
  },
  BACKUP_KEY: {
    retry: false,
    exit: 3,
    say: (f) =>
      `the backups in ${f.place} are encrypted, ${f.isWrong ? 'with another key' : 'and this peer lacks their key'}`,
    next: (f) => `add --key-file; godwit backup key ${f.place} prints the key on a peer that has it`,
  },
  BACKUP_DAMAGED: {
    retry: false,
    exit: 1,
    say: (f) => `backups in ${f.place} are damaged: ${f.why}`,
    next: (f) =>
      `godwit backup verify ${f.place}, then a new backup, which writes damaged data again; backup prune with a VM and --point deletes what stays damaged`,
  },
  DRILL_FAILED: {
    retry: false,
    exit: 1,
    say: (f) => `the backup of ${f.vm} was started, but ${f.why}`,
    next: (f) => `godwit backup restore REPOSITORY ${f.vm} --as NAME, to look at it`,
  },
  BOOT_NOT_SEEN: {
    retry: false,
    exit: 1,
    say: (f) => `${f.vm} was restored, boot not seen: its guest has run, but has given no sign of life`,
    next: () => "install QEMU's guest agent in the guest, and repeat this with a new backup or replica",
  },
  BOOT_FAILED: {
    retry: false,
    exit: 1,
    say: (f) => `${f.vm} does not boot: ${f.why}`,
    next: (f) => `godwit vm logs ${f.vm}`,
  },
  NO_FILE: {
    retry: false,
    exit: 8,
    say: (f) => `${f.vm} has no ${f.path} in this recovery point`,
    next: (f) => `godwit vm points ${f.vm}`,
  },
  FILES_UNREADABLE: {
    retry: false,
    exit: 1,
    say: (f) => `libguestfs cannot read the files: ${f.why}`,
    next: () => 'run libguestfs-test-tool on the peer that holds the point',
  },
  HOST_ALIVE: {
    retry: true,
    exit: 4,
    say: (f) => `${f.vm} needs no failover: its host ${f.host} answers, or did until a moment ago`,
    next: (f) =>
      `godwit vm move ${f.vm} --to PEER, which loses nothing; godwit status if that host lacks its disks`,
  },
  NO_COPY: {
    retry: true,
    exit: 4,
    say: (f) =>
      `${f.vm} has no synchronous copy: ${f.why}. Its rule stays, and it gets one as soon as that is mended`,
    next: (f) => `godwit peer list; or godwit vm protect ${f.vm} --rpo off --failover manual`,
  },
  NOT_ARMED: {
    retry: true,
    exit: 4,
    say: (f) => `${f.vm} is not armed: ${f.why}. Its rule stays, and it is armed as soon as that is mended`,
    next: (f) => f.next,
  },
  STILL_ARMED: {
    retry: true,
    exit: 4,
    say: (f) =>
      `${f.vm} is still armed, because neither ${f.holder} nor a majority of the mesh has confirmed the change. If ${f.holder} takes it over first, it runs there without that change`,
    next: (f) => `godwit vm show ${f.vm}, once the other sites can be reached again`,
  },
  HOST_SILENT: {
    retry: true,
    exit: 4,
    say: (f) =>
      `${f.host}, the host of ${f.vm}, has been silent for ${Math.round(f.afterMs / 1_000)} s, and does not count as lost yet`,
    next: (f) => `repeat the command in ${Math.ceil(f.retryAfterMs / 1_000)} s`,
  },
  FAILOVER_DUE: {
    retry: true,
    exit: 4,
    say: (f) =>
      `${f.vm} is armed: ${f.standby} takes it over by itself ${f.isRemote === true ? 'within a minute, from its newest replica' : 'within seconds, with every flushed write'}`,
    next: (f) => `godwit vm show ${f.vm}`,
  },
  VM_WAITS: {
    retry: true,
    exit: 4,
    say: (f) =>
      `${f.vm} is armed, and waits for ${f.isRemote === true ? 'the mesh' : 'its site'}: ${f.standby} may have taken it over`,
    next: (f) =>
      `bring ${f.standby} or a majority of the ${f.isRemote === true ? 'mesh' : 'site'} back; or, once you know that ${f.standby} does not run it: godwit vm start ${f.vm} --force`,
  },
  FAILOVER_UNSAFE: {
    retry: false,
    exit: 4,
    say: (f) => `${f.vm} may still run on ${f.host}: a host that is cut off looks like one that is off`,
    next: (f) =>
      `godwit vm failover ${f.vm} --force, once you know that it does not; or --as NAME for a fork`,
  },
  FAILOVER_NO_MAJORITY: {
    retry: false,
    exit: 4,
    say: (f) =>
      `${f.to === undefined ? `site ${f.site}` : 'the mesh'} has no majority, so nothing would stop ${f.vm} when its host returns`,
    next: (f) =>
      (f.to === undefined
        ? `godwit raft health --group site/${f.site} shows what the site needs`
        : `godwit site recover ${f.site} --to ${f.to} --force --recover-mesh, once you know that ${f.site} is lost`) +
      `; or godwit vm failover ${f.vm} --as NAME for a copy`,
  },
  VM_UNKNOWN: {
    retry: true,
    exit: 4,
    say: (f) => `${f.vm} may be at a site that is cut off or has no majority: ${[f.sites].flat().join(', ')}`,
    next: (f) => f.next,
  },
  TWIN_RUNS: {
    retry: false,
    exit: 4,
    say: (f) => `${f.vm} runs already as ${f.twin}, with the same addresses`,
    next: (f) => `godwit vm show ${f.twin}; to replace it, stop it and repeat this command`,
  },
  SITE_ALIVE: {
    retry: true,
    exit: 4,
    say: (f) => `site ${f.site} is not lost: ${f.peer} answers`,
    next: (f) => `godwit vm move ${f.site}/VM --to SITE, which loses nothing; or add --drill for a trial`,
  },
  SITE_JUST_SILENT: {
    retry: true,
    exit: 4,
    say: (f) => `site ${f.site} does not answer, but not for long enough to count as lost`,
    next: (f) => `repeat the command in ${Math.ceil(f.retryAfterMs / 1_000)} s`,
  },
  MESH_LOST: {
    retry: false,
    exit: 4,
    say: (f) =>
      `the mesh has no majority without site ${f.site}, so its group has to be recovered first, on ${f.peer}`,
    next: (f) =>
      f.to === undefined
        ? `on ${f.peer}: systemctl stop godwit; godwit raft recover --group mesh; systemctl start godwit. Then repeat this command`
        : `godwit site recover ${f.site} --to ${f.to} --force --recover-mesh, once you know that ${f.site} is lost`,
  },
  RECOVERY_UNSAFE: {
    retry: false,
    exit: 4,
    say: (f) => `the VMs of ${f.site} may still run: a site that is cut off looks like one that is lost`,
    next: (f) =>
      `godwit site recover ${f.site} --to ${f.to} --force, once you know that they reach no client`,
  },
  RECOVERY_INCOMPLETE: {
    retry: true,
    exit: 1,
    say: (f) => `not all VMs of ${f.site} have come up: ${f.names.join(', ')}`,
    next: (f) => `godwit job show ${f.job} has the reasons; repeat the command when they are mended`,
  },
  JOB_UNWATCHED: {
    retry: true,
    exit: 5,
    say: (f) => `${f.peer} does not report job ${f.job}; ${f.meanwhile}`,
    next: (f) => `godwit job watch ${f.job}`,
  },
  JOB_INTERRUPTED: {
    retry: true,
    exit: 1,
    say: (f) => `${f.what} was interrupted by a restart of ${f.peer}`,
    next: (f) => f.next,
  },
  STEPS_FAILED: {
    retry: false,
    exit: 7,
    say: (f) =>
      `the steps for ${f.names.slice(0, 8).join(', ')} have failed, of ${f.steps} in all; the first: ${f.why}`,
    next: (f) => `godwit job show ${f.job}`,
  },
  AMBIGUOUS: {
    retry: false,
    exit: 2,
    say: (f) => `${f.name} matches more than one ${f.what}: ${f.choices.join(', ')}`,
    next: (f) => `the same command with ${f.choices[0] ?? 'one of them'}`,
  },
  PARTIAL_ID: {
    retry: false,
    exit: 2,
    say: (f) => `no ${f.what} is named ${f.name}, and this command takes an id only whole`,
    next: (f) => `the same command with ${f.meant}`,
  },
  NAME_TAKEN: {
    retry: false,
    exit: 4,
    say: (f) => `${/^[aeio]/.test(f.what) ? 'an' : 'a'} ${f.what} named ${f.name} exists already`,
    next: (f) =>
      f.next ??
      (f.what === 'image'
        ? 'godwit image list; image import --replace makes a new version of it'
        : listOf(f.what)),
  },
  UNSUPPORTED: { retry: false, exit: 2, say: (f) => `${f.what} is not supported` },
  DATA_MISSING: {
    retry: false,
    exit: 2,
    say: (f) => `${f.folder} does not belong to a mesh yet`,
    next: () => 'godwit init --site NAME, or godwit join',
  },
  DATA_ABSENT: { retry: true, exit: 2, say: sayAbsence, next: afterAbsence },
  DATA_EXISTS: {
    retry: false,
    exit: 2,
    say: (f) => `${f.folder} belongs to a mesh already`,
    next: () => 'godwit up',
  },
  DATA_FOREIGN: {
    retry: false,
    exit: 2,
    say: (f) => `${f.folder} belongs to ${f.found}, not to ${f.wanted}`,
  },
  DATA_NEWER: {
    retry: false,
    exit: 2,
    say: (f) => `${f.folder} has format ${f.version}; this godwit reads formats up to ${f.supported}`,
    next: () => 'install a newer godwit',
  },
  DATA_LOCKED: {
    retry: true,
    exit: 2,
    say: (f) => `another godwit process uses ${f.folder}`,
    next: () => 'godwit status; to work on the folder, stop that peer first (systemctl stop godwit)',
  },
  DATA_LEFT: {
    retry: false,
    exit: 2,
    say: (f) => `the peer of ${f.folder} has left mesh ${f.mesh}; its grants and disks are kept`,
    next: () => 'godwit join, with a new token',
  },
  DATA_MISMATCH: {
    retry: false,
    exit: 4,
    say: (f) =>
      `this data folder may be an old copy: ${f.why}. Until it is replaced, this peer does not vote and starts no VM`,
    next: () => 'godwit peer replace --dry-run, with the peer stopped',
  },
  DATA_CORRUPT: { retry: false, exit: 1, say: (f) => `${f.what} is damaged: ${f.why}` },
  KEY_FILE: {
    retry: false,
    exit: 2,
    say: (f) => `key file ${f.path} ${KEY_FILE_WHY[f.why] ?? f.why}`,
    next: (f) =>
      f.why === 'readable' ? `chmod 600 ${f.path}` : `(umask 077; head -c 32 /dev/urandom > ${f.path})`,
  },
  STORE_KEY: {
    retry: false,
    exit: 2,
    say: (f) =>
      `the chunks in ${f.folder} are encrypted with key ${f.wanted}; the given key files have ${f.given.join(', ') || 'none'}`,
    next: () =>
      'add its key file to store.keyFiles; if it is lost, move the folder away: chunks are fetched again from other peers',
  },
  CERTIFICATE: {
    retry: false,
    exit: 2,
    say: (f) => `${f.path} cannot be used as a certificate or key: ${f.why}`,
  },
  ADDRESS_IN_USE: {
    retry: false,
    exit: 2,
    say: (f) => `another process listens on ${f.address}`,
    next: () => 'ss -ltnp, which names the process',
  },
  TOOL_MISSING: {
    retry: false,
    exit: 2,
    say: (f) => `${f.tool} is not installed`,
    next: (f) => `apt-get install ${f.package}`,
  },
  DISK_FULL: {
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
  },
  IO: { retry: true, exit: 1, say: (f) => `${f.path}: ${f.why}${later(f.pending)}` },
  DAEMON_UNREACHABLE: {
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
  },
  STOPPING: { retry: true, exit: 1, say: (f) => `${f.peer} is stopping` },
  CANCELLED: { retry: true, exit: 1, say: (f) => `${f.what} was cancelled` },
  INTERNAL: { retry: false, exit: 1, say: (f) => `a bug in godwit: ${f.why}` },
  NEWER: {
    retry: false,
    exit: 1,
    say: (f) => f.sentence,
    next: (f) => f.next || undefined,
  },
  TOKEN_REFUSED: {
    retry: false,
    exit: 3,
    say: ({ why, expired, clock, site }) =>
      `the join token was refused: ${why === 'site' && site !== undefined ? `it is for site ${site}` : (TOKEN_WHY[why] ?? why)}` +
      (clock === undefined ? '' : ` at ${expired}; the clock of this host shows ${clock}`),
    next: ({ why, site }) =>
      why === 'site' && site !== undefined
        ? `godwit join --site ${site}`
        : `godwit token create${why === 'not-new' ? ' --site SITE' : ''}, on a peer of the mesh`,
  },
  TRUST_UNDECIDED: {
    retry: false,
    exit: 2,
    say: (f) =>
      `site ${f.site} is new, so say whether it is trusted. With --trusted, root on its hosts can enter and delete the VMs of all ` +
      'sites. With --limited, it manages only itself, and cannot recover the VMs of a lost site',
    next: (f) => `godwit token create --site ${f.site} --limited, or --trusted`,
  },
  SITE_NEW: {
    retry: false,
    exit: 4,
    say: (f) => `the mesh has no site named ${f.site}; its sites are ${f.sites.join(', ')}`,
    next: () => 'godwit join --site NAME, with one of them',
  },
  SITE_IN_USE: {
    retry: false,
    exit: 4,
    say: (f) => {
      const some = (names: readonly string[]): string => names.slice(0, 8).join(', ')
      const has = [
        f.members.length === 0 ? '' : `peers: ${some(f.members)}`,
        f.holders.length === 0 ? '' : `removed peers that still have VMs: ${some(f.holders)}`,
        f.vms.length === 0 ? '' : `VMs: ${some(f.vms)}`,
      ]
      return `site ${f.site} is not empty; it has ${has.filter(Boolean).join('; ')}`
    },
    next: (f) =>
      f.members.length > 0
        ? 'godwit peer remove PEER, for each of its peers'
        : `godwit site remove ${f.site} --force, if these VMs are lost for good`,
  },
  VIEWER_REFUSED: {
    retry: false,
    exit: 3,
    say: ({ why }) => VIEWER_WHY[why] ?? why,
    next: ({ why }) => (why === 'unknown' ? undefined : 'godwit token create --role viewer, on a peer'),
  },
  OPERATOR_UNKNOWN: {
    retry: false,
    exit: 3,
    say: () =>
      'this machine is no operator of the mesh: it has not logged in, was removed, or its rights have ended',
    next: () =>
      'godwit login, with a token that a peer has made with: godwit token create --role operator --mesh',
  },
  PEER_STRANGE: {
    retry: false,
    exit: 3,
    say: (f) =>
      `what answers at ${f.address} is not the peer that this machine knows there, and no other one of the mesh`,
    next: () => 'godwit --peer NAME, with a name as in godwit peer list',
  },
  ROLE_NEEDED: {
    retry: false,
    exit: 3,
    say: (f) => `${f.what} is for operators, and you are a viewer: ${f.why}`,
    next: () => 'the same command as root, or as a member of the group of operators',
  },
  GUESTS_CLOSED: {
    retry: false,
    exit: 3,
    say: (f) =>
      `${f.what} is refused: ${f.site}/${f.host} keeps other sites out of its guests (guestAccess: site in its configuration)`,
    next: (f) => `the same command on a peer of ${f.site}`,
  },
  SIGNATURE_NEEDED: {
    retry: false,
    exit: 3,
    say: (f) =>
      `${f.what} is refused: site ${f.site} names signers, and ${
        {
          unsigned: 'none of them has signed it',
          stranger: 'the key that signed it is not among them',
          altered: 'the signature is for something else',
          expired: 'the signature has expired',
          used: 'the signature was used before',
          inside: 'takes this only from its own hosts',
        }[f.why]
      }`,
    next: (f) =>
      f.why === 'inside'
        ? `the same command on a host of ${f.site}`
        : `the same command with --sign-with KEYFILE; godwit signer list shows the keys of ${f.site}`,
  },
  NOT_ADMITTED: {
    retry: false,
    exit: 3,
    say: (f) => `${f.peer} is not a peer of this mesh`,
    next: () => 'godwit token create, then godwit join on that peer',
  },
  FORBIDDEN: {
    retry: false,
    exit: 3,
    say: (f) => `${f.what} from ${f.peer} is refused: only ${ALLOWED[f.allowed] ?? f.allowed} may send it`,
    next: (f) => (f.allowed === 'destination' ? 'the same command on a peer of that site' : undefined),
  },
  NO_CALLER: {
    retry: true,
    exit: 5,
    say: (f) =>
      f.faults === ''
        ? `no peer has called ${f.listen} in ${Math.round(f.afterMs / 1_000)} s. Peers call only if their mesh names a recovery key and has no leader`
        : `no caller has sent a log that can be used: ${f.faults}`,
    next: (f) =>
      f.faults === ''
        ? "give this machine the lost host's address, DNS name or forwarded port. Otherwise, while this command waits, on one host of each site: godwit peer address LOST_HOST NEW_ADDRESS"
        : 'the key that godwit recovery-key show names at one of the sites',
  },
  ADDRESS_SILENT: {
    retry: true,
    exit: 5,
    say: (f) =>
      `${f.peer} does not answer at ${f.address} yet; this peer has stored the address, and keeps trying it`,
    next: () =>
      'check the address, and that its port is forwarded; godwit peer list shows when the peer answers',
  },
  REMOVED: {
    retry: false,
    exit: 3,
    say: (f) =>
      `this peer was removed from the mesh${f.by === '' ? '' : ` by ${f.by}`} at ${f.at}; ${f.isReplaced === true ? 'a spare has its VMs, and their old disks stay here' : 'its VMs keep running'}`,
    next: (f) =>
      `systemctl stop godwit, then godwit join --site ${f.site} with a new token${f.isReplaced === true ? '' : ': its VMs stay'}`,
  },
  PEER_IN_USE: {
    retry: false,
    exit: 4,
    say: (f) => `${f.peer} still has VMs: ${f.vms.slice(0, 8).join(', ')}`,
    next: (f) =>
      f.next ??
      `godwit peer drain ${f.peer} --move-vms; godwit peer remove ${f.peer} --force leaves them on it, also when it is lost for good`,
  },
  VOLUME_REFUSED: {
    retry: false,
    exit: 4,
    say: (f) => `volume ${f.volume} ${volumeCause(f)?.[0] ?? f.cause}`,
    next: (f) => volumeCause(f)?.[1],
  },
  VOLUME_STRANDED: {
    retry: false,
    exit: 4,
    say: (f) =>
      `the host of ${f.vm} does not answer, and its volume ${f.volume} is left only in the copy on ${f.standby}`,
    next: (f) => `godwit vm failover ${f.vm} --force, and then delete it`,
  },
  LAST_COPIES: {
    retry: false,
    exit: 4,
    say: (f) => `${f.peer} still has ${f.copies.join(', ')}: ${f.why}`,
    next: (f) => `godwit status; or give them up: godwit peer remove ${f.peer} --force`,
  },
  HANDING_OVER: {
    retry: true,
    exit: 5,
    say: (f) => `${f.peer} is drained, and still hands its recovery points and images to other hosts`,
    next: () => 'the same command again',
  },
  VOTES_HELD: {
    retry: true,
    exit: 4,
    say: (f) => `${f.peer} still votes in ${f.groups.join(', ')}: ${f.why}`,
    next: (f) => `godwit raft health; if it never comes back: godwit peer remove ${f.peer} --force`,
  },
  SLEEP_REFUSED: {
    retry: true,
    exit: 4,
    say: (f) => `${f.peer} stays awake: ${f.why}`,
    next: (f) => `godwit peer sleep ${f.peer} --dry-run, once that has changed`,
  },
  SLEEP_BUSY: {
    retry: true,
    exit: 4,
    say: (f) => `${f.peer} is on its way to sleep, or back`,
    next: () => 'the same command once its job in godwit job list has ended',
  },
  NOT_WOKEN: {
    retry: true,
    exit: 1,
    say: (f) => `${f.peer} was not woken: ${f.why}`,
    next: (f) => `switch it on, check its firmware or the hook, then godwit peer sleep ${f.peer} --test`,
  },
  HOST_ASLEEP: {
    retry: true,
    exit: 4,
    say: (f) => `${f.vm} needs ${f.peer}, which is asleep`,
    next: (f) => `godwit peer wake ${f.peer}; without --dry-run the command wakes it itself`,
  },
  RESTART_HELD: {
    retry: true,
    exit: 4,
    say: (f) => `${f.peer} was not restarted: ${f.why}`,
    next: () => 'godwit raft health --group site; without a look at the others: systemctl restart godwit',
  },
  RESTART_FAILED: {
    retry: false,
    exit: 1,
    say: (f) => `the restart of ${f.peer} went wrong: ${f.why}`,
    next: () => 'journalctl -u godwit; then godwit peer restart again, with the older version if need be',
  },
  RATE_LIMITED: {
    retry: true,
    exit: 3,
    say: (f) => `too many ${f.what}; try again in ${span(f.retryAfterMs)}`,
    next: (f) =>
      f.what === 'join tokens' ? 'godwit token revoke ID, for tokens that nobody needs' : undefined,
  },
  NO_LEADER: {
    retry: true,
    exit: 4,
    say: (f) =>
      `group ${f.group} has ${f.afterMs === 0 ? 'no leader' : `had no leader for ${span(f.afterMs)}`}`,
    next: (f) => f.next ?? `godwit raft health --group ${f.group}`,
  },
  NO_QUORUM: {
    retry: true,
    exit: 4,
    say: (f) =>
      `group ${f.group} has no quorum: of its ${many(f.voters, 'voter')}, these are unreachable: ${f.missing.join(', ')}` +
      (f.pending ? '; the command may still be carried out' : ''),
    next: (f) =>
      `start one of them again (godwit raft health --group ${f.group}); ` +
      (f.voters === 1 && f.group.startsWith('site/')
        ? `to take over its VMs: godwit vm failover --host ${f.missing[0]} --dry-run; `
        : '') +
      `if they are lost for good: godwit raft recover --group ${f.group} --dry-run`,
  },
  UNCERTAIN: {
    retry: true,
    exit: 4,
    say: (f) =>
      `${f.vm} may run on ${f.host || 'another host'}, which has not reported all its VMs since group ${f.group} was recovered`,
    next: () =>
      'godwit peer list; if that host is lost for good, or does not have the VM: godwit job cancel JOB --force',
  },
  NOT_LEADER: { retry: true, exit: 4, say: (f) => `the leader of group ${f.group} is ${f.leader}` },
  NOT_VOTER: {
    retry: false,
    exit: 4,
    say: (f) => `${f.peer} has no vote in group ${f.group}; its voters are ${f.choices.join(', ')}`,
    next: (f) => `godwit raft transfer --group ${f.group} --to ${f.choices[0] ?? 'VOTER'}`,
  },
  PROPOSAL_DROPPED: {
    retry: true,
    exit: 4,
    say: (f) => `group ${f.group} dropped the change: ${f.why}`,
  },
  // This failure must not be retried, because a second proposal could carry the change out twice.
  OUTCOME_UNKNOWN: {
    retry: false,
    exit: 4,
    say: (f) => `group ${f.group} may have carried out the change: ${f.why}`,
    next: (f) => `${f.check ?? 'godwit raft list'}, and look at the result before you repeat the command`,
  },
  SESSION_EXPIRED: {
    retry: true,
    exit: 4,
    say: (f) => `session ${f.session} of group ${f.group} has expired; the change was not carried out`,
  },
  // Replicated state holds this text, so it must be the same in every version.
  COMMAND_UNREADABLE: {
    retry: false,
    exit: 1,
    say: () => 'the group does not read the command: it is none, or belongs to a feature that is not on',
  },
  FEATURE_OFF: {
    retry: true,
    exit: 4,
    say: (f) =>
      `group ${f.group} cannot use ${f.feature} yet; ` +
      (f.lacking.length === 0
        ? 'one of its members runs an older godwit or is unreachable'
        : `members that run an older godwit, have raft.levelMax or are unreachable: ${f.lacking.join(', ')}`),
    next: (f) => `godwit raft health --group ${f.group}`,
  },
  FEATURE_UNKNOWN: {
    retry: false,
    exit: 2,
    say: (f) => `the group needs feature level ${f.level}; this godwit supports levels up to ${f.known}`,
    next: () => 'install a newer godwit',
  },
  STALE: { retry: true, exit: 4, say: (f) => `${f.what} has changed: ${f.found}, not ${f.expected}` },
  OVER_QUOTA: {
    retry: false,
    exit: 4,
    say: (f) => {
      const amount = (n: number): string => (f.resource === 'cpus' ? `${n}` : size(n * 1024 ** 2))
      const what = f.resource === 'cpus' ? 'CPU' : f.resource === 'diskMiB' ? 'disk' : 'memory'
      return `${f.vm} exceeds the ${what} quota of project ${f.project} at the site: it needs ${amount(f.more)} more, and ${amount(f.used)} of ${amount(f.limit)} are in use`
    },
    next: (f) => `godwit project show ${f.project}; an admin raises the quota with godwit project set`,
  },
  PROJECT_IN_USE: {
    retry: false,
    exit: 4,
    say: (f) => {
      if (f.project === 'default') return 'project default cannot be deleted'
      return f.users.length > 0
        ? `project ${f.project} still has ${f.users.join(', ')}`
        : `project ${f.project} may have VMs at sites that do not answer: ${f.silent.join(', ')}`
    },
    next: (f) =>
      f.users.length === 0 && f.silent.length > 0
        ? `godwit project delete ${f.project} --force`
        : `godwit project show ${f.project}`,
  },
  NOT_ALLOWED: {
    retry: false,
    exit: 3,
    say: (f) => `${f.what} is refused: you are ${f.rights}, and ${f.why}`,
    next: (f) => f.next ?? 'ask an admin, who can change your role with godwit operator set',
  },
  SITE_LIMITED: {
    retry: false,
    exit: 3,
    say: ({ at, network, site, what }) =>
      `site ${site} is limited, and ${
        network === undefined
          ? `this concerns ${at === undefined ? 'the whole mesh' : `site ${at}`}`
          : `is not on network ${network}`
      } (${what})`,
    next({ at, network, role = 'operator', site, what }) {
      if (what === 'a recovery of the mesh')
        return 'the same command at a trusted site; only if all of them are lost, add --take-over'
      if (what === 'site recover --recover-mesh')
        return 'the same command at a trusted site, with a trusted site after --to'
      if (what === 'token-create' && at === undefined)
        return `the same command with --site ${site}, or at a trusted site`
      if (network !== undefined) return `at a trusted site: godwit site grant ${site} --network ${network}`
      const grant = at && `, or there: godwit site grant ${site} --role ${role} --site ${at}`
      return `the same command at a trusted site${grant ?? ''}`
    },
  },
  LAST_TRUSTED: {
    retry: false,
    exit: 3,
    say: (f) => `${f.site} is the last trusted site with a peer, and the mesh needs one`,
    next: () => 'godwit site grant OTHER-SITE --trusted',
  },
  PROJECTS_FULL: {
    retry: false,
    exit: 4,
    say: (f) => `a mesh has at most ${f.max} projects`,
    next: () => 'godwit project delete PROJECT',
  },
  FLEETS_FULL: {
    retry: false,
    exit: 4,
    say: (f) => `a mesh has at most ${f.max} fleets`,
    next: () => 'godwit fleet list, and godwit fleet delete for one that has no VMs',
  },
  HOST_FLEET_EXISTS: {
    retry: false,
    exit: 4,
    say: (f) => `a mesh has one fleet of hosts, and that is ${f.fleet}`,
    next: (f) => `add the sites to the table of ${f.fleet}; its columns can give each another release`,
  },
  FLEET_IN_USE: {
    retry: false,
    exit: 4,
    say: (f) => `fleet ${f.fleet} is in use: site ${f.site} ${f.why}`,
    next: (f) =>
      `delete its VMs, or keep them without the fleet: godwit fleet release ${f.fleet} --site ${f.site}`,
  },
  FLEET_CHANGED: {
    retry: true,
    exit: 4,
    say: (f) => `fleet ${f.fleet} has changed meanwhile`,
    next: (f) => `godwit fleet status ${f.fleet}, and repeat this command`,
  },
  NO_ROLLOUT: {
    retry: false,
    exit: 4,
    say: (f) => `no revision of fleet ${f.fleet} is being rolled out`,
    next: (f) => `godwit fleet history ${f.fleet}`,
  },
  ROLLOUT_ENDED: {
    retry: false,
    exit: 1,
    say: (f) => `the rollout of fleet ${f.fleet} has stopped: ${f.why}`,
    next: (f) => f.next ?? `godwit fleet status ${f.fleet}`,
  },
  SUBNET_IN_USE: {
    retry: false,
    exit: 4,
    say: (f) =>
      `${f.subnet} overlaps ${f.other} of ${f.host === undefined ? `network ${f.name}` : `${f.name} on host ${f.host}`}`,
    next: () => 'choose another --subnet',
  },
  NO_ADDRESS: {
    retry: true,
    exit: 4,
    say(f) {
      const why = f.isFull
        ? 'the subnet has no free block'
        : f.awaited.length > 0
          ? `the recovered mesh gives no more until it has heard from ${f.awaited.join(', ')}`
          : 'it gets more only while it reaches the mesh'
      return `site ${f.site} has run out of address blocks of network ${f.network}, and ${why}`
    },
    next: (f) =>
      `godwit network show ${f.network}; deleting a VM that was created at ${f.site} frees its address`,
  },
  NO_TUNNEL: {
    retry: true,
    exit: 4,
    say: (f) => `host ${f.host} uses no network`,
    next: () => 'godwit doctor',
  },
  NETWORK_SETUP: {
    retry: true,
    exit: 1,
    say: (f) => `cannot set up this host's part of a network: ${f.program}: ${f.why}`,
    next: () => 'godwit doctor',
  },
  PORT_IN_USE: {
    retry: false,
    exit: 4,
    say: (f) =>
      `port ${f.port}/${f.protocol} of ${f.host} is in use by ${f.network === undefined ? "a program or a VM's forward" : `network ${f.network}`}`,
    next: (f) =>
      `choose another --port or --host${f.network === undefined ? '' : `, or godwit network unpublish ${f.network} ${f.port}/${f.protocol}`}`,
  },
  NETWORK_FULL: {
    retry: false,
    exit: 4,
    say: (f) => `network ${f.network} has its limit of ${f.max} ${f.what}`,
    next: (f) => `godwit network show ${f.network}`,
  },
  NETWORK_CHANGED: {
    retry: true,
    exit: 4,
    say: (f) => `another command has changed network ${f.network} meanwhile`,
    next: () => 'repeat this one',
  },
  NETWORK_IN_USE: {
    retry: false,
    exit: 4,
    say: (f) =>
      f.vms.length > 0
        ? `network ${f.network} has NICs of ${f.vms.join(', ')}`
        : `network ${f.network} may be in use at sites that do not answer: ${f.silent.join(', ')}`,
    next: (f) =>
      f.vms.length > 0
        ? 'delete those VMs, or give them other NICs: godwit vm set VM --nic user'
        : `godwit network delete ${f.network} --force`,
  },
  NO_HOST: {
    retry: true,
    exit: 4,
    say: (f) => `no host can run ${f.vm}: ${f.reasons.map(({ host, why }) => `${host}: ${why}`).join('; ')}`,
    next: (f) => f.next ?? 'godwit peer list',
  },
  BUSY: {
    retry: true,
    exit: 4,
    say: (f) => `${f.vm} is busy: ${f.by}`,
    next: () => 'godwit job list; to end a move: godwit job cancel JOB',
  },
  VM_INCOMPLETE: {
    retry: true,
    exit: 4,
    say: (f) =>
      `${f.vm} has started early, and ${size(f.missingBytes)} of its disks are still to come${f.leftMs === undefined ? '' : `, in about ${span(f.leftMs)}`}`,
    next: (f) => `godwit wait ${f.vm} --for complete`,
  },
  QUEUE_FULL: {
    retry: true,
    exit: 4,
    say: (f) => `too many commands are queued${f.site === undefined ? '' : ` for site ${f.site}`}`,
    next: () => 'godwit job list --filter state=pending, then godwit job cancel JOB',
  },
  NEVER_SEEN: {
    retry: true,
    exit: 4,
    say: (f) => `nothing was queued: neither site ${f.site} nor a peer with a copy of its log answers`,
    next: () => 'godwit peer list',
  },
  NOT_PENDING: {
    retry: false,
    exit: 4,
    say: (f) => `job ${f.job} is no longer pending: its site has begun it, or it has ended`,
    next: (f) => `godwit job show ${f.job}`,
  },
  VM_CHANGED: {
    retry: false,
    exit: 4,
    say: (f) => `not carried out: ${f.vm} was changed or removed at its site since it was last seen`,
  },
  EXPIRED: {
    retry: false,
    exit: 5,
    say: (f) => `the queued command expired before site ${f.site} could run it`,
  },
  SEALED: {
    retry: true,
    exit: 4,
    // The suggested command is part of the sentence, because a VM that fails to start shows only the sentence.
    say({ site, vm, why }) {
      const other = why === 'hosts' ? 'hosts that do not answer' : `another ${why}`
      return `the secrets of ${vm} are sealed for ${other}: \`godwit vm seal ${vm} --for ${site} --secret NAME=file:PATH\``
    },
  },
  DEFERRED: {
    retry: true,
    exit: 5,
    say: (f) => {
      const [what, does] = DEFERRED[f.wanted] ?? DEFERRED.running
      return `the ${what} of ${f.vm} is recorded, but its host ${f.host} does not answer: it ${does} when it is back`
    },
    next: (f) => (DEFERRED[f.wanted] ?? DEFERRED.running)[2](f.vm),
  },
  NOT_GRANTED: { retry: false, exit: 4, say: (f) => `${f.vm} may not run here: ${f.why}` },
  VM_BARRED: {
    retry: false,
    exit: 4,
    say: (f) => `${f.vm} is barred from starting: ${f.why}`,
    next: (f) => `godwit vm set ${f.vm} --no-barred, only if it runs nowhere else`,
  },
  ILLEGAL_STATE: { retry: false, exit: 4, say: (f) => `${f.vm} is ${f.state}; it cannot be ${f.wanted}` },
  HYPERVISOR: {
    retry: true,
    exit: 1,
    say: (f) => `${f.vm}: ${f.why}`,
    // There is no next step if the reason already names a command.
    next: (f) => (f.why.includes('`godwit ') ? undefined : `godwit vm logs ${f.vm}`),
  },
  GUEST_UNREACHABLE: {
    retry: false,
    exit: 4,
    say: (f) =>
      `the ${f.what} of ${f.vm} cannot be reached: ${GUEST_WHY[f.why]?.[0] ?? f.why}${f.mayBeBooting === true ? ' yet, and the guest may still be booting' : ''}`,
    next: (f) => {
      if (f.mayBeBooting === true) return `again in a minute; godwit vm logs ${f.vm} shows how far it is`
      return Object.hasOwn(GUEST_WHY, f.why) ? GUEST_WHY[f.why]?.[1](f.vm) : undefined
    },
  },
  MOVE_REFUSED: {
    retry: false,
    exit: 4,
    say: (f) => `${f.vm} cannot move: ${f.why}`,
    next: (f) => f.next,
  },
  MOVE_CANCELLED: {
    retry: true,
    exit: 1,
    say: (f) => `the move of ${f.vm} was cancelled: ${f.why}`,
    next: (f) => f.next,
  },
  MOVE_TAKEN: { retry: false, exit: 4, say: (f) => `${f.vm} has already moved to ${f.by}` },
  MOVED_NOT_RUNNING: {
    retry: false,
    exit: 1,
    say: (f) => `${f.vm} has moved to ${f.host}, but does not run there: ${f.why}`,
    next: (f) => `godwit vm move ${f.vm} --to ${f.back}`,
  },
  MOVED_WITHOUT_MEMORY: {
    retry: false,
    exit: 1,
    say: (f) =>
      `${f.vm} has moved to ${f.host}, but its memory was lost there: the guest has booted as after a power cut`,
    next: (f) => `godwit vm logs ${f.vm}`,
  },
  CHECK_FAILED: {
    retry: false,
    exit: 1,
    say: (f) =>
      `${f.vm} failed the check ${f.check} on ${f.host}: ${f.why}. ` +
      (f.now === f.back ? `It is back on ${f.back}` : `It is still on ${f.now}${f.stuck && `: ${f.stuck}`}`),
    next: (f) => (f.now === f.back ? `godwit vm logs ${f.vm}` : `godwit vm move ${f.vm} --to ${f.back}`),
  },
  CHECK_UNFINISHED: {
    retry: false,
    exit: 1,
    say: (f) => `${f.vm} has moved to ${f.host}, but was not checked to the end: ${f.why}`,
    next: (f) => `godwit vm show ${f.vm}`,
  },
  IMAGE_INVALID: { retry: false, exit: 2, say: (f) => `${f.path} cannot be imported: ${f.why}` },
  CHUNK_MISSING: {
    retry: true,
    exit: 4,
    say: (f) => `this peer lacks ${many(f.chunks, 'chunk')} of image ${f.image}`,
    next: (f) => `godwit image pull ${f.image}`,
  },
  CHUNK_CORRUPT: { retry: true, exit: 1, say: (f) => `chunk ${f.chunk} from ${f.from} is corrupt` },
  DISK_DAMAGED: {
    retry: false,
    exit: 1,
    say: (f) => `${f.what} has damaged blocks that no other peer has supplied`,
    next: (f) =>
      f.next ?? 'the same command with --skip-damaged, which writes zeros for these blocks and lists them',
  },
  SNAPSHOT_DAMAGED: {
    retry: false,
    exit: 7,
    say: (f) =>
      `snapshot ${f.snapshot} was made, but cannot be restored: a disk of ${f.vm} has damaged blocks`,
    next: (f) => `godwit vm export ${f.vm} FOLDER --point ${f.snapshot} --skip-damaged`,
  },
  QUOTA: {
    retry: true,
    exit: 4,
    say: (f) => {
      const needed = f.neededBytes === 0 ? 'room' : `about ${size(f.neededBytes)}`
      const amounts = `${f.what} needs ${needed}, and ${size(f.freeBytes)} are free`
      if (f.pool !== undefined) return `${amounts} in pool ${f.pool}, so its disks stay where they are`
      const used = `images and kept copies use ${size(f.usedBytes)}`
      const why =
        f.quotaBytes === null
          ? `the disk is nearly full; ${used}`
          : `${used} of a quota of ${size(f.quotaBytes)}`
      return `${amounts} for images on this peer: ${why}`
    },
    next: (f) =>
      f.pool === undefined
        ? 'godwit image prune --dry-run; godwit image unpin IMAGE; or raise store.quota'
        : `godwit df on its host; free room in that pool, or choose another with godwit vm set ${f.what} --pool POOL`,
  },
  PINS_FULL: {
    retry: false,
    exit: 4,
    say: (f) => `a mesh pins at most ${f.max} images with --copies`,
    next: () => 'godwit image copies, and godwit image unpin for one that needs no copies',
  },
  NOT_HELD: {
    retry: false,
    exit: 4,
    say: (f) => `${f.peer} does not have image ${f.image}`,
    next: (f) => `godwit image pull ${f.image}, on ${f.peer}`,
  },
  ONLY_COPY: {
    retry: true,
    exit: 4,
    say: (f) => `no other peer is known to have the data of kept copy ${f.copy}, so it stays`,
    next: (f) => `godwit image kept --delete ${f.copy} --force, if nobody needs that data`,
  },
  BUDGET_SPENT: {
    retry: true,
    exit: 4,
    say: (f) => `site ${f.site} has used up its monthly budget, so bulk data waits`,
    next: (f) => `godwit site overdraw ${f.site}`,
  },
  NO_SOURCE: {
    retry: true,
    exit: 4,
    // A download that has not even found the manifest reports one missing chunk, so that count gets its own wording.
    say: (f) =>
      `no reachable peer has ${f.missing === 1 ? 'a complete copy' : `the missing ${f.missing} chunks`} of image ${f.image}`,
    next: (f) => `godwit image locations ${f.image}`,
  },
  FILE_UNCHOSEN: {
    retry: false,
    exit: 2,
    say: (f) =>
      `${brief(f.source)} ${f.wanted === '' ? 'has more than one file' : `has no file ${f.wanted}`}; name one with --file: ` +
      `${f.choices.join(', ')}${f.more > 0 ? `, and ${f.more} more` : ''}`,
  },
  SOURCE_SILENT: {
    retry: true,
    exit: 5,
    say: (f) =>
      `no ${f.what} of ${brief(f.source)} within ${span(f.afterMs)}, with ${many(f.peers, 'peer')} connected`,
    next: () => 'the same command with --peer ADDRESS:PORT or --dht; it continues where it stopped',
  },
  SOURCE_REFUSED: { retry: true, exit: 1, say: (f) => `${brief(f.source)}: ${f.why}` },
}
