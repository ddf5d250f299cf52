/** `peer drain --move-vms`: moves the VMs of a peer away, and names those that stay. */
import { refusedPinned } from '../../migration/move/mode.ts'
import { GodwitError } from '../../protocols/errors.ts'
import type { PeerView, VmView } from '../rpc/views.ts'
import type { VmSpec } from '../vm/spec.ts'
import { moveInTurns, type Turn } from './move-batch.ts'
import { startMove } from './move-start.ts'
import type { Session } from './session.ts'

/** For each move, unless --timeout says otherwise: a disk over a slow link may take a day. */
const MOVE_MS = 86_400_000

/** @returns The exit status: 7 if some VMs stay. */
export async function moveVmsAway(session: Session, peer: PeerView): Promise<number> {
  const all = (await session.ask('vm.list', {})).value as VmView[]
  const here = all.filter(({ hostId }) => hostId === peer.id).map(({ id }) => id)
  if (here.length > 0) {
    session.note(
      `${peer.name} is draining, also if a VM cannot move; godwit peer drain ${peer.name} --undo ends that`,
    )
    return moveInTurns(session, here, moveAway)
  }
  session.note(`${peer.name} has no VMs`)
  return 0
}

async function moveAway(session: Session, turn: Turn): Promise<number> {
  const { vm, spec } = (await session.ask('vm.show', { name: session.word('vm') })).value as {
    vm: VmView
    spec: VmSpec
  }
  // A host of an earlier version would move it.
  if (spec.policy === 'pinned') throw new GodwitError(refusedPinned(vm.name))
  const timeoutMs = session.text('timeout') === undefined ? MOVE_MS : session.timeoutMs
  return startMove(
    session,
    { name: vm.id, to: session.text('to') ?? 'auto' },
    { name: vm.name, turn, timeoutMs },
  )
}
