/**
 * All keys of the store. No prefix starts with another one (asserted below). Numbers in keys are padded, so that keys
 * sort by number.
 */
import assert from 'node:assert/strict'

export const KEYSPACE = {
  meta: {
    prefix: 'meta/',
    what: 'format version, mesh, site, identity and binding of the data folder; its attempts to join',
  },
  raftMember: {
    prefix: 'raft/member/',
    what: 'owner of the log of a group: member and generation',
  },
  raftState: { prefix: 'raft/state/', what: 'term, vote and commit of a group' },
  raftCommit: {
    prefix: 'raft/commit/',
    what: 'last index of a group that is known to be committed, where no later entry was written',
  },
  raftEntry: { prefix: 'raft/entry/', what: 'log entries of a group' },
  raftTail: { prefix: 'raft/tail/', what: 'last entry in the log of a group, to detect a lost end' },
  raftSnapshot: { prefix: 'raft/snapshot/', what: 'newest snapshot of a group' },
  raftCopy: {
    prefix: 'raft/copy/',
    what: 'copy of the state of a group in which this peer is the single voter, in case its log is damaged',
  },
  quarantine: {
    prefix: 'quarantine/',
    what: 'the newest damaged log of each group: its records as they were found, and the reason',
  },
  grant: { prefix: 'grant/', what: 'grants of this host, by VM' },
  promise: { prefix: 'promise/', what: 'promises of this host: never to run a VM again under an epoch' },
  arrival: {
    prefix: 'arrival/',
    what: 'VMs that a move is bringing here: what it makes is deleted if it is cancelled',
  },
  move: {
    prefix: 'move/',
    what: 'moves from this host, by VM: what the operator asked for, and how long the guest was paused',
  },
  job: {
    prefix: 'job/',
    what: 'jobs of this peer: what was asked for while they run, and their end for a week',
  },
  work: {
    prefix: 'work/',
    what: 'unfinished work: proposed restores and clones with their images, VMs of drills, reserved addresses, and requested shutdowns',
  },
  doubt: {
    prefix: 'doubt/',
    what: 'VMs whose grant came with a replaced folder, until their group confirms it',
  },
  point: { prefix: 'point/', what: 'recovery points that this peer holds, by VM, each with its lifetime' },
  pointTime: {
    prefix: 'point-time',
    what: 'for how long this peer has run with points: their ages are counted by it',
  },
  lastPoint: {
    prefix: 'last-point/',
    what: 'number and lineage of the newest point of a VM of this host, if that point was deleted',
  },
  receipt: {
    prefix: 'receipt/',
    what: 'the newest point of each VM of this host that a holder of its replicas has stored',
  },
  settings: {
    prefix: 'settings/',
    what: 'the newest settings of each VM of which this peer holds replicas',
  },
  pair: {
    prefix: 'pair/',
    what: 'VMs of this host with a synchronous copy: whether it is in sync, and the lease of an armed VM',
  },
  standby: {
    prefix: 'standby/',
    what: 'synchronous copies on this host: for which epoch, and which leases it no longer renews',
  },
  holder: {
    prefix: 'holder/',
    what: 'VMs of other sites that this peer may take over from their replicas, and which leases it no longer renews',
  },
  health: { prefix: 'health/', what: 'VMs of this host that were restarted for their health, and how often' },
  cards: {
    prefix: 'cards/',
    what: 'on a host with routers: the networks, and the cards that all hosts have announced',
  },
  volume: { prefix: 'volume/', what: 'free volumes whose images this host keeps' },
  salvaged: {
    prefix: 'salvaged/',
    what: 'kept disks whose volumes this host has given back to a recovered log',
  },
  deleted: {
    prefix: 'deleted/',
    what: 'deleted VMs and volumes: for how long this peer had run when it learnt of each deletion',
  },
  finding: {
    prefix: 'finding/',
    what: "what this peer's backups, verifications and drills have found wrong",
  },
  ping: { prefix: 'ping/', what: 'URLs that this peer calls after a complete run of scheduled backups' },
  shared: {
    prefix: 'shared/',
    what: 'backup repositories in which this host can stand in for another writer',
  },
  pin: { prefix: 'pin/', what: 'images that an operator has pinned on this peer' },
  incomplete: {
    prefix: 'incomplete/',
    what: 'images on which guests have started early, until all of their chunks are here',
  },
  hold: { prefix: 'hold/', what: 'images that this peer keeps for the early starts of other hosts' },
  reads: { prefix: 'reads/', what: 'by VM, the order in which its last drill has read its disks' },
  publication: { prefix: 'publication/', what: 'images published for BitTorrent clients, by info hash' },
  held: { prefix: 'held/', what: 'how much of each image this peer has, as last counted' },
  alerts: { prefix: 'alerts', what: 'the alerts that have fired and are not resolved' },
  traffic: {
    prefix: 'traffic',
    what: 'bytes that the hosts of this site have exchanged with other sites this month',
  },
  peer: {
    prefix: 'peer/',
    what: 'last known addresses of peers, so that this one can start without any other',
  },
  starts: {
    prefix: 'starts',
    what: 'random ids of the latest starts of this peer, by which others tell it from a clone',
  },
  clones: {
    prefix: 'clones',
    what: 'the machines that this peer refuses, because they have the identity of another',
  },
  address: {
    prefix: 'address/',
    what: 'addresses of peers that `godwit peer address` has given, or at which a successor has answered',
  },
} as const

export const key = (space: keyof typeof KEYSPACE, ...parts: (string | number)[]): string =>
  KEYSPACE[space].prefix + parts.map((part) => (typeof part === 'number' ? padded(part) : part)).join('/')

/** Returns the first key that sorts after all keys with this prefix. */
export const pastPrefix = (prefix: string): string =>
  prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1)

/** Pads a number to 16 digits, which is the length of 2^53. */
const padded = (value: number): string => String(value).padStart(16, '0')

const prefixes = Object.values(KEYSPACE).map(({ prefix }) => prefix)
for (const a of prefixes) for (const b of prefixes) assert(a === b || !a.startsWith(b), `${a} overlaps ${b}`)
