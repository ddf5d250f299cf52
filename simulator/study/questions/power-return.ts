/** The question `power-return` of `godwit sim`: all sites boot at once after a power failure. */
import { follow, hasLeader, isWell, sitesHaveLeaders, vmsRun } from '../course.ts'
import type { MeasureKey } from '../measures.ts'
import type { Question } from '../question.ts'
import { Traffic } from '../traffic.ts'

const DARK_MS = 5_000
const BOOT_MS_MAX = 180_000
const MEASURES = [
  'leaderS',
  'sitesS',
  'vmsS',
  'wellS',
  'upPeakKbit',
  'upPeakShare',
] as const satisfies readonly MeasureKey[]

export const POWER_RETURN: Question = {
  name: 'power-return',
  title: 'What happens when all sites boot at once?',
  about:
    'All hosts lose power, and their peers start again in the same moment. Times count from there: add the time that your hosts need ' +
    'to boot their own system.',
  measures: MEASURES,

  run(scene, notes) {
    const { hosts } = scene.cluster
    const traffic = new Traffic(scene)
    notes.moment('All hosts lose power.')
    for (const host of hosts) host.cutPower()
    scene.run(DARK_MS)
    notes.moment('Power returns, and all peers start.')
    for (const host of hosts) host.start()
    const conditions = { leaderS: hasLeader, sitesS: sitesHaveLeaders, vmsS: vmsRun, wellS: isWell }
    follow(scene, notes, conditions, { maxMs: BOOT_MS_MAX })
    traffic.note(notes, MEASURES)
    notes.finding(
      'Each site starts its VMs by itself, from the records on its own disks, and does not wait for other sites.',
    )
  },
}
