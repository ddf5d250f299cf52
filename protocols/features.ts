/**
 * The features of replicated state, in the order in which they were added. During a rolling upgrade members of two versions
 * apply the same log, and must come to the same state, to the byte.
 *
 * **Levels.** The feature in row n has level n. A version knows all levels up to its own (`FEATURE_LEVEL`), so n rows give n + 1
 * combinations to test instead of 2^n. Each group has a level too, 0 at first. It is replicated, part of snapshots, and never falls:
 *
 *   all members report level n or higher ──leader──▶ entry `feature { level: n }` ──applied──▶ the group is at level n
 *
 * **Reading entries.** Every version reads a group's entries as the version of the group's level did. A command of a higher level is
 * refused with one fixed answer, and a field of a higher level is ignored (`since` in shape.ts). Older versions ignore it because
 * they do not know it; newer ones have to do the same. So a feature takes effect on all members at the same entry.
 *
 * **Raising the level.** Members report their level in MsgHeartbeatResp; no level means 0. The leader uses only the answer to its
 * newest heartbeat, because a member may have been rolled back since an older one. It forgets the levels when it stops leading, and
 * the level of a member that no longer answers. It raises the group's level to the highest that all members have reported, learners
 * and both halves of a joint configuration included, while all of them are reachable: an unreachable member may return with an older
 * version. It also waits for reachable peers that follow the log without being members (`/godwit/roles/1`): a large mesh is upgraded
 * for months, and a host that cannot read the log cannot take part in a move.
 *
 * **The baseline.** Only the state machines know the levels up to `BASELINE_LEVEL`, because old logs need their rules. All other code
 * assumes the baseline. A group is below it when it is new, or when its log is from an older release. Three guards keep that safe:
 *
 *   hold       a peer holds its own proposals until the group is at the baseline (node/cluster/raft/baseline-hold.ts). A few pass
 *              (node/state/below-baseline.ts). A leader still takes what other peers propose, if it fits the group's level
 *   raise      a peer that has been silent for BASELINE_SILENCE_MS counts as knowing the baseline, and no later level. Otherwise one
 *              dead member would hold every proposal for good. If it returns with an older release, it is halted
 *   refusals   a peer does not start with `raft.levelMax` below the baseline, nor on trial while one of its groups is below it
 *              (node/cluster/data-folder/trial-check.ts). The Debian package does not replace a running peer of such a group
 *
 * **Halted members.** A member that finds a level above its own, in an entry or a snapshot, stops applying that group's log: it is
 * *halted*. Skipping the entry would change what later ones mean. It still stores entries and votes, because a majority counts logs.
 * It never stands for election, gives up leadership, and answers no reads, which need the applied state. A newer version that starts
 * on its data folder continues at that entry. A member is halted when it was rolled back too late, or returns too late. So are peers
 * with copies of other sites' logs, and followers that were unreachable, because the leader does not wait for them. They keep the
 * state that they have, report it, and serve the log to no other peer. A new peer that does not know the mesh's level is not admitted.
 *
 * **Rolling back** is possible until the level is raised: the older version then reads everything that was written. Afterwards it is
 * halted at the `feature` entry, or from the start if a snapshot has the level. The log is not quarantined: it is not damaged.
 *
 * **What needs a row**: everything that changes the effect of an entry on the state, or on the answers stored in it: a kind of command,
 * a field, a new meaning of a field, a bound that a state machine checks (limits.ts), an error code in an answer. A kind of message that
 * an older peer would take for a bad frame needs one too. The sentence for a code (phrases.ts) does not, and neither does a message field
 * that only informs.
 */
import assert from 'node:assert/strict'
import type { Codec } from './codec.ts'
import { GodwitError } from './errors.ts'

export type Feature = {
  readonly level: number
  readonly name: string
  /** How the group behaves until it reaches this level. */
  readonly until: string
}

