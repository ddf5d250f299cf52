/**
 * Turns a change of a VM's protection into changes of its spec: for `vm.protect`, and for a command whose peer lacks that
 * operation.
 *
 * Invariant: a change of one kind of protection (rule-kinds.ts) leaves the other kinds as they are, and leaves them
 * inherited if they are.
 */
import { refuse } from '../../../protocols/outcome.ts'
import { isSynchronous, storedRpo } from './protection.ts'
import {
  hasKind,
  type IsNear,
  type Kind,
  NONE_NEAR,
  partsOf,
  ruleFrom,
  ruleInForce,
  saysWhatItInherits,
} from './rule-kinds.ts'
import type { OwnProtection, Protection, RuleChange } from '../spec/spec-protection.ts'
import type { VmSpec } from '../spec/spec.ts'

type Patch = Record<string, unknown>
/** `protect` is the rule in force. */
type Shown = { readonly spec: Pick<VmSpec, 'name' | 'protect'>; readonly protect?: Protection | undefined }

/** What a peer of the VM's site knows. */
type Surroundings = {
  readonly site: Protection
  readonly isNear: IsNear
  /** Whether all peers of the mesh know `inherit` and `without`. Any other host would not start the VM. */
  readonly mayInherit: boolean
}

/** Returns the `changes` for a `vm.set` request. They are valid only while the VM has this spec. */
export function specChangesFor(shown: Shown, change: RuleChange, around?: Surroundings): Patch {
  const { addBackup, changes = {}, failover, inherit, removeBackup, reset } = change
  const own = shown.spec.protect
  const result: Patch = failover === undefined ? {} : { failover }
  const isEdited = Object.keys(changes).length > 0 || (addBackup ?? removeBackup ?? inherit) !== undefined
  if (reset === undefined && !isEdited) return result
  if (reset !== undefined && isEdited)
    refuse({ code: 'USAGE', why: 'reset takes no other change of the rule' })
  const unknown = { site: {}, isNear: NONE_NEAR, mayInherit: saysWhatItInherits(own) }
  const rule = reset ? resetRule(own, reset, around) : editedRule(shown, change, around ?? unknown)
  // A rule that inherits everything says the same as no rule.
  const isNeedless = rule === undefined || (rule.inherit === true && Object.keys(rule).length === 1)
  const removals = Object.fromEntries(Object.keys(own ?? {}).map((key) => [key, null]))
  return { ...result, protect: isNeedless ? null : { ...removals, ...rule } }
}

function resetRule(
  { backups = [] }: OwnProtection = {},
  reset: 'default' | 'off',
  around: Surroundings | undefined,
): OwnProtection | undefined {
  if (reset === 'off') return around?.mayInherit ? { inherit: false } : {}
  if (backups.length === 0 || around === undefined) return undefined
  const rule = { inherit: true, backups }
  return around.mayInherit ? rule : ruleInForce(rule, around.site, around.isNear)
}

function editedRule(shown: Shown, change: RuleChange, around: Surroundings): OwnProtection {
  const { keepsStandby, removeBackup } = change
  const { isNear, mayInherit, site } = around
  const { protect: inForce = {}, spec } = shown
  const own = spec.protect ?? (mayInherit ? { inherit: true } : inForce)
  const { inherit: inherited, without: left = [], ...stated }: OwnProtection = own
  const before = inherited === true ? inForce : stated
  const changes = keepsStandby ? besideStandby(before, change.changes ?? {}) : (change.changes ?? {})
  const after = patched(before, withImpliedKeys(before, changes, isNear))
  const touched = touchedKinds(changes, before, stated, isNear)
  // A rule that is refused goes on whole, so that the checks of a spec name its mistake.
  const isWhole = inherited !== true || isMalformed(after)
  const rule = isWhole ? after : withKinds(stated, after, touched, 'keep' in changes, isNear)
  const backups = changedBackups(spec.name, stated, before, change)
  const result = patched(rule, backups && { backups: backups.length > 0 ? backups : null })
  const inherit = change.inherit ?? inherited
  if (!mayInherit && inherit === undefined) return result

  const has = (kind: Kind): boolean => isMalformed(result) || hasKind(partsOf(result, isNear), kind)
  // A target in the VM's own site counts as the standby's once there is one, and the site's replicas must not fill the gap.
  const stating = hasKind(partsOf(stated, isNear), 'replicas') ? (['replicas'] as const) : []
  const ended = new Set([...(change.inherit ? [] : left), ...touched, ...stating])
  for (const kind of ['points', 'replicas', 'standby'] as const) if (has(kind)) ended.delete(kind)
  if (removeBackup !== undefined && site.backups?.some(({ to }) => to === removeBackup))
    ended.add(removeBackup)
  ended.delete(change.addBackup?.to ?? '')
  const without = inherit !== false && ended.size > 0 && { without: [...ended] }
  return { ...result, ...(inherit !== undefined && { inherit }), ...without }
}

