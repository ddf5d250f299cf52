/**
 * Predicts which sites of a fleet could not host its VMs. Each site does a dry run of creating a stand-in VM with the
 * same requirements.
 */
import { mapAtOnce } from '../../../storage/files/system/at-once.ts'
import { listed } from '../../base/text.ts'
import type { NewSpec } from '../../vm/spec/spec.ts'
import { envelopeOf } from '../failures.ts'
import type { Session } from '../session.ts'
import { ANSWER_MS, isAway } from './kind.ts'
import { foldersOf } from '../../vm/host-offers.ts'

/**
 * A site and the spec to try there. `hasVms` means that the site already has the fleet's VMs, whose memory and devices
 * the updated VMs will reuse.
 */
export type Prospect = { readonly site: string; readonly spec: NewSpec; readonly hasVms: boolean }

/** The minimum size of the disk that holds a container's writes. */
const CHANGES_MIB_MIN = 16

/** The failures of a dry run that do not show whether the site could host the VM. */
const OTHER_CAUSES = new Set(['NAME_TAKEN', 'NOT_ALLOWED', 'SIGNATURE_NEEDED', 'SITE_LIMITED'])

/** Returns the warnings and refusals of the dry runs, with one line for all sites that give the same reason. */
export async function outlookOf(
  session: Session,
  fleet: string,
  all: readonly Prospect[],
): Promise<string[]> {
  const name = `${fleet.slice(0, 50)}-rehearsal`
  const found = await mapAtOnce(all, async ({ hasVms, site, spec }) => {
    const { cpus, devices, failover, labels, memoryMiB, nics, pool, project, protect } = spec
    const standIn = {
      name,
      ...(hasVms ? { memoryMiB: 16 } : { cpus, memoryMiB, devices }),
      ...storageOf(spec, hasVms),
      nics: nics
        .filter(({ kind }) => kind === 'bridge')
        .map(({ bridge, kind, vlan }) => ({ bridge, kind, vlan })),
      failover,
      labels,
      pool,
      project,
      protect,
    }
    const whys = await session
      .get('vm.create', { spec: standIn, site, start: false, dryRun: true }, ANSWER_MS)
      .then(
        ({ warnings = [] }) => warnings,
        (error: unknown) => {
          const { code, message } = envelopeOf(error, '')
          return isAway(error) || OTHER_CAUSES.has(code) ? [] : [message]
        },
      )
    return whys.map((why) => ({ site, why: why.replaceAll(name, fleet) }))
  })
  return [...Map.groupBy(found.flat(), ({ why }) => why)].map(
    ([why, same]) => `at ${listed(same.map(({ site }) => site))}: ${why}`,
  )
}

/**
 * Returns the storage of the VM that stands in for a fleet's VM in a dry run: a blank disk of the same total size. To
 * test host folders the stand-in must be a container, so it then also needs the image.
 */
function storageOf(spec: NewSpec, hasVms: boolean): object {
  const sizeMiB = spec.disks.reduce((sum, disk) => sum + (hasVms ? 0 : (disk.sizeMiB ?? 0)), 1)
  const mounts = foldersOf(spec).map((folder) => ({ path: `/${folder}`, folder }))
  if (mounts.length === 0) return { disks: [{ sizeMiB }] }
  const disks = [{ image: spec.disks[0]?.image }, { sizeMiB: Math.max(sizeMiB, CHANGES_MIB_MIN) }]
  return { runtime: spec.runtime, container: { mounts }, disks }
}
