import { SimChunkStore, SimManifestStore } from '../../simulator/chunk-store.ts'
import { SimDisks } from '../../simulator/disks.ts'
import { simGuestImage } from '../../simulator/guest.ts'
import { SimHypervisor } from '../../simulator/hypervisor.ts'
import { SimPairing } from '../../simulator/pairing.ts'
import { Life } from '../../simulator/peer-process.ts'
import { World } from '../../simulator/world.ts'
import { contract, type Opened } from '../contracts/disks.ts'
import { worldUntil } from '../contracts/until.ts'

const sizes = { bytes: 32 * 1024, chunkBytes: 4096, dataChunks: 3 }
const whole = simGuestImage({ seed: 1, ...sizes })
const partial = simGuestImage({ seed: 2, ...sizes })

type Stores = { chunks: SimChunkStore; manifests: SimManifestStore }

/** `disks` are those of the peer's current life. */
type Host = { readonly terms: { id: string }; readonly hypervisor: SimHypervisor; disks: SimDisks }

const chunkOf = (byte: number): Buffer => Buffer.alloc(sizes.chunkBytes, byte)

const lives = (world: World, stores: Stores, host: Host, pairing: SimPairing): Opened => ({
  disks: host.disks,
  copies: pairing.of(new Life(world)).copies,
  ...stores,
  until: worldUntil(world),
  image: whole.manifest.image,
  partial: partial.manifest.image,
  write: async (vm, _handle, byte) => host.disks.writeChunk(vm, 1, chunkOf(byte)),
  async writeMuch(vm, byte) {
    const { shelf } = host.disks
    const [disk] = shelf.vms.get(vm) ?? shelf.copies()
    disk?.written.set(1, chunkOf(byte))
    shelf.mergeMs = 0
  },
  reopen: async () => {
    const next = { chunks: stores.chunks.reopen(), manifests: stores.manifests.reopen() }
    host.disks = host.disks.reopen(next)
    return lives(world, next, host, pairing)
  },
})

contract('the disks in the simulator', async () => {
  const world = new World(1)
  const manifests = new Map([whole, partial].map(({ manifest }) => [manifest.image, manifest]))
  const stores = {
    chunks: new SimChunkStore(world, 'a', whole.frames),
    manifests: new SimManifestStore(world, 'a', manifests),
  }
  const disks = new SimDisks(world, stores)
  const host = { terms: { id: 'a' }, disks, hypervisor: new SimHypervisor(world, 'a', disks) }
  return lives(world, stores, host, new SimPairing(world, host, { hosts: new Map(), reaches: () => true }))
})