export const STAGGERED_ELECTIONS = 1
export const SITE_COPIES = 2
export const SITE_GENERATIONS = 3
export const FORCED_CANCELS = 4
export const STOPS_WHILE_CANCELLING = 5
export const ENDED_TOKENS = 6
export const REMOVERS = 7
export const MOVES_ACROSS_RECOVERIES = 8
export const REMOVED_TOKENS = 9
export const CODED_REFUSALS = 10
export const USER_DATA = 11
export const SESSION_OWNERS = 12
export const CHANGED_SPECS = 13
export const IMAGE_VERSIONS = 14
export const FORCED_DELETIONS = 15
export const VIEWER_TOKENS = 16
export const SITE_REMOVALS = 17
export const OPERATORS = 18
export const COMPACT_DIGESTS = 19
export const MACHINE_LAYOUT_THREE = 20
export const REPEATED_JOINS = 21
export const RENAMED_DEPENDENCIES = 22
export const STOPS_WHILE_WAITING = 23
export const PLANS = 24
export const POINTS = 25
export const PAIRS = 26
export const QUIET = 27
export const PLACEMENT = 28
export const NETWORKS = 29
export const FLEETS = 30
export const RUNTIMES = 31
export const LAST_COPIES = 32
export const CHECKED_CHANGES = 33
export const TRANSITIONS = 34
export const DISKS_HELD_ONCE = 35
export const SITE_RIGHTS = 36
export const STACKS = 37
export const UNATTENDED = 38
export const BARRED_VMS = 39
export const FAST_DISKS = 40
export const OWNED_FACTS = 41
export const WAYS_BACK = 42
export const IMAGE_COPIES = 43
export const EARLY_STARTS = 44
export const SITE_FAILOVER = 45
export const SAFE_DEFAULTS = 46
export const SIGNS_OF_LIFE = 47

/**
 * All features, in the order of their levels. The comment in each row names the commands and fields that are unavailable below its
 * level. docs/internals/protocols.md prints the rows that are newer than the last release.
 */
