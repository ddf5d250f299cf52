/** `vm set --now`: the VM's host says beforehand whether its guest can get a change while it runs, and gives it to the guest afterwards. */
import { imagesOf } from '../../../protocols/disk-state.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { until } from '../../base/tasks.ts'
import { answering } from '../../rpc/call.ts'
import { diskIn, GAP } from '../../vm/disk-slots.ts'
import { type Plugs, plugsFor } from '../../vm/plugging.ts'
import { specOf } from '../../vm/stored-spec.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { atHost, refuse } from '../../toolkit/old/forwarding.ts'
import { caughtUp } from '../../toolkit/old/logs.ts'

/** For the grant to follow the log, and for a recovery point in progress. Less than a forwarded request waits. */
const BUSY_MS = 60_000
const AGAIN_MS = 250

export const VM_PLUG = {
  'vm.pluggable'(context, { done, params: { keys, name, spec } }) {
    plugsOf(context, name, spec, keys)
    done(ok(undefined))
  },

  'vm.plug': (context, call) =>
    atHost(context, call, ({ id, name }) => {
      const { agreement, ports, vms } = context
      const endMs = ports.clock.nowMs() + BUSY_MS
      const attempt = (): void => answering(answered, () => plug(context, id, call.params.keys, answered))
      const answered: typeof call.done = (outcome) => {
        const isBusy = !outcome.ok && outcome.failure.code === 'BUSY' && ports.clock.nowMs() < endMs
        if (isBusy) ports.clock.after(AGAIN_MS, attempt)
        else call.done(outcome)
      }
      const isGranted = (): boolean => vms.grantOf(id)?.spec === agreement.site.state.vms[id]?.spec
      caughtUp(context, 'site', () =>
        until(
          ports.clock,
          BUSY_MS,
          () => isGranted() || undefined,
          (is) => (is ? attempt() : call.done(failed({ code: 'BUSY', vm: name, by: 'its next grant' }))),
        ),
      )
    }),
} satisfies HandlersCb

function plug(context: Context, vm: VmId, keys: readonly string[], done: Done<{ keys: string[] }>): void {
  const { retention, vms } = context
  const spec = vms.grantOf(vm)?.spec ?? refuse({ code: 'NOT_GRANTED', vm, why: 'this host holds no grant' })
  const first = plugsOf(context, vm, spec, keys)
  if (first === undefined || first.keys.length === 0) return done(ok({ keys: [] }))
  const images = first.changes.flatMap(({ image, slot }) =>
    image === undefined ? [] : (diskIn(first.spec, slot)?.source ?? GAP),
  )
  const uses = imagesOf(images).map((image) => retention.use(image))
  const end: Done<unknown> = (outcome) => {
    for (const use of uses) use.release()
    done(outcome.ok ? ok({ keys: [...first.keys] }) : outcome)
  }
  const pulled: Done<unknown> = (outcome) =>
    answering(end, () => {
      // A download takes time, in which the guest may have started again or begun to move.
      const plugs = outcome.ok ? plugsOf(context, vm, spec, keys) : undefined
      if (plugs === undefined) return end(outcome)
      if (vms.grantOf(vm)?.spec !== spec) refuse({ code: 'BUSY', vm: plugs.spec.name, by: 'another vm set' })
      vms.power.plug(vm, plugs, end)
    })
  if (images.length === 0) pulled(ok(undefined))
  else context.pull({ images }, () => {}, pulled)
}

/** Undefined for a guest that is off. @throws GodwitError with the reason why it cannot get the change now. */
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
  const [started, state] = [vms.startedSpec(vm), ports.drivers.disks.stateOf(vm)]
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
