/**
 * The conditions that operators are alerted of, with one row for each rule. The limits of the rules come from the
 * configuration; 0 turns a rule off.
 */
import { budgetSentence, minuteOf } from '../../rpc/budget-text.ts'
import type { PeerView, SiteView, VmView } from '../../rpc/views.ts'
import { describeClock } from '../../base/clock-difference.ts'
import { copyFaultOf } from '../../vm/protection/copy-advice.ts'
import { cannotUpdate, hasStopped } from '../../state/fleets/fleet-troubles.ts'
import type { FleetStatus } from '../../rpc/operations/rollouts.ts'
import type { CopyMark } from '../../vm/vm-marks.ts'
import type { AlertLimits } from '../../base/config/node-config.ts'
import { isIll } from '../../../protocols/health.ts'

export type Condition = {
  readonly rule: Rule
  /** The object that the condition is about, such as a peer or a VM, as `site/name`. */
  readonly subject: string
  readonly text: string
  /** How long the condition must last before an alert is sent. */
  readonly holdMs: number
}

type Peer = Pick<PeerView, 'diskFullAt' | 'draining' | 'failedChecks' | 'name' | 'site' | 'state'> & {
  /** How far the peer's clock is ahead of the clocks of most other peers. */
  readonly clockAheadMs?: number | undefined
}

export type Facts = {
  readonly nowMs: number
  readonly site: string
  readonly peers: readonly Peer[]
  /** VMs of this site, and how often each was started in the last hour. */
  readonly starts: readonly { readonly name: string; readonly count: number }[]
  /** The VMs of `sites` whose hosts answer. */
  readonly vms: readonly Pick<
    VmView,
    | 'backupFault'
    | 'copy'
    | 'health'
    | 'host'
    | 'name'
    | 'replicaFault'
    | 'site'
    | 'takeover'
    | 'unprotected'
    | 'wanted'
  >[]
  /** This site and, if it is trusted, the sites that send no alerts themselves. */
  readonly sites?: readonly Pick<SiteView, 'budget' | 'name'>[]
  /** The free volumes of this site whose backups fail. */
  readonly unsavedVolumes?: readonly { readonly kind: string; readonly name: string; readonly why: string }[]
  readonly fleets?: readonly FleetStatus[]
}

const MINUTE = 60_000
/**
 * How long a condition without a configured limit must last. One slow transfer or one failed attempt is not worth a
 * message.
 */
const UNPROTECTED_MS = 30_000
const DAY = 24 * 60 * MINUTE

type Rule = keyof typeof rules
type Found = readonly [subject: string, text: string]

const placeOf = ({ name, site }: Peer): string => `${site}/${name}`
export const isLost = ({ state }: Peer): boolean => state === 'unreachable' || state === 'lost'
const coveredOf = ({ peers, site, sites = [] }: Facts): Peer[] =>
  peers.filter((peer) => peer.site === site || sites.some(({ name }) => name === peer.site))

/**
 * Makes a rule that checks each VM. `say` gets the VM and its full name, and returns a text if the
 * condition holds.
 */
function eachVm(say: (vm: Facts['vms'][number], name: string) => string | false | undefined) {
  const find = ({ vms }: Facts): Found[] =>
    vms.flatMap((vm) => {
      const name = `${vm.site}/${vm.name}`
      const text = say(vm, name)
      return text ? [[name, text]] : []
    })
  return Object.assign(find, { isOfVm: true })
}

const unprotected = (kind: 'late' | 'paused', say: (vm: string) => string) =>
  eachVm(({ unprotected: how }, name) => how?.kind === kind && `${say(name)}: ${how.why}`)

const copyFault = (state: CopyMark['state'], say: (vm: string) => string) =>
  eachVm((vm, name) => copyFaultOf(vm) === state && `${say(name)}: ${vm.copy?.why}`)

/**
 * Makes a rule for sites whose traffic budget is in one of `states`. A warning must not be resolved when the budget
 * gets worse, so `states` includes the worse states. `spentAs` chooses how the rule words a budget that is used up, so
 * that two alerts do not have the same text.
 */
const budgetIn =
  (states: readonly string[], spentAs: 'low' | 'spent') =>
  ({ sites = [] }: Facts): Found[] =>
    sites.flatMap(({ budget, name }) => {
      if (budget === undefined || !states.includes(budget.state)) return []
      const then = `beyond it bulk data waits until ${minuteOf(budget.renewsAt)}, or for godwit site overdraw ${name}`
      const worded = budget.state === 'spent' ? { ...budget, state: spentAs } : budget
      return [[name, `site ${budgetSentence(name, worded)}; ${then}`]]
    })

const failedCheck =
  (states: readonly string[]) =>
  (facts: Facts): Found[] =>
    coveredOf(facts).flatMap((peer) =>
      (peer.failedChecks ?? [])
        .filter(({ state }) => states.includes(state))
        .map(({ name, state, why }) => [
          `${placeOf(peer)}/${name}`,
          `the check ${name} of ${placeOf(peer)} is ${state}: ${why}`,
        ]),
    )

