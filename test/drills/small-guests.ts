/** Small Linux guests (test/guest/small-linux.sh) in a mesh on loopback, used through the commands of one peer. */
import { itemOf, type Mesh, must, type Peer, type Ran, until } from '../e2e/support.ts'
import { smallImage } from '../guest/server-image.ts'

/** A boot or a move under TCG ends within this time. */
const SLOW_MS = 180_000

export class SmallGuests {
  readonly #mesh: Mesh
  readonly #peer: Peer

  constructor(mesh: Mesh, peer: Peer) {
    this.#mesh = mesh
    this.#peer = peer
  }

  /** Runs a command, and throws unless it succeeds. */
  async godwit(line: string): Promise<Ran> {
    return must(await this.#mesh.godwit(this.#peer, line.trim().split(/ +/), { limitMs: SLOW_MS }))
  }

  /** Imports the image, creates a VM, and returns the VM's id once its guest has booted. */
  async create(name: string, flags: string): Promise<string> {
    await this.godwit(`image import small ${await smallImage()}`)
    const { id } = itemOf<{ id: string }>(
      await this.godwit(`vm create ${name} --image small --cpus 1 -o json ${flags}`),
    )
    await this.ready(name)
    return id
  }

  /** Waits until the guest's agent answers. */
  ready(name: string): Promise<void> {
    return until(`the agent of ${name}`, async () => (await this.try(name, 'true')).code === 0, SLOW_MS)
  }

  /** Runs a shell line in a guest, and returns its output. */
  async sh(name: string, line: string): Promise<string> {
    return must(await this.try(name, line)).out.trim()
  }

  try(name: string, line: string): Promise<Ran> {
    return this.#mesh.godwit(this.#peer, ['vm', 'exec', name, '--', 'sh', '-c', line])
  }
}
