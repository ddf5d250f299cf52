/**
 * Divides a protection rule into its kinds, and combines a VM's rule with its site's. The functions are pure.
 *
 *   kind        keys                                              a rule with `inherit: true` takes the site's if it has
 *   points      `every` and `keep`                                no `every`
 *   replicas    `replicas`, with `rpo` or `remoteRpo`             no target besides its preferred standby
 *   standby     `rpo: 0`, and the targets in the VM's own site    no `rpo: 0`
 *   backups     an entry of `backups` for each repository         no entry for that repository
 *
 * Invariant: a rule inherits only if it has `inherit: true`, and never a kind or a repository that `without` lists.
 * Files that a timer applies have rules without that key. If those inherited, disks would go to a site that nobody has
 * chosen for them.
 */
import { isSynchronous, KINDS } from './protection.ts'
import type { BackupRule, OwnProtection, Protection } from '../spec/spec-protection.ts'

export type Kind = (typeof KINDS)[number]

/** Tells whether a replica target names hosts of the VM's own site. */
export type IsNear = (target: string) => boolean
/** Stands in for `IsNear` where a caller does not know the mesh, or does not read the targets. */
export const NONE_NEAR: IsNear = () => false

/** The kinds of a rule, in which no value depends on another kind. */
type Parts = {
  readonly points: Pick<Protection, 'every' | 'keep'>
  readonly replicas: { readonly targets: readonly string[]; readonly rpo?: string | undefined }
  /** The targets that name the preferred standby, or undefined if the rule has no standby. */
  readonly standby: readonly string[] | undefined
  readonly backups: readonly BackupRule[]
}

export function partsOf(rule: Protection, isNear: IsNear): Parts {
  const { backups = [], every, keep, remoteRpo, replicas = [], rpo } = rule
  const standby = isSynchronous(rule) ? replicas.filter(isNear) : undefined
  const targets = replicas.filter((target) => !standby?.includes(target))
  return { points: { every, keep }, replicas: { targets, rpo: standby ? remoteRpo : rpo }, standby, backups }
}

export function ruleFrom({ backups, points: { every, keep }, replicas, standby }: Parts): Protection {
  const targets = [...new Set([...(standby ?? []), ...replicas.targets])]
  const rpo = targets.length > 0 ? replicas.rpo : undefined
  return {
    ...(every !== undefined && { every }),
    ...(keep !== undefined && { keep }),
    ...(targets.length > 0 && { replicas: targets }),
    ...(standby && { rpo: '0' }),
    ...(rpo !== undefined && { [standby ? 'remoteRpo' : 'rpo']: rpo }),
    ...(backups.length > 0 && { backups: [...backups] }),
  }
}

export const hasKind = ({ backups, points, replicas, standby }: Parts, kind: Kind): boolean =>
  ({
    points: points.every !== undefined,
    replicas: replicas.targets.length > 0,
    standby: standby !== undefined,
    backups: backups.length > 0,
  })[kind]

/** Returns the rule in force for a VM whose spec has the rule `own`, at a site with the rule `site`. */
export function ruleInForce(
  own: OwnProtection | undefined,
  site: Protection,
  isNear = NONE_NEAR,
): Protection {
  if (own === undefined) return site
  if (!saysWhatItInherits(own)) return own
  const { inherit, without = [], ...rule } = own
  if (inherit !== true) return rule
  const mine = partsOf(rule, isNear)
  const theirs = partsOf(site, isNear)
  const inherits = (kind: Kind): boolean => !hasKind(mine, kind) && !without.includes(kind)
  return ruleFrom({
    points: inherits('points') ? { ...theirs.points, keep: own.keep ?? site.keep } : mine.points,
    replicas: inherits('replicas') ? theirs.replicas : mine.replicas,
    standby: inherits('standby') ? theirs.standby : mine.standby,
    backups: [...backupsLeftOut(own, site), ...mine.backups],
  })
}

/** Returns the kinds of the site's rule that a VM misses although its own rule does not say that it should. */
export function missedKinds(own: OwnProtection | undefined, site: Protection, isNear: IsNear): Kind[] {
  if (own === undefined || own.inherit !== undefined) return []
  const lacks = (kind: Kind): boolean =>
    kind === 'backups'
      ? backupsLeftOut(own, site).length > 0
      : hasKind(partsOf(site, isNear), kind) && !hasKind(partsOf(own, isNear), kind)
  return KINDS.filter((kind) => lacks(kind) && !own.without?.includes(kind))
}

/** Whether a rule has keys that need the feature level SAFE_DEFAULTS. */
export const saysWhatItInherits = ({ inherit, without }: OwnProtection = {}): boolean =>
  (inherit ?? without) !== undefined

/** Returns the VM's own rule if it decides where the replicas go, or undefined if the site's rule does. */
export const ruleForReplicas = (own: OwnProtection | undefined): OwnProtection | undefined =>
  own?.inherit === true && !own.replicas?.length && !own.without?.includes('replicas') ? undefined : own

/** Returns the site's backups to the repositories of which the VM's rule says nothing. */
function backupsLeftOut({ backups = [], without = [] }: OwnProtection, site: Protection): BackupRule[] {
  const named = [...backups.map(({ to }) => to), ...without]
  return without.includes('backups') ? [] : (site.backups ?? []).filter(({ to }) => !named.includes(to))
}
