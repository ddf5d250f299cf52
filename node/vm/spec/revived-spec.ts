/** Builds the spec of a VM that comes back from a backup under a new id, when the VM itself is gone. */
import type { VmId } from '../../../protocols/ids.ts'
import { metaDataOf } from '../user-data/meta-data.ts'
import { isSynchronous } from '../protection/protection.ts'
import type { OwnProtection } from './spec-protection.ts'
import type { VmSpec } from './spec.ts'
import { keptUuid } from '../uuid.ts'
import { clausesIn } from '../clauses.ts'

type Mesh = {
  /** Returns the MAC address that a NIC had under the old VM id if its spec named none. */
  macOf(index: number): string
  /** Whether the guest had a seed of cloud-init. */
  readonly hadSeed: boolean
  readonly hasVm: (name: string) => boolean
  readonly hasHolder: (name: string) => boolean
  hasPeer(name: string): boolean
  hasSite(name: string): boolean
}

/**
 * Returns the spec for a VM from a backup. Values that derive from the old id are written into the spec, so the guest
 * keeps its MAC addresses and cloud-init sees no new instance. `dropped` lists the settings that are lost because this
 * mesh lacks what they name.
 */
export function revivedSpec(
  vm: VmId,
  { devices = [], ...before }: VmSpec,
  mesh: Mesh,
): { spec: VmSpec; dropped: string[] } {
  const { cloudInit, nics, placement, protect } = before
  const dropped = devices.map((name) => `its device ${name}`)
  const present = <T>(all: readonly T[], has: (each: T) => boolean, say: (each: T) => string): T[] => {
    dropped.push(...all.filter((each) => !has(each)).map(say))
    return all.filter(has)
  }
  const dependsOn = present(before.dependsOn, mesh.hasVm, (name) => `its dependency on ${name}`)
  const rule = protect && revivedRule(protect, mesh)
  dropped.push(...(rule?.dropped ?? []))
  const namesPlace = (text: string): boolean =>
    clausesIn([text]).every(({ kind, name, test, values }) => {
      if (kind === 'rtt') return mesh.hasSite(name)
      return (
        test !== 'in' ||
        (kind !== 'site' && kind !== 'host') ||
        values.some((each) => (kind === 'site' ? mesh.hasSite(each) : mesh.hasPeer(each)))
      )
    })
  const require = present(placement?.require ?? [], namesPlace, (text) => `its rule "${text}"`)
  const spec = {
    ...before,
    ...keptUuid(vm, before),
    ...(placement?.require && { placement: { ...placement, require } }),
    nics: nics.map((nic, index) => ({ ...nic, mac: nic.mac ?? mesh.macOf(index) })),
    dependsOn,
    ...(mesh.hadSeed && { cloudInit: { userData: '', ...cloudInit, metaData: metaDataOf(vm, before) } }),
    ...(rule && { protect: rule.protect }),
  }
  return { spec, dropped }
}

/** Returns a rule of protection without the writers and holders that this mesh lacks, and names those in `dropped`. */
export function revivedRule(
  before: OwnProtection,
  mesh: Pick<Mesh, 'hasHolder' | 'hasPeer'>,
): { protect: OwnProtection; dropped: string[] } {
  const { backups: rules = [], replicas: holders = [], remoteRpo, rpo, ...rule } = before
  const backups = rules.filter(({ via }) => mesh.hasPeer(via))
  const replicas = holders.filter(mesh.hasHolder)
  const dropped = [
    ...rules
      .filter((each) => !backups.includes(each))
      .map(({ to, via }) => `its backups to ${to} via ${via}`),
    ...holders.filter((each) => !replicas.includes(each)).map((name) => `its replicas at ${name}`),
  ]
  // The rpo is dropped with the last replica, because `vm set` refuses a spec with an rpo and no replica.
  const protect = {
    ...rule,
    ...(backups.length > 0 && { backups }),
    ...(replicas.length > 0 && { replicas, ...(remoteRpo !== undefined && { remoteRpo }) }),
    ...(rpo !== undefined && (replicas.length > 0 || isSynchronous({ rpo })) && { rpo }),
  }
  return { protect, dropped }
}
