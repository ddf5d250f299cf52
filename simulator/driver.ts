/** A fake driver with all optional parts. Its guests and disks outlive the peer, so the simulated host keeps them. */
import type { Driver } from '../node/drivers/driver.ts'
import { STAGES } from '../node/drivers/moment.ts'
import { failed, ok } from '../protocols/outcome.ts'
import { inOrder } from '../protocols/tasks.ts'
import type { Engine } from '../protocols/move/messages.ts'
import type { Abilities } from '../protocols/telemetry/messages.ts'
import type { Transport } from '../protocols/transport.ts'
import type { SimDisks } from './disks.ts'
import type { Life } from '../node/vm/boot-trial.ts'
import { simGuestAccess } from './guest-access.ts'
import { simGuestTransfer } from './guest-transfer.ts'
import type { SimHypervisor } from './hypervisor.ts'
import type { World } from './world.ts'

type Host = {
  readonly terms: { readonly name: string }
  readonly hypervisor: SimHypervisor
  readonly disks: SimDisks
  readonly engine: Engine
  readonly abilities: Abilities | undefined
  readonly closedBridges: readonly string[]
  readonly failing: ReadonlySet<string>
  readonly lifeOf: (vm: string) => Partial<Life>
}

export function simDriver(world: World, host: Host, transport: Transport): Driver {
  const { disks, engine, hypervisor } = host
  const access = simGuestAccess(
    world,
    () => host.hypervisor,
    ({ id }, check) => host.failing.has(check) || disks.isBroken(id),
    ({ id }) => host.lifeOf(id),
  )
  return {
    guests: hypervisor,
    disks,
    checkStart(spec, done) {
      const closed = spec.nics.find(({ bridge = '' }) => host.closedBridges.includes(bridge))?.bridge
      const why = `QEMU may not join bridge ${closed}`
      done(closed === undefined ? ok(undefined) : failed({ code: 'HYPERVISOR', vm: spec.name, why }))
    },
    follow: ({ poolOf }) => void (disks.wishOf = poolOf),
    capture: (vm, done, moment = {}) => {
      const { meet, memory } = moment
      if (memory) return done(failed({ code: 'UNSUPPORTED', what: 'the memory of a simulated guest' }))
      if (meet === undefined) return disks.capture(vm, done, moment)
      inOrder(STAGES, meet, (met) => (met.ok ? disks.capture(vm, done) : done(met)))
    },
    plug: (vm, plugs, done) => hypervisor.plug(vm, plugs, done),
    transfer: simGuestTransfer(world, { name: host.terms.name, hypervisor, transport, engine }),
    files({ name, path }, _, done) {
      // Simulated disks have no file systems, so no file is ever found.
      world.after(0, () => done(failed({ code: 'NO_FILE', vm: name, path })))
      return { resume() {}, cancel() {} }
    },
    console: access,
    health: access,
    abilities: () => host.abilities,
  }
}

/**
 * Returns a fake of the container driver, which has the same disks but no live moves or synchronous copies. The fake
 * QEMU driver runs and lists its guests.
 */
export function simContainers({ guests, pairing: _pairing, transfer: _transfer, ...shared }: Driver): Driver {
  return {
    ...shared,
    guests: {
      accelerator: guests.accelerator,
      inspect: (done) => done(ok([])),
      usage: (done) => done(ok([])),
      onEvent() {},
      kill: (_, done) => done(ok(undefined)),
      forget: (_, done) => done(ok(undefined)),
      start: (...args) => guests.start(...args),
      powerOff: (...args) => guests.powerOff(...args),
      pause: (...args) => guests.pause(...args),
      resume: (...args) => guests.resume(...args),
      wake: (...args) => guests.wake(...args),
      reset: (...args) => guests.reset(...args),
    },
  }
}
