/** `peer drain --undo --move-back`: ends the drain, and moves the VMs that it took away back as one plan. */
import { failureOf, GodwitError } from '../../protocols/errors.ts'
import { many } from '../base/phrases.ts'
import { envelopeOf, PARTIAL } from './failures.ts'
import { moveSeveral } from './move-batch.ts'
import { forecast, WHOLE_FORECAST_MS } from './move-start.ts'
import { Rehearsal } from './rehearsal.ts'
import type { Session } from './session.ts'
import type { VmView } from '../rpc/views.ts'
import { Wait } from './waits/wait.ts'

/** How long this peer's copies of the Raft logs may take to show a move that has just ended, even after an election. */
const LAG_MS = 10_000

/**
 * Ends the drain of a peer, and moves its VMs back.
 * @returns The exit status, which is 7 if some VMs should have returned but did not.
 */
export async function moveBack(session: Session, typed: string, moveMs: number): Promise<number> {
  const dryRun = session.has('dryRun')
  // The drained VMs are fetched first, so that the drain stays unchanged if the site cannot answer.
  let drained = await session.get('peer.drained', { name: typed })
  const answered = await session.ask('peer.drain', { name: typed, undo: true, dryRun })
  const to = `${answered.value.site}/${answered.value.name}`
  if (!dryRun) session.conclude(`${to} is no longer drained`)
  // Ending the drain cancels its moves, but a move may still commit, so the command waits until all have ended.
  const wait = new Wait(session)
  while (drained.isMoving && !session.has('dryRun')) {
    if (!(await wait.again()))
      throw new GodwitError({ code: 'BUSY', vm: to, by: 'a move of its drain; repeat the command after it' })
    drained = await session.get('peer.drained', { name: to })
  }
  const names: string[] = []
  const rehearsal = new Rehearsal()
  let exit = 0
  for (const { hostId, id, name } of drained.vms) {
    try {
      const vm = await shownAway(session, id, answered.value.id)
      if (vm.hostId !== hostId)
        session.note(`${vm.name} stays on ${vm.site}/${vm.host}, where it was moved after the drain`)
      else {
        const params = { name: `${vm.site}/${vm.name}`, to, undrained: true }
        const why = dryRun
          ? await rehearsal.whyRefused(forecast(session, params, WHOLE_FORECAST_MS, rehearsal))
          : undefined
        if (why === undefined) names.push(params.name)
        else session.warn([`${params.name} stays away: ${why}`])
      }
    } catch (error) {
      if (failureOf(error).code === 'NOT_FOUND') continue
      session.warn([`${name} stays away: ${envelopeOf(error, '').message}`])
      exit = PARTIAL
    }
  }
  if (dryRun || names.length === 0) {
    await session.show('peer', { ...answered, value: { ...answered.value, returns: names } })
    session.note(
      names.length === 0
        ? `no VM is to be moved back to ${to}`
        : `${many(names.length, 'VM')} would be moved back to ${to}: ${names.join(' ')}`,
    )
    return rehearsal.exit || exit
  }
  const moves = { names, to, mode: 'auto' as const, isEager: false }
  return (await moveSeveral(session, moves, moveMs)) || exit
}

/**
 * Fetches the VM, and retries while it is still shown on `home`. The site's log says that the VM has left `home`, so
 * such a view is stale.
 * @throws GodwitError
 */
async function shownAway(session: Session, id: string, home: string): Promise<VmView> {
  const wait = new Wait(session, LAG_MS)
  do {
    const { vm } = await session.get('vm.show', { name: id })
    if (vm.hostId !== home) return vm
  } while (await wait.again())
  throw wait.timeout('the search for its host')
}
