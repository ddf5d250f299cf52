/** `vm snapshot restore` for several VMs: all are stopped first, so that none works on the restored data of another. */
import { inStartOrder } from '../../vm/start-order.ts'
import { confirmed } from '../input/confirmation.ts'
import { checkExact } from '../exact-names.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { follow } from '../waits/job.ts'
import { start, type Started, stop, untilReady } from './power.ts'

export async function restoreTogether(
  session: Session,
  names: readonly string[],
  point: string,
): Promise<number> {
  if (session.text('as') !== undefined || session.has('detach')) usage('--as and --detach are for one VM')
  const found = []
  for (const name of names) {
    const shown = await session.get('vm.show', { name })
    await checkExact(session, 'vm', name, shown.vm)
    const { id } = await session.get('point.show', { name: shown.vm.id, point })
    found.push({
      ...shown,
      name: shown.vm.name,
      point: id,
      readyWhen: shown.spec.readyWhen,
      stack: shown.spec.stack,
      spec: JSON.stringify(shown.spec),
    })
  }
  const all = inStartOrder(found)
  const list = all.map(({ name }) => name).join(', ')
  if (
    !(await confirmed(
      session,
      `a restore over ${list}`,
      `End the guests of ${list}, and take them back to ${point}?`,
    ))
  )
    return 1
  for (const { vm } of all.toReversed()) await stop(session, vm.id, true)
  for (const each of all) {
    const order = { name: each.vm.id, point: each.point, memory: session.values['memory'] !== false }
    const end = await follow(session, (await session.get('vm.restore', order)).job, {})
    if ('exit' in end) return end.exit
  }
  const started: Started[] = []
  // A failed update has left some containers of its stack off. Its jobs are not run again on the restored data.
  for (const { readyWhen, stack, vm } of all) {
    if (readyWhen === 'done' || (vm.wanted !== 'running' && stack === undefined)) continue
    const own = await start(session, `${vm.site}/${vm.name}`)
    if (readyWhen !== undefined) await untilReady(session, own, false)
    if (stack !== undefined) started.push(own)
  }
  for (const each of started) await untilReady(session, each, true)
  if (session.isText) session.io.out(`${list} are back at ${point}\n`)
  else
    await session.showItem(
      'vm',
      (await Promise.all(all.map(({ vm }) => session.get('vm.show', { name: vm.id })))).map(({ vm }) => vm),
    )
  return 0
}
