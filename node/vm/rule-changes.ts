/** Turns a change of a VM's protection into changes of its spec: for `vm.protect`, and for a command whose peer lacks that operation. */
import { refuse } from '../../protocols/outcome.ts'
import { isSynchronous, storedRpo } from './protection.ts'
import type { Protection, RuleChange } from './spec-protection.ts'
import type { VmSpec } from './spec.ts'

type Patch = Record<string, unknown>
/** `protect` is the rule in force: the spec's, or else the site's. */
type Shown = { readonly spec: VmSpec; readonly protect?: Protection | undefined }

/** Returns the `changes` for a `vm.set` request. They are valid only while the VM has this spec. */
export function specChangesFor({ protect: rule = {}, spec }: Shown, change: RuleChange): Patch {
  const { addBackup, changes = {}, failover, removeBackup, reset } = change
  const patch = withImpliedKeys(rule, changes)
  const { backups = [] } = rule
  if (removeBackup !== undefined && !backups.some(({ to }) => to === removeBackup)) {
    const why = `${spec.name} has no regular backups to ${removeBackup}`
    refuse({ code: 'USAGE', why, next: `godwit vm show ${spec.name} -o yaml` })
  }
  if ((addBackup ?? removeBackup) !== undefined) {
    const others = backups.filter(({ to }) => to !== removeBackup && to !== addBackup?.to)
    const all = addBackup === undefined ? others : [...others, addBackup]
    patch['backups'] = all.length > 0 ? all : null
  }
  const result: Patch = failover === undefined ? {} : { failover }
  if (Object.keys(patch).length > 0) {
    if (reset !== undefined) refuse({ code: 'USAGE', why: 'reset takes no other change of the rule' })
    // A VM's first protection rule starts from that of its site, which it replaces.
    result['protect'] = { ...(spec.protect === undefined && rule), ...patch }
  }
  if (reset === 'default') result['protect'] = null
  if (reset === 'off')
    result['protect'] = Object.fromEntries(Object.keys(spec.protect ?? {}).map((key) => [key, null]))
  return result
}

/**
 * Extends a patch of `protect` to remove the keys that mean nothing once the replicas or the synchronous copy have
 * ended.
 */
export function withImpliedKeys(before: Protection, patch: Patch): Patch {
  const staysSynchronous =
    patch['rpo'] === undefined ? isSynchronous(before) : storedRpo(patch['rpo']) === '0'
  const { replicas } = patch
  if (replicas === null || (Array.isArray(replicas) && replicas.length === 0))
    return { remoteRpo: null, ...(!staysSynchronous && { rpo: null }), ...patch }
  if (!isSynchronous(before) || staysSynchronous) return patch
  // The replicas keep their age limit, which is named `rpo` once there is no synchronous copy.
  return { remoteRpo: null, ...patch, rpo: patch['rpo'] ?? before.remoteRpo ?? null }
}