export const FEATURES: readonly Feature[] = [
  {
    level: STAGGERED_ELECTIONS,
    name: 'staggered elections',
    // This level adds: field `staggerTicks` of the envelope command `timing`.
    until: 'each follower waits for a random time before it stands for election',
  },
  {
    level: SITE_COPIES,
    name: 'copies of a site',
    // This level adds: command `copies` of a site group.
    until: 'no peer of another site keeps a copy of the log',
  },
  {
    level: SITE_GENERATIONS,
    name: 'registered generations',
    // This level adds: command `site-generation` of the mesh group.
    until: 'of two recoveries of one log the higher number wins',
  },
  {
    level: FORCED_CANCELS,
    name: 'forced cancels',
    // This level adds: field `force` of `move-cancel` and `vm-move-cancel`, command `vm-raise` of a site group.
    until: 'a move whose destination is gone for good after a recovery is not cancelled',
  },
  {
    level: STOPS_WHILE_CANCELLING,
    name: 'stops while a move is being cancelled',
    // This level adds: field `cancelling` of `vm-want`.
    until: 'a VM starts and stops again once the cancel of its move is agreed on',
  },
  {
    level: ENDED_TOKENS,
    name: 'ended tokens give way',
    // This level adds: field `makesRoom` of `token-create`, and what it is answered where there is no room.
    until: 'tokens that have ended count among TOKENS_MAX until a day after they would have expired',
  },
  {
    level: REMOVERS,
    name: 'removals say by whom',
    // This level adds: field `by` of `peer-remove`, and of removed peers in the state of the mesh group.
    until: 'a removed peer is told when it was removed, and not by whom',
  },
  {
    level: MOVES_ACROSS_RECOVERIES,
    name: 'moves across recoveries and cuts',
    // This level adds: field `named` of `move-intend` and `vm-move`, `offered` of `move-take` and `vm-take`, `host` and `only` of
    // `move-cancel` and `vm-move-cancel`, `home` of `vm-left`, `keepsName` of `unreserve`, `renames` of `vm-adopt`, `carried` of
    // `vm-want`, `idle` of `peer-remove`; command `move-wish`.
    until:
      'a destination alone sees to it that it takes no offer from before a recovery; a name that is reserved lapses with the room; a VM that was offered is not stopped while its move is being cancelled; a peer is removed though a VM was just offered to it',
  },
  {
    level: REMOVED_TOKENS,
    name: 'removals revoke tokens',
    // This level adds: field `revokes` of `peer-remove`.
    until: 'tokens that a removed peer made stay open in the list; its join listener admits nobody',
  },
  {
    level: CODED_REFUSALS,
    name: 'refusals as codes',
    // This level adds: what groups keep of refusals and of reasons of moves: codes with parameters.
    until: 'they keep the sentences of the first release, to the byte',
  },
  {
    level: USER_DATA,
    name: 'user data of VMs stays on their hosts',
    // This level adds: command `vm-withhold` of both groups.
    until: 'user data stands in the specs that both logs hold; `vm show` withholds it all the same',
  },
  {
    level: SESSION_OWNERS,
    name: 'sessions have owners',
    // This level adds: field `by` of the envelope commands `open` and `do`, and of sessions in snapshots.
    until: 'a session takes commands of every peer that names it',
  },
  {
    level: CHANGED_SPECS,
    name: 'specs can be changed',
    // This level adds: command `vm-spec` of a site group, field `spec` of `vm-move`.
    until:
      'a VM keeps the spec and the name that it was created with; inside a site it moves only to a host with bridges of the same names',
  },
  {
    level: IMAGE_VERSIONS,
    name: 'versions of images',
    // This level adds: field `replaces` of `image-name`, `older` of images in the state of a site group, command `image-rename`,
    // names of images with `.` and `_`.
    until: 'the name of an image is never removed, changed or given to another image',
  },
  {
    level: FORCED_DELETIONS,
    name: 'deletion of VMs whose host is lost',
    // This level adds: field `force` of `vm-delete`, `name` of deleted VMs in the state of a site group.
    until: 'a VM is deleted by its host alone, and keeps its name until then',
  },
  {
    level: VIEWER_TOKENS,
    name: 'tokens of viewers',
    // This level adds: commands `viewer-token-create` and `viewer-token-revoke` of the mesh group.
    until: 'status endpoints ask for no token, unless their configuration does',
  },
  {
    level: SITE_REMOVALS,
    name: 'removal of sites',
    // This level adds: command `site-remove` of the mesh group.
    until: 'a site without peers stays in the list, and keeps its name',
  },
  {
    level: OPERATORS,
    name: 'operators at other machines',
    // This level adds: field `operator` of `token-create`, commands `operator-admit` and `operator-remove` of the mesh group.
    until: 'only users of a host give commands',
  },
  {
    level: COMPACT_DIGESTS,
    name: 'compact digests',
    // This level adds: topic `/godwit/MESH/sites/2`, on which sites publish the less often the more of them there are.
    until:
      'each site publishes a digest every 10 s, which costs each peer of a large mesh hundreds of kilobytes a second',
  },
  {
    level: MACHINE_LAYOUT_THREE,
    name: 'machine layout 3 for new VMs',
    // This level adds: layout 3 and a CPU level as what a new VM gets when its spec names neither.
    until: 'such a VM gets layout 2 and `qemu64`, with which it can move to the older peers of other sites',
  },
  {
    level: REPEATED_JOINS,
    name: 'repeated joins',
    // This level adds: field `repeats` of `admit`, `founds` of tokens in the state of the mesh group.
    until: 'a join whose answer was lost is repeated with the same token, or after `godwit peer remove`',
  },
  {
    level: RENAMED_DEPENDENCIES,
    name: 'renames of VMs that others depend on',
    // This level adds: field `dependents` of `vm-spec`; `vm-create`, `vm-spec` and `vm-move` refuse a new name in `dependsOn`
    // that no VM has.
    until: 'a VM that others depend on keeps its name',
  },
  {
    level: STOPS_WHILE_WAITING,
    name: 'starts and stops while a move waits',
    // This level adds: field `wanted` of `move-take`.
    until: 'a VM that waits to move to another site is started or stopped only after its move is cancelled',
  },
  {
    level: PLANS,
    name: 'plans',
    // This level adds: commands `plan-start`, `plan-step` and `plan-cancel` of a site group.
    until: 'the command carries out a drain or a batch of moves itself, and has to keep running',
  },
  {
    level: POINTS,
    name: 'recovery points',
    // This level adds: commands `vm-restore`, `vm-failover` and `site-protect`, field `origin` of `vm-create`, keys `protect`,
    // `removedDisks`, `slot` and `source` of a spec; manifest files of version 3.
    until: 'snapshots are made, but no VM is restored, copied or protected by a rule',
  },
  {
    level: PAIRS,
    name: 'synchronous copies and failover',
    // This level adds: `health` and `watchdog` in a spec, and HTTP checks of moves; command `vm-recover` and field `recovered` of
    // moves in the mesh group, field `origin` of `vm-adopt`; command `site-witness` and field `witness` of a site; commands
    // `pair-set` and `pair-take`, field `pair` of VMs and `isCopy` and `takeover` of their origin; `askedMs` of VMs and
    // `vm-want`, and its `isWish`; `rpo: 0` and `remoteRpo` in a rule.
    until: 'no VM has a synchronous copy, and none fails over by itself',
  },
  {
    level: QUIET,
    name: 'quiet links between sites',
    // This level adds: few connections, slow probes and heartbeats, and digests only after a change; fields `metered` and
    // `budget` of `peer-update` and of peers in the state of the mesh group; command `site-overdraw`.
    until: 'an idle site sends gigabytes a month, and other sites do not know that it is metered',
  },
  {
    level: PLACEMENT,
    name: 'rules, policies and sleep',
    // This level adds: key `placement` of a spec, whose `apart` and `together` both logs check; command `vm-ties` and field
    // `tied` of the mesh group; command `host-label` and field `configuredLabels` of a site; commands `site-policy` and
    // `site-advice`, fields `drained`, `policies` and `advice` of a site, `failedMoves` of its VMs, `policy` of plans and
    // `planned` of their steps; commands `sleep-order`, `sleep-step`, `sleep-cancel` and `peer-sleep`, and field `sleep` of a
    // site and of peers.
    until: 'VMs have no rules, sites have the default policy and only recommend, and no host sleeps',
  },
  {
    level: NETWORKS,
    name: 'networks that span sites',
    // This level adds: cards of kind `network`, `tags` and `services` in a spec; field `addresses` of VMs, `networks` of the mesh
    // group and `pool` of a site, with their commands.
    until: 'no network can be created',
  },
  {
    level: FLEETS,
    name: 'fleets and projects',
    // This level adds: fields `fleets`, `projects` and `queued` of both groups, with their commands; `project` of specs, networks
    // and operators; `renewal` of VMs; `signers` of peers, commands `invite` and `site-give-up`; secrets in user data.
    until: 'there are no fleets, projects, secrets or queued commands',
  },
  {
    level: RUNTIMES,
    name: 'containers, volumes and devices',
    // This level adds: keys of specs for runtimes, volumes, devices and other hardware; `container` of images; `volumes` of
    // sites, with their commands.
    until: 'all VMs are x86-64 guests of QEMU with virtio devices',
  },
  {
    level: LAST_COPIES,
    name: 'deletion of fleets, and volumes from standbys',
    // This level adds: commands `fleet-delete` of the mesh group and `fleet-forget` of a site group; field `standby` of lost
    // volumes.
    until:
      'a fleet keeps its name for good; the volume of a VM that was deleted by force comes back only with its host, or in a fork',
  },
  {
    level: CHECKED_CHANGES,
    name: 'changes that name what they build on',
    // This level adds: field `basis` of `vm-spec`, `site-protect`, `site-policy` and `operator-set`.
    until:
      "of two changes at once of a site's protection or an operator's rights, or of a spec during an election, one can be lost",
  },
  {
    level: TRANSITIONS,
    name: 'one transition for disks and hosts',
    // This level adds: command `vm-transition` of a site group, fields `replaced` and `failingMs` of the members of its fleets;
    // `vm-move` keeps a detached volume in its site; `move-cancel` and `vm-move-cancel` by the site of a lost source;
    // `site-remove` cancels the moves from its site; `present-grant` brings the disks of a grant of the same epoch; `vm-spec` of
    // a VM whose host was removed.
    until:
      'a restore or a failover can pass for an update, undo a `vm set`, or leave a volume blank; a new leader begins the deadline of an update again; only its source cancels a move to another site; the VM of a removed host cannot be changed',
  },
  {
    level: DISKS_HELD_ONCE,
    name: 'disks held once, and pools',
    // This level adds: patches and references in the chunk store, merged disks; key `pool` of a spec.
    until: 'a host keeps the data of a VM two to four times, and all VMs in its data folder',
  },
  {
    level: SITE_RIGHTS,
    name: 'limited sites',
    // This level adds: commands `site-limit` and `site-grant`; who has admitted a peer, and `stolen` of `peer-remove`; former
    // signers; operators that expire; `project` of an image; key `container.expand` of a spec.
    until: 'every site is trusted, and all projects share the disks of an imported VM',
  },
  {
    level: STACKS,
    name: 'sidecars, mounts and machine layout 4',
    // This level adds: keys `sidecars`, `container.mounts`, `freeze` and `trunks` of a spec, and `machine: 4`; `shares`, `seed`
    // and `sidecar` of a disk; `at` of a rule for backups; checks with `exec:` and `in:`; field `restoredBy` of VMs; command
    // `vm-migrated`.
    until: 'each container has volumes of its own, and new VMs get machine layout 3',
  },
  {
    level: UNATTENDED,
    name: 'spares, tokens for the shelf, and fleets of hosts',
    // This level adds: field `spares` of the mesh group, and command `spare-end`; `deputies` of a token; command `fleet-keepers`;
    // `isOfHosts` of a fleet, and `level` of its report.
    until:
      'a token needs its issuer, a host is replaced and upgraded by hand, and a fleet has fewer keepers after a removal',
  },
  {
    level: BARRED_VMS,
    name: 'VMs that are barred from starting',
    // This level adds: key `barred` of a spec.
    until: 'no VM is transferred to another mesh',
  },
  {
    level: FAST_DISKS,
    name: 'fast disks, and machine layout 5',
    // This level adds: fields `chains` and `step` of recovery points; `machine: 5` and `pluggedCpus` in a spec.
    until: 'each recovery point hashes all chunks that have changed, and new VMs get machine layout 4',
  },
  {
    level: OWNED_FACTS,
    name: 'versions of records, and labels of disks',
    // This level adds: field `version` of VMs, `version`, `askedMs` and `membership` of `present-grant`, `renewed` of the members
    // of fleets, `code` of their reports, `withdrawn` of a site, `origin` of `address-issue`, `reserved` of issued addresses,
    // `noticeKeys` of `site-advice`, `nowMs` of `peer-update`, `cloud` of images; `ejected` in a spec; the time of most peers in
    // `atMs` of `move-wish` and `carried`; commands `disk-label` and `origin-withdraw` of a site group.
    until:
      "a recovery of a site's log can undo a stop, a `vm set` or an update that the VM's host has already applied",
  },
  {
    level: WAYS_BACK,
    name: 'recovery keys, and the way back after a loss',
    // This level adds: command `site-return`, and fields `formerHomes` and `departure` of the mesh group; `formerHost` of VMs;
    // `renames` of `vm-move`; command `recovery-key` and fields `recoveryKey` and `successor` of the mesh group; fields
    // `departed` and `newLimitedSites`, spares for removed hosts, and `peer-remove` of a removed host as stolen.
    until: [
      'replication does not turn round, and `site evacuate` and `site return` are refused',
      'the mesh has no recovery key',
      'no new host can join a site whose hosts were all removed, a removed host cannot be declared stolen, and `site grant --all` misses the sites that join later with limited tokens',
    ].join('; '),
  },
  {
    level: IMAGE_COPIES,
    name: 'copies of images',
    // This level adds: field `pins` of the mesh group, and its commands `image-pin`, `image-unpin`, `image-keepers` and
    // `image-damaged`.
    until: '`image pin --copies` is refused',
  },
  {
    level: EARLY_STARTS,
    name: 'early starts',
    // This level adds: field `early` of VMs, of their origins and of spares; `isDrill` of an origin.
    until: '`--early` is refused, and drills record no reads',
  },
  {
    level: SITE_FAILOVER,
    name: 'failover between sites',
    // This level adds: `failover: site` in specs; `lease-set`, `lease-arm` and `lease-disarm`; field `lease` of `vm-recover`.
    until: '`--failover site` is refused',
  },
  {
    level: SAFE_DEFAULTS,
    name: 'safe defaults',
    // This level adds: a token without a choice of trust founds a limited site; the tokens of an operator end with its rights;
    // field `vm` of `site-give-up`; keys `inherit` and `without` of `protect` in a spec; command `vm-bar` and field `bars` of the
    // mesh group; field `got` of a member of a fleet; the VMs that a spare has dropped; the former volumes of a recovered site;
    // field `isReplaced` of `peer-remove`.
    until: 'the rules of level 45 apply',
  },
  {
    level: SIGNS_OF_LIFE,
    name: 'signs of life',
    // This level adds: field `sign` of a fleet's member; `expendable` in a spec.
    until: 'a rollout goes on although the new guest gives no sign of life; `--expendable` is refused',
  },
]

