/**
 * Every expected failure, as data; error-rules.ts has the sentence, the exit status and the next step of each. Bugs are
 * assertions instead.
 */
import { RULES, type Rule } from './error-rules.ts'
import { spelled, type Words } from './phrases.ts'
import type { Cause } from './causes.ts'

/**
 * Why a data folder counts as locked or not mounted: /etc/fstab has the unmounted `mountPoint`, or the files `marks` show
 * that a peer has used the folder. `locked` are the volumes in /etc/crypttab that are not open.
 */
export type Absence = { folder: string; locked: string[]; mountPoint?: string; marks?: string[] }

/** The position of a mistake in a configuration file or a VM spec. */
export type FilePosition = { file: string; line: number; column: number; key: string }

export type Failure =
  // Frames and peers
  | { code: 'FRAME_INVALID'; at: string; expected: string }
  | { code: 'FRAME_TOO_LARGE'; bytes: number; bytesMax: number }
  /**
   * `tried` lists the addresses of a join listener, each with its port and what happened there. `effect` tells whether
   * the request to the peer may have taken effect, and `check` is a command that shows whether it did.
   */
  | {
      code: 'PEER_UNREACHABLE'
      peer: string
      afterMs: number
      tried?: string[]
      effect?: 'none' | 'unknown'
      check?: string
      next?: string
    }
  | { code: 'PEER_BUSY'; peer: string; what: string }
  | { code: 'TIMEOUT'; what: string; afterMs: number; next?: string; cause?: Cause }
  // Commands, configuration and specs
  | { code: 'USAGE'; why: string; next?: string; cause?: Cause }
  | ({ code: 'CONFIG_INVALID'; why: string } & FilePosition)
  | ({ code: 'SPEC_INVALID'; why: string } & FilePosition)
  /** `check` is the command to type next. For a job it is set if a command has seen that job before. */
  /** `site` and `elsewhere` are set if the name counted only for that site, and other sites have it. */
  | {
      code: 'NOT_FOUND'
      what: string
      name: string
      check?: string
      silent?: string[]
      cause?: Cause
      site?: string
      elsewhere?: string[]
    }
  | { code: 'BACKUP_PLACE'; place: string; why: string; next?: string }
  | { code: 'BACKUP_KEY'; place: string; isWrong: boolean }
  | { code: 'BACKUP_DAMAGED'; place: string; why: string }
  | { code: 'DRILL_FAILED'; vm: string; why: string }
  | { code: 'BOOT_NOT_SEEN'; vm: string }
  | { code: 'BOOT_FAILED'; vm: string; why: string }
  /** `leftMs` is absent while the speed of the download is unknown, or nothing arrives. */
  | { code: 'VM_INCOMPLETE'; vm: string; missingBytes: number; leftMs?: number }
  /** `which` completes the sentence "the VM has no recovery point …". */
  | { code: 'NO_POINT'; vm: string; which: string; silent?: string[]; place?: string }
  | { code: 'NO_FILE'; vm: string; path: string }
  | { code: 'FILES_UNREADABLE'; why: string }
  | { code: 'HOST_ALIVE'; vm: string; host: string }
  | { code: 'NO_COPY'; vm: string; why: string }
  | { code: 'NOT_ARMED'; vm: string; why: string; next: string }
  | { code: 'STILL_ARMED'; vm: string; holder: string }
  | { code: 'HOST_SILENT'; vm: string; host: string; afterMs: number; retryAfterMs: number }
  | { code: 'FAILOVER_DUE'; vm: string; standby: string; isRemote?: boolean }
  | { code: 'VM_WAITS'; vm: string; standby: string; isRemote?: boolean }
  | { code: 'FAILOVER_UNSAFE'; vm: string; host: string }
  | { code: 'FAILOVER_NO_MAJORITY'; vm: string; site: string; to?: string }
  | { code: 'VM_UNKNOWN'; vm: string; sites: string[]; next: string }
  | { code: 'TWIN_RUNS'; vm: string; twin: string }
  | { code: 'SITE_ALIVE'; site: string; peer: string }
  | { code: 'SITE_JUST_SILENT'; site: string; retryAfterMs: number }
  | { code: 'MESH_LOST'; site: string; peer: string; to?: string }
  | { code: 'RECOVERY_UNSAFE'; site: string; to: string }
  | { code: 'RECOVERY_INCOMPLETE'; site: string; names: string[]; job: string }
  | { code: 'JOB_UNWATCHED'; job: string; peer: string; meanwhile: string }
  | { code: 'JOB_INTERRUPTED'; what: string; peer: string; next: string }
  | { code: 'STEPS_FAILED'; job: string; names: string[]; steps: number; why: string }
  | { code: 'AMBIGUOUS'; what: string; name: string; choices: string[] }
  | { code: 'PARTIAL_ID'; what: string; name: string; meant: string }
  | { code: 'NAME_TAKEN'; what: string; name: string; next?: string }
  | { code: 'UNSUPPORTED'; what: string }
  // The data folder and this machine
  | { code: 'DATA_MISSING'; folder: string }
  | ({ code: 'DATA_ABSENT' } & Absence)
  | { code: 'DATA_EXISTS'; folder: string }
  | { code: 'DATA_FOREIGN'; folder: string; found: string; wanted: string }
  | { code: 'DATA_NEWER'; folder: string; version: number; supported: number }
  | { code: 'DATA_LOCKED'; folder: string }
  | { code: 'DATA_LEFT'; folder: string; mesh: string }
  | { code: 'DATA_MISMATCH'; why: string }
  | { code: 'DATA_CORRUPT'; what: string; why: string }
  | { code: 'KEY_FILE'; path: string; why: 'missing' | 'readable' | 'malformed' }
  | { code: 'STORE_KEY'; folder: string; wanted: string; given: string[] }
  | { code: 'CERTIFICATE'; path: string; why: string }
  | { code: 'ADDRESS_IN_USE'; address: string }
  | { code: 'TOOL_MISSING'; tool: string; package: string }
  /**
   * `pending` means that the command is in a log, and may be carried out once the disk can be written again.
   * `isUserFile` means that the user has chosen `path`, so that it need not be on a disk with images.
   */
  | {
      code: 'DISK_FULL'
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
    }
  | { code: 'IO'; path: string; why: string; pending?: boolean }
  /**
   * `isNew` means that there is no data folder yet. `meanwhile` says what work continues without the CLI, and `check`
   * is a command that shows that work. `absence` is given if the data folder is locked or not mounted.
   */
  | {
      code: 'DAEMON_UNREACHABLE'
      socket: string
      isNew?: boolean
      isStarting?: boolean
      absence?: Absence
      meanwhile?: string
      check?: string
    }
  | { code: 'STOPPING'; peer: string }
  | { code: 'CANCELLED'; what: string }
  | { code: 'INTERNAL'; why: string }
  /** A failure that only a newer peer knows, with its code and the sentences that the newer peer made for it. */
  | { code: 'NEWER'; of: string; sentence: string; next: string }
  // Admission
  /**
   * `expired` and `clock` are ISO 8601 times. They are set if this host found by its own clock that the token has
   * expired.
   */
  | {
      code: 'TOKEN_REFUSED'
      why: 'malformed' | 'unknown' | 'used' | 'expired' | 'revoked' | 'site' | 'not-new'
      expired?: string | undefined
      clock?: string | undefined
      /** The site that the token is for. */
      site?: string
    }
  /** A token for the new site `site` was requested without saying whether that site is trusted or limited. */
  | { code: 'TRUST_UNDECIDED'; site: string }
  /** `sites` lists the sites that the mesh has. */
  | { code: 'SITE_NEW'; site: string; sites: string[] }
  /**
   * `members` lists the site's peers, `holders` its removed peers that still have VMs, and `vms` the VMs that have
   * moved or are moving there.
   */
  | { code: 'SITE_IN_USE'; site: string; members: string[]; holders: string[]; vms: string[] }
  | { code: 'NOT_ADMITTED'; peer: string }
  /** The calling machine has not logged in as an operator, or was removed. */
  | { code: 'OPERATOR_UNKNOWN' }
  /** The server at an address has a key that is not in this machine's list of the mesh's peers. */
  | { code: 'PEER_STRANGE'; address: string }
  /** A viewer asked for an operation that needs an operator. `why` says why viewers may not use it. */
  | { code: 'ROLE_NEEDED'; what: string; why: string }
  /** The operation `what` accesses a guest, and `host` allows that only to its own site. */
  | { code: 'GUESTS_CLOSED'; what: string; host: string; site: string }
  /**
   * `site` requires signed requests. `challenge` is the data that a command signs together with its request
   * (node/rpc/operations/signers.ts).
   */
  | {
      code: 'SIGNATURE_NEEDED'
      what: string
      site: string
      why: 'unsigned' | 'stranger' | 'altered' | 'expired' | 'used' | 'inside'
      challenge?: unknown
    }
  /** `why` is `unknown` while the peer has not read the mesh's log. */
  | { code: 'VIEWER_REFUSED'; why: 'missing' | 'invalid' | 'unknown' }
  /**
   * A peer sent a request or proposal that it may not send. `allowed` is a key of ALLOWED in error-rules.ts. `isFinal`
   * means that the group's leader refused, and not a peer whose log may be behind.
   */
  | { code: 'FORBIDDEN'; what: string; peer: string; allowed: string; isFinal?: boolean }
  /**
   * `by` is empty if the log does not name the remover. `at` is an ISO 8601 time, and `site` is this peer's former
   * site.
   */
  | { code: 'REMOVED'; by: string; at: string; site: string; isReplaced?: boolean }
  /** No peer has sent its log to `godwit recover`. `faults` says why the logs of callers were refused, if any have called. */
  | { code: 'NO_CALLER'; afterMs: number; listen: string; faults: string }
  /** Nobody answers at the address that `peer address` has stored. */
  | { code: 'ADDRESS_SILENT'; peer: string; address: string }
  | { code: 'PEER_IN_USE'; peer: string; vms: string[]; next?: string }
  /** An operation on a volume is refused. Depending on `cause`, `by` names the volume's VM, project or host. */
  | {
      code: 'VOLUME_REFUSED'
      /** The volume's site. It is set for a forwarded request, because the operator's site may have a volume of the same name. */
      site?: string
      /** The standby that will recover a lost volume from its synchronous copy. */
      standby?: string
      volume: string
      by: string
      cause:
        | 'attaching'
        | 'changed'
        | 'dropped'
        | 'foreign'
        | 'full'
        | 'held'
        | 'kept'
        | 'leaving'
        | 'lost'
        | 'project'
        | 'taken'
    }
  | { code: 'VOLUME_STRANDED'; volume: string; vm: string; standby: string }
  | { code: 'LAST_COPIES'; peer: string; copies: string[]; why: string }
  | { code: 'HANDING_OVER'; peer: string }
  | { code: 'VOTES_HELD'; peer: string; groups: string[]; why: string }
  | { code: 'SLEEP_REFUSED'; peer: string; why: string }
  | { code: 'SLEEP_BUSY'; peer: string }
  | { code: 'NOT_WOKEN'; peer: string; why: string }
  /** The request needs a sleeping host, and has changed nothing. Commands and plans wake the host and retry. */
  | { code: 'HOST_ASLEEP'; peer: string; vm: string }
  /** `peer restart` fails with RESTART_HELD before the restart, and with RESTART_FAILED after it. */
  | { code: 'RESTART_HELD'; peer: string; why: string }
  | { code: 'RESTART_FAILED'; peer: string; why: string }
  | { code: 'RATE_LIMITED'; what: Words; retryAfterMs: number }
  // Raft groups
  | { code: 'NO_LEADER'; group: string; afterMs: number; next?: string }
  | { code: 'NOT_LEADER'; group: string; leader: string }
  | { code: 'NOT_VOTER'; group: string; peer: string; choices: string[] }
  | { code: 'PROPOSAL_DROPPED'; group: string; why: Words }
  /** `check` is a command for the operator, such as `godwit vm show web`. Its output tells whether the change was made. */
  | { code: 'OUTCOME_UNKNOWN'; group: string; why: string; check?: string }
  | { code: 'SESSION_EXPIRED'; group: string; session: number }
  /** `pending` means that the command is in a log, and may be committed later. */
  | { code: 'NO_QUORUM'; group: string; voters: number; missing: string[]; afterMs: number; pending: boolean }
  | { code: 'UNCERTAIN'; vm: string; group: string; host: string }
  | { code: 'COMMAND_UNREADABLE' }
  | { code: 'FEATURE_OFF'; feature: string; group: string; lacking: string[] }
  | { code: 'FEATURE_UNKNOWN'; level: number; known: number }
  | { code: 'STALE'; what: Words; expected: Words; found: Words }
  // Projects
  /** A VM exceeds its project's quota. `resource` is the key of the quota, such as `cpus`. */
  | {
      code: 'OVER_QUOTA'
      vm: string
      project: string
      resource: string
      more: number
      used: number
      limit: number
    }
  | { code: 'PROJECT_IN_USE'; project: string; users: string[]; silent: string[] }
  /** `rights` describes in words the rights of the operator who asked. */
  | { code: 'NOT_ALLOWED'; what: string; rights: string; why: string; next?: string }
  /** The requesting peer's site lacks a role at the site `at`. Without `at`, the request needs a trusted site. */
  | { code: 'SITE_LIMITED'; what: string; site: string; role?: string; at?: string; network?: string }
  | { code: 'LAST_TRUSTED'; site: string }
  | { code: 'PROJECTS_FULL'; max: number }
  // Rollouts
  | { code: 'FLEET_IN_USE'; fleet: string; site: string; why: string }
  | { code: 'FLEETS_FULL'; max: number }
  | { code: 'FLEET_CHANGED'; fleet: string }
  | { code: 'HOST_FLEET_EXISTS'; fleet: string }
  | { code: 'NO_ROLLOUT'; fleet: string }
  | { code: 'ROLLOUT_ENDED'; fleet: string; why: string; next?: string }
  // Networks
  /** `name` is the network, or the interface of `host`, that has the overlapping subnet. */
  | { code: 'SUBNET_IN_USE'; subnet: string; other: string; name: string; host?: string }
  /** `awaited` lists the sites that have not reported their address blocks to a recovered mesh. */
  | { code: 'NO_ADDRESS'; network: string; site: string; isFull: boolean; awaited: string[] }
  /** `network` is the network that uses the port. It is absent if a program or a VM's forward uses the port. */
  | { code: 'PORT_IN_USE'; host: string; protocol: string; port: number; network?: string }
  | { code: 'NETWORK_FULL'; network: string; what: string; max: number }
  | { code: 'NETWORK_CHANGED'; network: string }
  | { code: 'NETWORK_IN_USE'; network: string; vms: string[]; silent: string[] }
  | { code: 'NO_TUNNEL'; host: string }
  | { code: 'NETWORK_SETUP'; program: string; why: string }
  // The failures that concern VMs.
  | { code: 'NO_HOST'; vm: string; reasons: { host: string; why: Words }[]; next?: string; causes?: Cause[] }
  | { code: 'BUSY'; vm: string; by: Words; cause?: Cause }
  /**
   * The failures of commands that wait for a site or a host. With DEFERRED the site's log has the command but the VM's
   * host has not confirmed it, and `vm` includes the site.
   */
  | { code: 'QUEUE_FULL'; site?: string }
  | { code: 'NEVER_SEEN'; site: string }
  | { code: 'NOT_PENDING'; job: string }
  | { code: 'VM_CHANGED'; vm: string }
  | { code: 'EXPIRED'; site: string }
  | { code: 'SEALED'; vm: string; site: string; why: 'site' | 'project' | 'hosts' }
  | { code: 'DEFERRED'; vm: string; host: string; wanted: 'running' | 'stopped' | 'deleted' }
  | { code: 'NOT_GRANTED'; vm: string; why: Words }
  | { code: 'VM_BARRED'; vm: string; why: string }
  | { code: 'ILLEGAL_STATE'; vm: Words; state: Words; wanted: Words }
  | { code: 'HYPERVISOR'; vm: string; why: string; cause?: Cause }
  /** A guest cannot be reached. `why` is a key of GUEST_WHY in error-rules.ts. */
  | {
      code: 'GUEST_UNREACHABLE'
      vm: string
      what: 'console' | 'screen' | 'agent' | `port ${number}`
      why: string
      /** Set if the guest was started so recently that its agent may not run yet. */
      mayBeBooting?: boolean
    }
  | { code: 'MOVE_REFUSED'; vm: string; why: Words; next?: string; cause?: Cause }
  | { code: 'MOVE_CANCELLED'; vm: string; why: Words; next?: string }
  | { code: 'MOVE_TAKEN'; vm: string; by: string }
  /** `back` is the host from which the VM came. */
  | { code: 'MOVED_NOT_RUNNING'; vm: string; host: string; why: string; back: string }
  | { code: 'MOVED_WITHOUT_MEMORY'; vm: string; host: string }
  /**
   * A VM failed a check after its move. `now` is its current host, and `stuck` says why it did not move back although
   * it should have.
   */
  | {
      code: 'CHECK_FAILED'
      vm: string
      check: string
      why: string
      host: string
      now: string
      back: string
      stuck: string
    }
  | { code: 'CHECK_UNFINISHED'; vm: string; host: string; why: string }
  // Images
  | { code: 'IMAGE_INVALID'; path: string; why: string }
  | { code: 'CHUNK_MISSING'; image: string; chunks: number }
  | { code: 'CHUNK_CORRUPT'; chunk: string; from: string }
  | { code: 'DISK_DAMAGED'; what: string; next?: string }
  | { code: 'SNAPSHOT_DAMAGED'; vm: string; snapshot: string }
  /** There is not enough storage space. `quotaBytes` is null if the limit is the disk rather than the quota. */
  | {
      code: 'QUOTA'
      what: string
      neededBytes: number
      freeBytes: number
      usedBytes: number
      quotaBytes: number | null
      /** The pool into which the disks of the VM `what` do not fit. */
      pool?: string
    }
  | { code: 'PINS_FULL'; max: number }
  | { code: 'NOT_HELD'; image: string; peer: string }
  /** `copy` is the name of a kept copy, the disks that stay on a host after their VM has left. */
  | { code: 'ONLY_COPY'; copy: string }
  | { code: 'BUDGET_SPENT'; site: string }
  | { code: 'NO_SOURCE'; image: string; missing: number }
  /** `wanted` is empty if no file was named. `more` is the number of files that `choices` leaves out. */
  | { code: 'FILE_UNCHOSEN'; source: string; wanted: string; choices: string[]; more: number }
  | { code: 'SOURCE_SILENT'; source: string; what: 'metadata' | 'data'; afterMs: number; peers: number }
  | { code: 'SOURCE_REFUSED'; source: string; why: string }

