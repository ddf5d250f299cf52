/**
 * Cuts the power of some hosts for a while. Measures what the rest of the mesh does meanwhile, and how long the mesh
 * takes to be healthy again.
 */
import { counted, several } from '../plan/faults.ts'
import { follow, hasLeader, isWell, showsAllGone, sitesHaveLeaders, vmsRun } from './course.ts'
import type { MeasureKey } from './measures.ts'
import type { Notes } from './notes.ts'
import { Rescue } from './rescue.ts'
import type { Scene } from './scene.ts'
import { explainMajority, majorityOf } from './sides.ts'
import { Traffic } from './traffic.ts'
import { victimOf } from './victims.ts'
import { vmsDown } from './watch.ts'

const CALM_MS = 2_000
const DARK_MS = { minMs: 10_000, maxMs: 45_000 }
const RETURN_MS_MAX = 120_000
const NAMES_MAX = 6

export const OUTAGE_MEASURES = [
  'protectedDownS',
  'protectedLostS',
  'leaderS',
  'sitesS',
  'noticedS',
  'vmsDown',
  'vmsBackS',
  'healedS',
  'upPeakKbit',
] as const satisfies readonly MeasureKey[]

export function outage(scene: Scene, notes: Notes, of: 'host' | 'site', target: string | undefined): void {
  const traffic = new Traffic(scene)
  scene.rest(CALM_MS)
  const hosts = victimOf(scene, of, target)
  const what = of === 'host' ? hosts[0]?.terms.name : hosts[0]?.terms.site
  if (what === undefined) return
  const rescue = new Rescue(scene, notes, hosts)
  const majority = majorityOf(scene)
  notes.moment(`${what} loses power.`)
  for (const host of hosts) host.cutPower()
  explainMajority(scene, notes, majority)
  rescue.begin()
  follow(scene, notes, { leaderS: hasLeader, sitesS: sitesHaveLeaders, noticedS: showsAllGone }, DARK_MS)
  rescue.finish()
  const down = vmsDown(scene)
  notes.figure('vmsDown', down.length)
  notes.finding(
    down.length === 0
      ? `No VM waits for ${what} to have power again.`
      : `${counted(down.length, 'VM')} ${down.length === 1 ? 'is' : 'are'} down until ${what} has power again: ` +
          `${several(
            down.map(({ plan }) => `${plan.site}/${plan.name}`),
            NAMES_MAX,
          )}. Only a VM with a copy or a replica can start elsewhere: see \`protect\`.`,
  )
  notes.moment(`${what} has power again.`)
  for (const host of [...hosts, ...scene.switchedOff.splice(0)]) host.start()
  follow(scene, notes, { vmsBackS: vmsRun, healedS: isWell }, { maxMs: RETURN_MS_MAX })
  traffic.note(notes, OUTAGE_MEASURES)
}
