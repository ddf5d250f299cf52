/** Whether a restore, a clone and a move back cost what has changed: the same change in ten times the data. */
import { lower, type Row } from '../bench.ts'
import type { Size } from './disks.ts'
import { restoreAndClone } from './one-host.ts'
import type { Part } from './rig.ts'

const OPERATIONS = ['snapshot restore', 'vm copy', 'move back']

const part: Part = async (rig) => {
  const [quay] = await rig.form(['harbour/quay', 'harbour/heron'])
  await rig.usedVm(quay)
  await rig.type(quay, 'vm snapshot create web a')
  await rig.rewrite(quay)
  await restoreAndClone(rig)
  await rig.type(quay, 'vm delete copy --purge --yes')
  await rig.type(quay, 'vm move web --to heron --mode cold')
  await rig.type(quay, 'vm start web')
  await rig.rewrite(quay)
  await rig.type(quay, 'vm stop web')
  await rig.rest()
  await rig.timeLine('move back', quay, 'vm move web --to quay --mode cold')
}

export async function tenfold(run: (part: Part, size: Size) => Promise<Row[]>): Promise<Row[]> {
  const rows = [...(await run(part, 'single')), ...(await run(part, 'tenfold'))]
  const untilRest = (name: string): number =>
    rows
      .filter((each) => each.case === name && ['command_s', 'after_s'].includes(each.metric))
      .reduce((sum, { value }) => sum + (value ?? Number.NaN), 0)
  const ratioOf = (name: string): number => untilRest(`${name}, tenfold`) / untilRest(`${name}, single`)
  return [
    ...rows,
    ...OPERATIONS.map((name) => lower(name, 'tenfold_over_single', ratioOf(name), 'x', { must: 2 })),
  ]
}
