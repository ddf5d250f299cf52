/**
 * The features of replicated state, in the order in which they were added. During a rolling upgrade members of two versions
 * apply the same log, and must come to the same state, to the byte.
 *
 * **Levels.** Each feature has the next level. A version knows all levels up to its own (`FEATURE_LEVEL`), so n features give n + 1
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

// The levels up to the baseline. Only node/state and protocols may import them, because only old logs need them. The `since`
// marks of fields, the `level` of commands and the comparisons in `apply` show what each one added.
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
export const SITE_RIGHTS = 36
export const STACKS = 37
export const UNATTENDED = 38
export const OWNED_FACTS = 41
export const WAYS_BACK = 42
export const IMAGE_COPIES = 43
export const EARLY_STARTS = 44
export const SITE_FAILOVER = 45

/** The level of release 0.3.0, which all code outside the state machines takes for granted. */
export const BASELINE_LEVEL = 45
export const SAFE_DEFAULTS = 46
export const SIGNS_OF_LIFE = 47
export const PROTECTED_SITES = 48
export const HOMELABS = 49

/**
 * The baseline and all later features, in the order of their levels. The comment in a row names the commands and fields that
 * are unavailable below its level. docs/internals/protocols.md prints the rows.
 */
export const FEATURES: readonly Feature[] = [
  {
    level: BASELINE_LEVEL,
    name: 'the features of release 0.3.0',
    until:
      'VMs run, start, stop and are taken over, and peers are drained and removed; all other changes wait',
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
  {
    level: PROTECTED_SITES,
    name: 'protected sites',
    // This level adds: commands `site-owner`, `site-restore` and `network-restore`, with fields `owner` and `restore` of a site;
    // the deleted VMs and volumes of a site, with `vm-undelete`, `vm-purge`, `present-deletion`, `volume-undelete` and `volume-purge`; field
    // `isPurged` of tombstones and homes; `lostSite` of a removed host; `deletionLock` in a spec.
    // It also adds: the estates of hosts and the escrow of a site, with `site-share`, `site-escrow`, `peer-will`,
    // `laptops-inherit`, `laptops-disinherit` and `assets-left`; `standsFor` of a published port; `ignoresLock` of `vm-delete`.
    until:
      'backups hold no set-up; a deletion cannot be undone, and `--purge` reaches only the host of the VM; `site restore`, ' +
      '`owner-key`, `--deletion-lock`, `--share-secrets` and `--publish-ports` are refused; a spare gets no ports and no laptops',
  },
  {
    level: HOMELABS,
    name: 'stacks and offers',
    // This level adds: `reserve` in a spec counts in place of its limits; the other spec keys in spec-levels.ts; field `block` of
    // `blocks-grant`.
    until:
      "a container reserves all of its limits, and a clone keeps its original's machine id; Compose files, shared devices, folders for " +
      'VMs, `--nic lan`, rules of NICs, and changes of user data are refused',
  },
]

/** The highest feature level that this version supports. */
export const FEATURE_LEVEL = BASELINE_LEVEL + FEATURES.length - 1
assert(FEATURES.every(({ level }, at) => level === BASELINE_LEVEL + at))

export const featureName = (level: number): string =>
  FEATURES[Math.max(0, level - BASELINE_LEVEL)]?.name ?? `the features of level ${level}`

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
