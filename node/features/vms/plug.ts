/**
 * Implements hot-plugging for `vm set --now`. Before the change is committed, the VM's host checks whether the running
 * guest can get it. Afterwards the host applies the change to the guest.
 */
import { imagesOf } from '../../../protocols/disk-state.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { attempt, poll, type Routine, sleep, waitFor } from '../../base/routine.ts'
import { atHost } from '../../toolkit/forwarding.ts'
import { tryToCatchUp } from '../../toolkit/logs.ts'
import { diskIn, GAP } from '../../vm/disk-slots.ts'
import { type Plugs, plugsFor } from '../../vm/plugging.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import type { Context, Handlers } from './context.ts'

/**
 * The time to wait for the VM's grant to catch up with the site's log, and for a recovery point in progress. It is
 * shorter than the timeout of a forwarded request.
 */
const BUSY_MS = 60_000
const AGAIN_MS = 250

export const VM_PLUG = {
  'vm.pluggable'(context, { params: { keys, name, spec } }) {
    plugsOf(context, name, spec, keys)
  },

  *'vm.plug'(context, call) {
    const { agreement, ports, vms } = context
    const { id, name } = yield* atHost(context, call)
    const endMs = ports.clock.nowMs() + BUSY_MS
    yield* tryToCatchUp(context, 'site')
    const isGranted = yield* poll(BUSY_MS, () => vms.grantOf(id)?.spec === agreement.site.state.vms[id]?.spec)
    if (!isGranted) refuse({ code: 'BUSY', vm: name, by: 'its next grant' })
    for (;;) {
      const outcome = yield* attempt(plug(context, id, call.params.keys))
      if (outcome.ok || outcome.failure.code !== 'BUSY' || ports.clock.nowMs() >= endMs) return must(outcome)
      yield* sleep(AGAIN_MS)
    }
  },
} satisfies Handlers

function* plug(context: Context, vm: VmId, keys: readonly string[]): Routine<{ keys: string[] }> {
  const { retention, vms } = context
  const spec = vms.grantOf(vm)?.spec ?? refuse({ code: 'NOT_GRANTED', vm, why: 'this host holds no grant' })
  const first = plugsOf(context, vm, spec, keys)
  if (first === undefined || first.keys.length === 0) return { keys: [] }
  const images = first.changes.flatMap(({ image, slot }) =>
    image === undefined ? [] : (diskIn(first.spec, slot)?.source ?? GAP),
  )
  using _use = retention.use(...imagesOf(images))
  if (images.length > 0) yield* waitFor((done) => context.pull({ images }, () => {}, done))
  // The changes to hot-plug are computed again, because the guest may have restarted or begun to move during the
  // download of the images.
  const plugs = plugsOf(context, vm, spec, keys)
  if (plugs !== undefined) {
    if (vms.grantOf(vm)?.spec !== spec)
      refuse({ code: 'BUSY', vm: plugs.spec.name, by: 'another vm set', cause: { code: 'spec-busy' } })
    yield* waitFor((done) => vms.power.plug(vm, plugs, done))
  }
  return { keys: [...first.keys] }
}

/**
 * Returns the changes to hot-plug, or `undefined` for a guest that is off.
 * @throws GodwitError with the reason why the running guest cannot get the change.
 */
function plugsOf(
  { moves, ports, vms }: Context,
  vm: VmId,
  spec: string,
  keys: readonly string[],
): Plugs | undefined {
  if (!vms.hasGuest(vm)) return undefined
  const next = specOf({ spec })
  const { name } = next
  const m = moves.activeMove(vm)
  if (m !== undefined) refuse({ code: 'ILLEGAL_STATE', vm: name, state: 'moving', wanted: 'changed' })
  if (!vms.isAsGranted(vm)) refuse({ code: 'BUSY', vm: name, by: 'a start or stop of its guest' })
  const started = vms.startedSpec(vm)
  const state = ports.drivers.disks.stateOf(vm)
  const plugs =
    started === undefined || state === undefined
      ? { why: 'an older version has started it' }
      : plugsFor(specOf({ spec: started }), next, state, keys)
  const cannot = (why: string): never =>
    refuse({
      code: 'USAGE',
      why: `${name} cannot get this while it runs: ${why}`,
      next: `without --now, then godwit vm restart ${name}`,
    })
  if ('keys' in plugs && plugs.keys.length === 0) return plugs
  if (ports.drivers.of(vm).plug === undefined)
    return cannot('its runtime changes nothing before the next start')
  if ('why' in plugs) return cannot(plugs.why)
  return vms.runs(vm) ? plugs : cannot('it is paused or asleep, and would not notice')
}