const rules = {
  'disk-full': (facts: Facts, { diskFullDays }: AlertLimits): Found[] =>
    coveredOf(facts).flatMap((peer) => {
      const { diskFullAt } = peer
      if (diskFullAt === null || Date.parse(diskFullAt) - facts.nowMs > diskFullDays * DAY) return []
      return [[placeOf(peer), `the disk of ${placeOf(peer)} will be full on ${diskFullAt.slice(0, 16)} UTC`]]
    }),
  'vm-restarts': ({ site, starts }: Facts, { vmStarts }: AlertLimits): Found[] =>
    starts.flatMap(({ count, name }) =>
      vmStarts > 0 && count >= vmStarts
        ? [[`${site}/${name}`, `VM ${site}/${name} was started ${count} times within an hour`]]
        : [],
    ),
  'peer-lost': (facts: Facts): Found[] =>
    coveredOf(facts).flatMap((peer) =>
      // A drained peer is off for maintenance, so it causes no alert.
      isLost(peer) && !peer.draining ? [[placeOf(peer), `peer ${placeOf(peer)} does not answer`]] : [],
    ),
  'site-lost': ({ peers, site }: Facts): Found[] =>
    [...Map.groupBy(peers, (peer) => peer.site)].flatMap(([name, all]) =>
      name !== site && all.every(isLost)
        ? [[name, `no peer of site ${name} answers, as seen from ${site}`]]
        : [],
    ),
  'clock-off': (facts: Facts, { clockMinutes }: AlertLimits): Found[] =>
    coveredOf(facts).flatMap((peer) => {
      const { clockAheadMs = 0 } = peer
      const how = Math.abs(clockAheadMs) >= clockMinutes * MINUTE ? describeClock(clockAheadMs) : undefined
      return how === undefined ? [] : [[placeOf(peer), `the clock of ${placeOf(peer)} is ${how}`]]
    }),
  'host-check': failedCheck(['warning', 'unknown']),
  'host-critical': failedCheck(['critical']),
  'budget-low': budgetIn(['short', 'low', 'spent'], 'low'),
  'budget-spent': budgetIn(['spent'], 'spent'),
  'replica-late': unprotected('late', (vm) => `a replica of VM ${vm} is late`),
  'backup-failed': eachVm(
    ({ backupFault: fault }, vm) =>
      fault &&
      `a ${fault.kind === 'verify' ? 'verification of the backups' : fault.kind} of VM ${vm} has failed: ${fault.why}`,
  ),
  'volume-backup-failed': ({ site, unsavedVolumes = [] }: Facts): Found[] =>
    unsavedVolumes.map(({ kind, name, why }) => [
      `${site}/${kind === 'image' ? 'image:' : ''}${name}`,
      `a backup of ${kind} ${site}/${name} has failed: ${why}`,
    ]),
  'replica-failed': eachVm(
    ({ replicaFault: fault }, vm) => fault && `a replica of VM ${vm} has failed its drill: ${fault.why}`,
  ),
  'vm-unhealthy': eachVm(({ health }, vm) => isIll(health) && `VM ${vm} is unhealthy: ${health?.why}`),
  'protection-paused': unprotected('paused', (vm) => `no recovery points of VM ${vm} are made`),
  'copy-out-of-sync': copyFault('out-of-sync', (vm) => `the copy of VM ${vm} is out of sync`),
  'vm-not-armed': copyFault('in-sync', (vm) => `VM ${vm} is not armed`),
  'vm-waits': copyFault('disarming', (vm) => `VM ${vm} does not run`),
  'rollout-stopped': ({ fleets = [], nowMs }: Facts): Found[] =>
    fleets
      .filter((fleet) => hasStopped(fleet, nowMs))
      .map(({ name, why }) => [name, `the rollout of fleet ${name} has stopped: ${why}`]),
  'fleet-site-behind': ({ fleets = [] }: Facts): Found[] =>
    fleets
      .flatMap(({ sites }) => sites)
      .filter((site) => cannotUpdate(site) || site.contact === 'outdated')
      .map(({ fleet, id, site, why }) => [id, `site ${site} cannot update fleet ${fleet}: ${why}`]),
  'vm-taken-over': eachVm(
    ({ host, takeover }, vm) => takeover && `${host} has taken over VM ${vm} from ${takeover.from}`,
  ),
} as const

/**
 * The configured limit of each rule. A limit of 0 turns the rule off, and `lostMinutes` is also how long the condition
 * must last. Rules that are not listed have their limits elsewhere, such as in a VM's protection rule.
 */
const LIMIT_OF: Readonly<Partial<Record<Rule, keyof AlertLimits>>> = {
  'disk-full': 'diskFullDays',
  'vm-restarts': 'vmStarts',
  'peer-lost': 'lostMinutes',
  'site-lost': 'lostMinutes',
  'clock-off': 'clockMinutes',
}

/** Whether a condition is read from the report of a VM's host. Its subject is then that VM. */
export const isOfVm = ({ rule }: Condition): boolean => 'isOfVm' in rules[rule]

/** Returns the site whose own reports show a condition, or undefined if every site can see it. */
export const sourceOf = ({ rule, subject }: Condition): string | undefined =>
  rule === 'site-lost' || rule === 'rollout-stopped' ? undefined : subject.split('/')[0]

export const conditionsOf = (facts: Facts, limits: AlertLimits): Condition[] =>
  (Object.keys(rules) as Rule[]).flatMap((rule) => {
    const key = LIMIT_OF[rule]
    if (key !== undefined && limits[key] === 0) return []
    const holdMs = key === undefined ? UNPROTECTED_MS : key === 'lostMinutes' ? limits[key] * MINUTE : 0
    return rules[rule](facts, limits).map(([subject, text]) => ({ rule, subject, text, holdMs }))
  })
