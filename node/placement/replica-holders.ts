/**
 * Keeps a VM away from the peer that holds its replicas, as long as another host can take it. A VM that runs on that
 * peer has no replica.
 */
import { siteNamed } from '../state/mesh.ts'
import { derived } from '../state/mesh-index.ts'
import { isSynchronous } from '../vm/protection/protection.ts'
import type { Protection } from '../vm/spec/spec-protection.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import type { Host, Logs } from './request.ts'
import { ruleInForce } from '../vm/protection/rule-kinds.ts'

/** The penalty for the host that holds a VM's replicas: ten times the difference between an empty and a full host. */
export const HOLDER_POINTS = -1_000

const ruleOfSite = derived(({ site }: Logs) => JSON.parse(site.protect ?? '{}') as Protection)

/**
 * Whether the VM's protection rule names the host for its replicas. This is false with `rpo: 0`, where the named host
 * is the standby, and a move there only swaps the roles.
 */
export function holdsReplicas({ id, logs, name }: Host, spec: string | undefined): boolean {
  if (logs === undefined || spec === undefined) return false
  const own = spec.includes('"protect"') ? specOf({ spec }).protect : undefined
  const rule = ruleInForce(own, ruleOfSite(logs))
  if (rule.replicas === undefined || isSynchronous(rule)) return false
  const { mesh } = logs
  const fullName = `${mesh.sites[mesh.peers[id]?.site ?? '']?.name}/${name}`
  return rule.replicas.some((target) => target === fullName || (target === name && !siteNamed(mesh, name)))
}
