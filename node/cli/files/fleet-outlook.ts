/** What the sites of a fleet could not give its VMs. Each rehearses the creation of a stand-in that asks for the same of its hosts. */
import { listed } from '../../base/text.ts'
import type { NewSpec } from '../../vm/spec.ts'
import { envelopeOf } from '../failures.ts'
import type { Session } from '../session.ts'
import { ANSWER_MS, isAway, mapAtOnce } from './kind.ts'

/** `hasVms`: its present VMs take the memory and the devices that the next ones get. */
export type Prospect = { readonly site: string; readonly spec: NewSpec; readonly hasVms: boolean }

/** Refusals that say nothing about the spec. */
const OTHER_CAUSES = new Set(['NAME_TAKEN', 'NOT_ALLOWED', 'SIGNATURE_NEEDED', 'SITE_LIMITED'])

/** One line for all sites with the same reason. */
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
      disks: [{ sizeMiB: 1 }],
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
