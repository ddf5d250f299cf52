import type { Machine, MachineConfig } from '../../node/drivers/guests.ts'
import { SimChunkStore, SimManifestStore } from '../../simulator/chunk-store.ts'
import { SimDisks } from '../../simulator/disks.ts'
import { simGuestTransfer } from '../../simulator/guest-transfer.ts'
import { simGuestImage } from '../../simulator/guest.ts'
import { SimHypervisor } from '../../simulator/hypervisor.ts'
import { SimNetwork } from '../../simulator/network/network.ts'
import { World } from '../../simulator/world.ts'
import { contract, type TransferHost } from '../contracts/guest-transfer.ts'
import { outcomeOf, worldUntil } from '../contracts/until.ts'
import { machineConfig, vmNumber } from '../node/drivers/qemu/machines.ts'
import { valueOf } from '../node/drivers/qemu/outcome.ts'

const { frames, manifest } = simGuestImage({ seed: 1, bytes: 64 * 1024, chunkBytes: 4096, dataChunks: 4 })
const vm = vmNumber(1)

async function openHost(world: World, network: SimNetwork, id: string): Promise<TransferHost> {
  const stores = {
    chunks: new SimChunkStore(world, id, frames),
    manifests: new SimManifestStore(world, id, new Map([[manifest.image, manifest]])),
  }
  const live = (disks: SimDisks, hypervisor: SimHypervisor, machine: MachineConfig): TransferHost => {
    const { transport } = network.join(id, id)
    transport.allow(new Map(['a', 'b'].map((peer) => [peer, []])))
    const engine = { driver: 'kvm', version: '10.0' } as const
    const restart = async (): Promise<TransferHost> => {
      network.crash(id, 'killed')
      hypervisor.crash()
      disks.crash()
      const reopened = disks.reopen(stores)
      const host = live(reopened, hypervisor.reopen(reopened), machine)
      world.run(world.nowMs + 1_000)
      return host
    }
    const transfer = simGuestTransfer(world, { name: id, engine, hypervisor, transport })
    return {
      id,
      hypervisor,
      machine,
      transfer,
      restart,
      serialLog: (done) => hypervisor.serialLog(machine.vm, 1_000, done),
    }
  }
  const disks = new SimDisks(world, stores)
  const prepared = await outcomeOf<unknown[]>(worldUntil(world), (done) =>
    disks.prepare(vm, [manifest], done),
  )
  return live(disks, new SimHypervisor(world, id, disks), {
    ...machineConfig({ vm }),
    disks: valueOf(prepared),
  })
}

contract('the transfer in the simulator', async () => {
  const world = new World(1)
  const until = worldUntil(world)
  const network = new SimNetwork(world, { loss: 0 })
  const source = await openHost(world, network, 'a')
  const destination = await openHost(world, network, 'b')
  valueOf(await outcomeOf<Machine>(until, (done) => source.hypervisor.start(source.machine, done)))
  const cutLink = (): void => {
    const hypervisor = destination.hypervisor as SimHypervisor
    const load = hypervisor.load.bind(hypervisor)
    // The twin closes its channel when the memory is not accepted.
    hypervisor.load = () => {
      hypervisor.load = load
      return false
    }
  }
  const holdLastFrame = (): (() => void) => {
    const hypervisor = source.hypervisor as SimHypervisor
    const hold = hypervisor.hold.bind(hypervisor)
    hypervisor.hold = (id) => {
      network.cut('a', 'b')
      return hold(id)
    }
    return () => network.heal()
  }
  return {
    until,
    source,
    destination,
    images: [manifest.image],
    cutLink,
    cutLinkLate: cutLink,
    meanwhile: (start) => void world.after(1, () => start(() => {})),
    holdLastFrame,
  }
})
