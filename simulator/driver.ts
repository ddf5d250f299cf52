/** Twin of a driver with all parts. Its guests and disks outlive the peer, so the host keeps them. */
import type { Driver } from '../node/drivers/driver.ts'
import { STAGES } from '../node/drivers/moment.ts'
import { failed } from '../protocols/outcome.ts'
import { inOrder } from '../protocols/tasks.ts'
import type { Engine } from '../protocols/move/messages.ts'
import type { Abilities } from '../protocols/telemetry/messages.ts'
import type { Transport } from '../protocols/transport.ts'
import type { SimDisks } from './disks.ts'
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
  readonly failing: ReadonlySet<string>
}

export function simDriver(world: World, host: Host, transport: Transport): Driver {
  const { disks, engine, hypervisor } = host
  const access = simGuestAccess(
    world,
    () => host.hypervisor,
    ({ id }, check) => host.failing.has(check) || disks.isBroken(id),
  )
  return {
    guests: hypervisor,
    disks,
    capture: (vm, done, { meet, memory } = {}) => {
      if (memory) return done(failed({ code: 'UNSUPPORTED', what: 'the memory of a simulated guest' }))
      if (meet === undefined) return disks.capture(vm, done)
      inOrder(STAGES, meet, (met) => (met.ok ? disks.capture(vm, done) : done(met)))
    },
    transfer: simGuestTransfer(world, { name: host.terms.name, hypervisor, transport, engine }),
    files({ name, path }, _, done) {
      // Its disks have no file systems.
      world.after(0, () => done(failed({ code: 'NO_FILE', vm: name, path })))
      return { resume() {}, cancel() {} }
    },
    console: access,
    health: access,
    abilities: () => host.abilities,
  }
}