export type Code = Failure['code']

const ruleOf = (failure: Failure): Rule<Code> => RULES[failure.code]

/** Returns one line for people that says what failed and why. */
export const describeFailure = (failure: Failure): string =>
  named(failure, ruleOf(failure).say(spelled(failure)))

/** Returns the next command to try, or undefined. */
export function nextStep(failure: Failure): string | undefined {
  const next = ruleOf(failure).next?.(spelled(failure))
  return next && named(failure, next)
}

/** Matches the words of a text that may be peer ids. */
export const PEER_IDS = /\b[1-9A-HJ-NP-Za-km-z]{16,64}\b/g

/**
 * Replaces peer ids by names in a failure's text. The fields of a failure keep the ids of peers, for programs. The
 * operator's peer adds their names (node/toolkit/peer-naming.ts).
 */
function named(failure: Failure, text: string): string {
  const { peerNames } = failure as { readonly peerNames?: Readonly<Record<string, unknown>> | null }
  if (!peerNames) return text
  return text.replaceAll(PEER_IDS, (id) => (typeof peerNames[id] === 'string' ? peerNames[id] : id))
}

export const exitOf = (failure: Failure): number => ruleOf(failure).exit

/** The only error class. Programs compare `failure.code`; the message may change. */
export class GodwitError extends Error {
  override readonly name = 'GodwitError'
  readonly failure: Failure

  constructor(failure: Failure, options?: { cause?: unknown }) {
    super(describeFailure(failure), options)
    this.failure = failure
  }
}

/** Converts a caught error into a failure. Anything but a GodwitError or a system error counts as a bug. */
export function failureOf(error: unknown): Failure {
  if (error instanceof GodwitError) return error.failure
  const code = (error as NodeJS.ErrnoException | undefined)?.code
  const path = (error as NodeJS.ErrnoException | undefined)?.path ?? 'a file'
  if (code === 'ENOSPC' || code === 'EDQUOT') return { code: 'DISK_FULL', path }
  if (typeof code === 'string' && /^E[A-Z]+$/.test(code))
    return { code: 'IO', path, why: String((error as Error).message).slice(0, 300) }
  return { code: 'INTERNAL', why: String(error instanceof Error ? error.message : error).slice(0, 300) }
}