/** The level of release 0.3.0, which all code outside the state machines takes for granted. */
export const BASELINE_LEVEL = 45
/** The feature level of the first release. That release reports its level only as a member of a group. */
export const FIRST_RELEASE_LEVEL = 7
/** The highest feature level that this version supports. */
export const FEATURE_LEVEL = FEATURES.length
assert(FEATURES.every(({ level }, at) => level === at + 1))

export const featureName = (level: number): string =>
  FEATURES[level - 1]?.name ?? `the features of level ${level}`

/**
 * Returns the lowest feature level at which no part of an encoded message is left out or refused. Returns 0 if no level
 * can read the message.
 */
export function levelOf<T>(kind: Codec<T>, data: Uint8Array): number {
  const message = readable(kind, data)
  if (message === undefined) return 0
  const whole = Buffer.from(kind.encode(message))
  for (let level = 0; level < FEATURE_LEVEL; level++) {
    const read = readable(kind, data, level)
    if (read !== undefined && whole.equals(kind.encode(read))) return level
  }
  return FEATURE_LEVEL
}

/** Decodes a message at a feature level. Returns undefined if the decoder refuses the message for any reason. */
export function readable<T>(kind: Codec<T>, data: Uint8Array, level?: number): T | undefined {
  try {
    return kind.decode(data, level)
  } catch (error) {
    if (!(error instanceof GodwitError)) throw error
    return undefined
  }
}
