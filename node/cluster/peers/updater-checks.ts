/**
 * The updater's requests to its peer, which may be of any later version: health checks, and moves of guests before and
 * after a reboot.
 */
import { attempt, type Routine, sleep, waitFor } from '../../base/routine.ts'
import type { Fault, Trial } from '../../drivers/upgrades.ts'
import type { Answer, Method } from '../../rpc/operations.ts'
import type { VmView } from '../../rpc/views.ts'
import type { RestartPorts } from './restart.ts'
import { type Answers, faultOfGroup } from './restart-turn.ts'

type Peer = Pick<RestartPorts, 'ask' | 'clock' | 'say'>
/** One poll of the peer. `atMs` is the time at which `status` was answered. */
type Seen = Pick<Answers, 'peers' | 'status' | 'vms'> & { readonly atMs: number }

const LOOK_MS = 1_000
/** The timeout for a live move with disks inside a site. After it, the host reboots with the guest still on it. */
const MOVE_MS = 3_600_000
/** How long to wait for the drain to end. The peer ends the drain of a restart a few seconds after a boot. */
const RELEASE_MS = 120_000

const ask = <M extends Method>(peer: Peer, method: M, params: object = {}): Routine<Answer<M>> =>
  waitFor((done) => peer.ask(method, params, done as never))

function* look(peer: Peer): Routine<Seen> {
  const status = yield* ask(peer, 'status')
  const atMs = peer.clock.nowMs()
  const peers = yield* ask(peer, 'peer.list')
  const vms = yield* ask(peer, 'vm.list')
  return {
    atMs,
    status,
    peers,
    vms: vms.filter(({ host, site }) => host === status.peer && site === status.site),
  }
}

export function* observe(peer: Peer): Routine<Seen | Fault> {
  const seen = yield* attempt(look(peer))
  return seen.ok ? seen.value : { why: 'its peer does not answer' }
}

const isRunning = ({ state }: VmView): boolean => state === 'running'
const isConnected = ({ peers }: Seen): boolean => peers.some(({ path }) => path !== null)

/**
 * Records the running guests and the connectivity that must be back after the upgrade. Guests without `autostart` are
 * left out, because a reboot ends them.
 */
export function* snapshotOf(peer: Peer): Routine<NonNullable<Trial['before']>> {
  const seen = yield* look(peer)
  const guests: string[] = []
  for (const { id } of seen.vms.filter(isRunning))
    if ((yield* ask(peer, 'vm.show', { name: id })).spec.autostart) guests.push(id)
  return { guests, isConnected: isConnected(seen) }
}

/**
 * Returns a fault if the peer has lost contact with the mesh or is not ready. Connections are checked too, because a
 * mesh's only voter leads even without a network.
 */
export function contactFault(seen: Seen, before: Trial['before']): Fault | undefined {
  const [why] = seen.status.groups.filter(({ role }) => role !== 'copy').flatMap(faultOfGroup)
  if (why !== undefined) return { why, isOfContact: true }
  if (before?.isConnected && !isConnected(seen)) return { why: 'it reaches no other peer', isOfContact: true }
  return seen.status.ready ? undefined : { why: 'its peer is not ready' }
}

export function guestFault({ vms }: Seen, before: Trial['before']): Fault | undefined {
  const down = vms.find(
    ({ id, state, wanted }) =>
      before?.guests.includes(id) &&
      wanted === 'running' &&
      !['running', 'paused', 'asleep', 'moving'].includes(state),
  )
  return down && { why: `${down.name} ran before, and is ${down.state}${down.why && `: ${down.why}`}` }
}

/** Moves away each running guest for which another host of the site has room. `remember` runs before each move. */
export function* moveAway(peer: Peer, remember: (vm: string) => Routine): Routine {
  const seen = yield* observe(peer)
  if ('why' in seen) return
  const { site } = seen.status
  if (!seen.peers.some((each) => each.site === site && !each.self)) return
  for (const vm of seen.vms.filter(isRunning)) {
    yield* remember(vm.id)
    yield* move(peer, vm, site)
  }
}

/** Moves the guests back once the restart's drain has ended. They stay away if an operator has drained this host. */
export function* moveHome(peer: Peer, moved: readonly string[] = []): Routine {
  const endMs = peer.clock.nowMs() + RELEASE_MS
  while (moved.length > 0 && peer.clock.nowMs() < endMs) {
    const seen = yield* observe(peer)
    const own = 'peers' in seen ? seen.peers.find(({ self }) => self) : undefined
    const all = own?.draining === false ? yield* attempt(ask(peer, 'vm.list')) : undefined
    if (own !== undefined && all?.ok) {
      for (const vm of all.value)
        if (moved.includes(vm.id) && vm.site === own.site && vm.hostId !== own.id)
          yield* move(peer, vm, `${own.site}/${own.name}`)
      return
    }
    yield* sleep(LOOK_MS)
  }
}

/** Moves a VM live, and waits for the job. A move that fails leaves the guest running where it is. */
function* move(peer: Peer, { id, name }: VmView, to: string): Routine {
  const started = yield* attempt(ask(peer, 'vm.move', { name: id, to, mode: 'live' }))
  if (!started.ok) return peer.say(`${name} cannot move to ${to}`)
  const job = { name: started.value.job }
  for (const endMs = peer.clock.nowMs() + MOVE_MS; peer.clock.nowMs() < endMs; yield* sleep(LOOK_MS)) {
    const shown = yield* attempt(ask(peer, 'job.show', job))
    if (shown.ok && shown.value.endedAt !== null)
      return peer.say(`the move of ${name} to ${to}: ${shown.value.state}`)
  }
  yield* attempt(ask(peer, 'job.cancel', job))
}
