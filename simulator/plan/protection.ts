/** How the plan of a simulation protects its VMs: their protection rules, and the witnesses of sites. */
import { REPLICA_TARGETS_MAX } from '../../protocols/limits.ts'
import { RPO_MS_MIN } from '../../node/vm/protection/protection.ts'
import { type Path, several, type Telling } from './faults.ts'
import type { MeshFile } from './mesh-file.ts'
import type { PlannedSite, PlannedVm } from './mesh-plan.ts'
import type { Places, Site } from './sites.ts'

type Protected = Pick<PlannedVm, 'failover' | 'protect'>

const LAN = /^(lan|local|yes|true)$/i
const NONE = /^(|none|no|false)$/i

/**
 * Validates the protection of one `vms` entry.
 * @returns A function that gives the protection of the entry's VM at a site.
 */
export function planProtection(
  { failover, protect }: MeshFile['vms'][number],
  path: Path,
  places: Places,
  telling: Telling,
): (site: number) => Protected {
  const { remoteRpo, replicas = [], rpo } = protect ?? {}
  const isSynchronous = rpo === 0
  const refuse = (key: string, why: string): void => telling.fault([...path, 'protect', key], why)
  if (failover === 'automatic' && !isSynchronous)
    telling.fault([...path, 'failover'], 'automatic needs a synchronous copy: add `protect: { rpo: 0 }`')
  if (protect === undefined) return () => ({})
  const holders = places.findAll(replicas, [...path, 'protect', 'replicas'], telling)
  const rpoMs = isSynchronous ? remoteRpo : rpo
  if (!isSynchronous && holders.length === 0)
    telling.fault([...path, 'protect'], 'needs `rpo: 0`, or `replicas`')
  if (!isSynchronous && remoteRpo !== undefined) refuse('remoteRpo', 'goes with `rpo: 0`; write `rpo`')
  if (holders.length > REPLICA_TARGETS_MAX)
    refuse('replicas', `${holders.length} sites, over ${REPLICA_TARGETS_MAX}`)
  if (rpoMs !== undefined && rpoMs < RPO_MS_MIN)
    refuse(
      isSynchronous ? 'remoteRpo' : 'rpo',
      `must be ${isSynchronous ? '' : '0, or '}${RPO_MS_MIN / 1_000} s or more`,
    )
  return (site) => {
    // A site's only host cannot hold the replica of its own VM.
    const others = holders.filter((holder) => holder !== site || (places.sites[site]?.peers ?? 0) > 1)
    if (!isSynchronous && others.length === 0) return {}
    const names = others.flatMap((holder) => places.sites[holder]?.name ?? [])
    return {
      protect: { isSynchronous, replicas: names, ...(rpoMs !== undefined && { rpoMs }) },
      ...(failover === 'automatic' && { failover }),
    }
  }
}

/**
 * Resolves a site's `witness` setting. A site that is named as its own witness, as happens through `defaults`, gets no
 * witness.
 */
export function planWitness(
  { name, witness = '' }: Site,
  places: Places,
  telling: Telling,
): Pick<PlannedSite, 'witness'> {
  const found = places.find(witness)
  const other = found?.rank === 2 ? places.sites[found.sites[0] ?? 0]?.name : undefined
  if (other !== undefined) return other === name ? {} : { witness: { site: other } }
  if (NONE.test(witness.trim())) return {}
  if (LAN.test(witness.trim())) return { witness: { site: name } }
  telling.fault(['sites'], `the witness of ${name} must be lan or a site: ${places.unknown(witness, 'site')}`)
  return {}
}

/** Adds notes about protection that the file asks for, but for which a site lacks hosts or a witness. */
export function noteGaps(sites: readonly PlannedSite[], vms: readonly PlannedVm[], telling: Telling): void {
  const having = (is: (vm: PlannedVm) => boolean): PlannedSite[] =>
    sites.filter(({ name }) => vms.some((vm) => vm.site === name && is(vm)))
  const names = (some: readonly PlannedSite[]): string => several(some.map(({ name }) => name))
  const alone = having((vm) => vm.protect?.isSynchronous === true).filter(({ peers }) => peers === 1)
  const pairs = having((vm) => vm.failover === 'automatic').filter(
    ({ peers, witness }) => peers === 2 && !witness,
  )
  if (alone.length > 0) telling.note(`no synchronous copies at ${names(alone)}: they need a second host`)
  if (pairs.length > 0) telling.note(`no automatic failover at ${names(pairs)}: two hosts need a \`witness\``)
}
