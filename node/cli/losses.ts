/**
 * Finds out what a change of a VM, or of a site's rule, would take away, and asks for confirmation if that is anything.
 * The rule that would be in force comes from a dry run, because only the VM's site knows what the VM inherits.
 */
import type { Answer, Params } from '../rpc/operations.ts'
import { DEFAULT_KEEP, isSynchronous, lifetimeMs } from '../vm/protection/protection.ts'
import type { IsNear } from '../vm/protection/rule-kinds.ts'
import { keepOf, keepsAll, lossesOfFailover, lossesOfRule } from '../vm/protection/protection-losses.ts'
import { specChangesFor } from '../vm/protection/rule-changes.ts'
import type { Protection, RuleChange } from '../vm/spec/spec-protection.ts'
import type { VmSpec } from '../vm/spec/spec.ts'
import { checkExact } from './exact-names.ts'
import { unlessOlder } from './failures.ts'
import { confirmed, needsConsent } from './input/confirmation.ts'
import type { Session } from './session.ts'

type Shown = Answer<'vm.show'>
type Changes = {
  readonly disks?: VmSpec['disks']
  readonly failover?: string | null
  readonly protect?: unknown
}

/** Asks whether to go on with a change that has losses. Returns false if the operator declines. */
export async function confirmedLosses(
  session: Session,
  subject: string,
  losses: readonly string[],
): Promise<boolean> {
  if (losses.length === 0) return true
  const what = losses.join(', and ')
  return confirmed(
    session,
    `this change of ${subject} ${what}, so it`,
    `This change of ${subject} ${what}. Go on?`,
  )
}

/** Confirms a change of a VM's rule. `name` is the VM as it was typed. */
export async function confirmedRule(
  session: Session,
  name: string,
  shown: Shown,
  change: RuleChange,
): Promise<boolean> {
  if (!needsConsent(session)) return true
  const tried = await unlessOlder(session.get('vm.protect', { name, ...change, dryRun: true }))
  const after = tried ?? (await ruleOfOlder(shown, specChangesFor(shown, change)))
  const losses = [
    ...(await lossesOfVmRule(session, shown, after)),
    ...lossesOfFailover(shown.spec.failover, change.failover ?? shown.spec.failover),
  ]
  return confirmedLosses(session, `${shown.vm.site}/${shown.vm.name}`, losses)
}

/** Confirms changes of a VM's spec. `name` is the VM as it was typed, or its id. */
export async function confirmedChanges(
  session: Session,
  name: string,
  shown: Shown,
  changes: Changes,
): Promise<boolean> {
  await checkExact(session, 'vm', name, shown.vm)
  // A volume keeps its data, and a CD-ROM drive has none.
  const removed = shown.spec.disks
    .map((disk, index) => ({ slot: index, ...disk }))
    .filter(({ media, volume }) => media !== 'cdrom' && volume === undefined)
    .filter(({ slot }) => changes.disks?.some((disk) => disk.slot === slot) === false)
  const losses = [
    ...removed.map(({ slot }) => `removes disk ${slot}`),
    ...(await lossesOfChanges(session, shown, changes)),
  ]
  return confirmedLosses(session, `${shown.vm.site}/${shown.vm.name}`, losses)
}

/** Returns the protection that changes of a VM's spec take away. */
export async function lossesOfChanges(session: Session, shown: Shown, changes: Changes): Promise<string[]> {
  const { failover = shown.spec.failover, protect } = changes
  const losses = lossesOfFailover(shown.spec.failover, failover ?? undefined)
  if (protect === undefined) return losses
  const tried = await session.get('vm.set', {
    name: placeOf(shown.vm),
    changes: { protect, failover },
    dryRun: true,
  })
  const after = tried.protect ?? (await ruleOfOlder(shown, { protect }))
  return [...(await lossesOfVmRule(session, shown, after)), ...losses]
}