/** Returns the kinds that a patch sets or ends. A VM's rule inherits them no longer. */
function touchedKinds(patch: Patch, before: Protection, stated: Protection, isNear: IsNear): Kind[] {
  const rpo = storedRpo(patch['rpo'])
  const { replicas } = patch
  const hasStandby = rpo === undefined ? isSynchronous(before) : rpo === '0'
  const near = hasStandby && isTargets(replicas) ? replicas.filter(isNear) : []
  const isStandbyOnly = rpo === '0' && isTargets(replicas) && near.length > 0 && replicas.every(isNear)
  const namesStandby = (partsOf(stated, isNear).standby ?? []).length > 0
  const isTouched = {
    points: 'every' in patch,
    replicas:
      (replicas !== undefined && !isStandbyOnly) ||
      patch['remoteRpo'] !== undefined ||
      (typeof rpo === 'string' && rpo !== '0') ||
      // The host that was the preferred standby goes on to hold replicas.
      (!hasStandby && namesStandby),
    standby:
      rpo === '0' ||
      rpo === null ||
      hasStandby !== isSynchronous(before) ||
      near.length > 0 ||
      // A target that stayed would get replicas again once the VM has left this site.
      (replicas === null && namesStandby),
    backups: 'backups' in patch,
  }
  return (Object.keys(isTouched) as Kind[]).filter((kind) => isTouched[kind])
}

/** Returns the rule `stated` with some kinds as they are in `after`. */
function withKinds(
  stated: Protection,
  after: Protection,
  kinds: readonly Kind[],
  takesKeep: boolean,
  isNear: IsNear,
): Protection {
  const old = partsOf(stated, isNear)
  const next = partsOf(after, isNear)
  const points = takesKeep ? { ...old.points, keep: after.keep } : old.points
  return ruleFrom({ ...old, points, ...Object.fromEntries(kinds.map((kind) => [kind, next[kind]])) })
}

/** Returns the VM's own backups after a change, or undefined if the change names no repository. */
function changedBackups(
  name: string,
  { backups = [] }: Protection,
  inForce: Protection,
  { addBackup, removeBackup }: RuleChange,
): Protection['backups'] {
  if ((addBackup ?? removeBackup) === undefined) return undefined
  if (removeBackup !== undefined && !inForce.backups?.some(({ to }) => to === removeBackup)) {
    const why = `${name} has no regular backups to ${removeBackup}`
    refuse({ code: 'USAGE', why, next: `godwit vm show ${name} -o yaml` })
  }
  const others = backups.filter(({ to }) => to !== removeBackup && to !== addBackup?.to)
  return addBackup === undefined ? others : [...others, addBackup]
}

/**
 * Completes a merge patch of a rule, so that the replicas and the standby, which share keys, change separately. The
 * replicas keep their age limit, which is `remoteRpo` beside a standby and `rpo` otherwise. `rpo: null` ends only the
 * standby.
 */
export function withImpliedKeys(before: Protection, patch: Patch, isNear = NONE_NEAR): Patch {
  const { rpo: typedRpo, ...others } = patch
  const rpo = storedRpo(typedRpo)
  if ([rpo, patch['replicas'], patch['remoteRpo']].every((value) => value === undefined)) return patch
  const had = partsOf(before, isNear)
  const hasStandby = rpo === undefined ? isSynchronous(before) : rpo === '0'
  const typed = patch['replicas'] === null ? [] : (patch['replicas'] ?? before.replicas ?? [])
  if (!isTargets(typed)) return patch
  const limit = (typed.length > 0 ? had.replicas.rpo : undefined) ?? null
  if (!hasStandby) return { remoteRpo: null, ...others, rpo: rpo ?? limit }
  const completed = { remoteRpo: limit, ...others, rpo: '0' }
  if (typed.length === 0) return completed
  if (!typed.some(isNear)) return { ...completed, replicas: [...(had.standby ?? []), ...typed] }
  // `--rpo 0 --replica HOST` names only the standby.
  const far = rpo === '0' && typed.every(isNear) ? had.replicas.targets.filter((each) => !isNear(each)) : []
  return { ...completed, replicas: [...typed, ...far] }
}

/** Turns a duration in a patch's `rpo` into the key that leaves the rule's standby alone, if the rule has one. */
export function besideStandby(before: Protection, patch: Patch): Patch {
  const { rpo, ...others } = patch
  const isLimit = typeof rpo === 'string' && storedRpo(rpo) !== '0'
  return isLimit && isSynchronous(before) ? { remoteRpo: rpo, ...others } : patch
}

/** Applies a merge patch to a rule. The values are checked later, as a part of the changed spec. */
const patched = (rule: Protection, patch: Patch = {}): Protection =>
  Object.fromEntries(Object.entries({ ...rule, ...patch }).filter(([, value]) => value !== null))

const isTargets = (value: unknown): value is string[] =>
  Array.isArray(value) && value.every((each) => typeof each === 'string')

/** Whether dividing a rule into its kinds would fail, or would drop one of its keys. */
function isMalformed(rule: Protection): boolean {
  if (!isTargets(rule.replicas ?? []) || !Array.isArray(rule.backups ?? [])) return true
  const kept = ruleFrom(partsOf(rule, NONE_NEAR))
  const isEmpty = (value: unknown): boolean => value === '' || (Array.isArray(value) && value.length === 0)
  return Object.entries(rule).some(([key, value]) => !(key in kept) && !isEmpty(value))
}