/** Confirms a change of a site's rule. A new backup rule is also tried with --yes, before its repository is created. */
export async function confirmedSiteRule(
  session: Session,
  before: Answer<'site.protect'>,
  request: Params<'site.protect'>,
): Promise<boolean> {
  const { addBackup, changes, removeBackup } = request
  const isEdited = changes === null || Object.keys(changes).length > 0 || removeBackup !== undefined
  if (addBackup === undefined && !(isEdited && needsConsent(session))) return true
  const { merge } = await import('../vm/spec/changed-spec.ts')
  const asked = session.get('site.protect', { ...request, dryRun: true })
  const after =
    (await (addBackup ? asked : unlessOlder(asked))) ?? ((merge(before, changes) ?? {}) as Protection)
  const losses = needsConsent(session) ? await lossesOfSiteRule(session, before, after) : []
  return confirmedLosses(session, `the rule of site ${before.site}`, losses)
}

export async function lossesOfSiteRule(
  session: Session,
  before: Answer<'site.protect'>,
  after: Protection,
): Promise<string[]> {
  const losses = lossesOfRule(before, after, await nearTo(session, before.site, before))
  const keep = keepOf(after)
  // The first retention of a site also holds for points that exist: those of an earlier rule, or of a VM's own schedule.
  if (keepOf(before) === undefined && keep !== undefined)
    for (const { id, site } of await session.get('vm.list')) {
      if (site !== before.site || losses.length > 0) continue
      const shown = await session.get('vm.show', { name: id })
      if (takesKeepOfSite(shown.spec)) losses.push(...(await lossesOfPoints(session, shown, keep)))
    }
  return losses
}

const takesKeepOfSite = ({ protect }: VmSpec): boolean =>
  protect === undefined || (protect.inherit === true && protect.keep === undefined)

/** Names a VM for a further request. With the site, the peer finds a VM that this site has not reported yet. */
const placeOf = ({ id, site }: Shown['vm']): string => `${site}/${id}`

async function lossesOfVmRule(session: Session, shown: Shown, after: Protection): Promise<string[]> {
  const { protect: before = {} } = shown
  const keep = keepOf(after)
  const isFirstKeep = keepOf(before) === undefined && keep !== undefined
  const losses = lossesOfRule(before, after, await nearTo(session, shown.vm.site, before))
  return [...losses, ...(isFirstKeep ? await lossesOfPoints(session, shown, keep) : [])]
}

/** Returns the test of whether a target of a rule is its preferred standby: the VM's own site, or a host of it. */
async function nearTo(session: Session, site: string, rule: Protection): Promise<IsNear> {
  // An operator who may not list the peers is asked about each target that ends.
  const peers = isSynchronous(rule) ? await session.get('peer.list').catch(() => []) : []
  const hosts = peers.filter((peer) => peer.site === site).flatMap(({ id, name }) => [id, name])
  return (target) => target.split('/')[0] === site || hosts.includes(target)
}

/**
 * Judges a retention for points that a rule has left behind. That rule is unknown, so the retention must keep them now,
 * and be no shorter than the default.
 */
async function lossesOfPoints(session: Session, { vm }: Shown, keep: string): Promise<string[]> {
  const { points } = await session.get('point.list', { name: placeOf(vm) })
  const times = points.flatMap(({ at, cause }) => (cause === 'schedule' ? Date.parse(at) : []))
  const expires = (atMs: number, index: number): boolean =>
    session.io.nowMs() - atMs > lifetimeMs(keep, atMs, times[index - 1])
  const isLost = times.length > 0 && (!keepsAll(keep, DEFAULT_KEEP) || times.some(expires))
  return isLost ? [`keeps the recovery points that ${vm.name} has only for ${keep}`] : []
}

/** Returns the rule after a change at a site of release 0.3.0 or earlier. The site's rule is unknown, and counts as none. */
async function ruleOfOlder({ protect = {}, spec }: Shown, changes: Changes): Promise<Protection> {
  if (changes.protect === undefined) return protect
  const { merge } = await import('../vm/spec/changed-spec.ts')
  return merge(spec.protect ?? {}, changes.protect) ?? {}
}
