/**
 * A mesh of real peers with one VM, whose guest is watched on all hosts. Each peer has a namespace, a cable and a disk that can lose
 * power. site.ts and three-sites.ts give it a layout. It needs root.
 */
import { rmSync, statfsSync } from 'node:fs'
import { join } from 'node:path'
import type { VmView } from '../../../node/rpc/views.ts'
import { itemOf, Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { type Busy, ORDERS } from '../../guest/boot-sector.ts'
import { buildGuestImage, heartbeats } from '../../guest/guest.ts'
import { ledgerLines, serverImage } from '../../guest/server-image.ts'
import type { Lab } from '../../lab/lab.ts'
import { watchMerges } from '../../lab/merges.ts'
import { run, signalAll } from '../../lab/namespaces.ts'
import type { Site } from '../../lab/topology.ts'
import { VolatileDisk } from '../../lab/volatile-disk.ts'
import { type Parser, Tally } from './tally.ts'

const MIB = 1024 ** 2
/** The peer with this name only votes, and runs no guests. */
export const WITNESS = 'buoy'

/** The counting guest, the same one writing as fast as it can, or a Debian server whose PostgreSQL commits a row each second. */
export type GuestKind = 'counter' | 'commits' | 'server'

type Guest = {
  memory: string
  diskGiB: number
  limitMs: number
  image(folder: string): Promise<string>
  parse: Parser
}

const tiny = (busy?: Busy): Guest => ({
  memory: '32MiB',
  diskGiB: 4,
  limitMs: 90_000,
  async image(folder) {
    const path = join(folder, 'guest.raw')
    const behaviour = busy === undefined ? { obeys: true } : { busy }
    await buildGuestImage(path, { bytes: 256 * MIB, randomBytes: 2 * MIB, seed: 1, ...behaviour })
    return path
  },
  parse: (text) =>
    heartbeats(text.split('\n')).flatMap(({ count, kind }) =>
      kind === 'off' ? [] : { isBoot: kind === 'boot', count },
    ),
})

const GUESTS: Readonly<Record<GuestKind, Guest>> = {
  counter: tiny(),
  commits: tiny('commits'),
  server: {
    memory: '512MiB',
    diskGiB: 16,
    limitMs: 900_000,
    image: serverImage,
    parse: (text) => ledgerLines(text).map(({ isStart, rows }) => ({ isBoot: isStart, count: rows })),
  },
}

const fillerOf = ({ folder }: Peer): string => `${folder}/../filler`

export class VmLab {
  readonly mesh = new Mesh()
  readonly lab: Lab
  /** A wait for the guest or for a command fails after this time. */
  readonly limitMs: number
  /** The VM's id is known once the mesh is formed. */
  id = ''
  readonly #sites: readonly Site[]
  readonly #vm: string
  readonly #guest: Guest
  readonly #disks = new Map<Peer, VolatileDisk>()
  #tally: Tally | undefined

  protected constructor(lab: Lab, sites: readonly Site[], vm: string, kind: GuestKind) {
    this.lab = lab
    this.#sites = sites
    this.#vm = vm
    this.#guest = GUESTS[kind]
    this.limitMs = this.#guest.limitMs
  }

  get tally(): Tally {
    return this.#tally as Tally
  }

  async type(peer: Peer, line: string): Promise<string> {
    return must(await this.mesh.godwit(peer, line.split(' '), { limitMs: this.limitMs })).out
  }

  async view(peer: Peer): Promise<VmView | undefined> {
    const listed = await this.mesh.try<VmView[]>(peer, 'vm.list')
    return listed.ok ? listed.value.find(({ name }) => name === this.#vm) : undefined
  }

  async counted(more = 1): Promise<void> {
    const least = this.tally.newest.count + more
    await until('the guest to count', () => this.tally.newest.count >= least, this.limitMs)
  }

  /** Its cable first, so that no connection is closed in order. */
  async pullPlug(peer: Peer): Promise<void> {
    await this.cable(peer, 'down')
    this.signal(peer, 'SIGKILL')
    await this.mesh.kill(peer)
    await this.tally.across(peer.name, async () => this.#disks.get(peer)?.cutPower())
  }

  async boot(peer: Peer): Promise<void> {
    // A new kernel knows none of the old connections.
    await this.inside(peer, 'ss --kill --tcp state connected >/dev/null 2>&1 || :')
    await this.cable(peer, 'up')
    await this.mesh.up(peer)
  }

  /** At the switch. */
  async cable(peer: Peer, state: 'down' | 'up'): Promise<void> {
    const router = this.#namespace(peer).replace(/\.\w+$/, '')
    const port = this.#sites.find(({ name }) => name === peer.site)?.peers.indexOf(peer.name)
    await run([`ip -n ${router} link set lan${port} ${state}`])
  }

  /** Orders the guest `counter` to write, and waits until each of `holders` has merged its disk. */
  async writeUntilMerged(host: Peer, holders: readonly Peer[]): Promise<void> {
    const unmerged = await watchMerges(this.id, holders)
    must(await this.mesh.godwit(host, ['vm', 'console', this.#vm], { input: ORDERS.write }))
    const isMerged = async (): Promise<boolean> => (await unmerged()).length === 0
    await until(`${holders.map(({ name }) => name).join(' and ')} to merge the disk`, isMerged, this.limitMs)
  }

  /** Takes the free room of a peer's disk except for `leftMiB`, until `makeRoom` is called. */
  async fillDisk(peer: Peer, leftMiB = 0): Promise<void> {
    const { bavail, bsize } = statfsSync(peer.folder)
    const length = leftMiB === 0 ? '1T' : bavail * bsize - leftMiB * MIB
    await this.inside(peer, `fallocate -l ${length} ${fillerOf(peer)} 2>/dev/null || :`)
  }

  makeRoom(peer: Peer): void {
    rmSync(fillerOf(peer))
  }

  /** @param program Only to processes with this in their command line. */
  signal(peer: Peer, signal: NodeJS.Signals, program = ''): void {
    signalAll(this.#namespace(peer), signal, program)
  }

  inside(peer: Peer, line: string): Promise<string> {
    return run([`${peer.prefix.join(' ')} sh -ec '${line}'`])
  }

  async close(): Promise<void> {
    this.#tally?.close()
    for (const peer of this.mesh.peers) this.signal(peer, 'SIGCONT')
    await this.mesh.close(async () => {
      await this.lab.close()
      for (const disk of this.#disks.values()) disk.close()
    })
  }

  /** Forms the mesh and creates the VM at the first site. The lab is closed if that fails. */
  protected async form(): Promise<void> {
    try {
      if (this.lab.link === 'loopback') throw new Error(`no network namespaces: ${this.lab.why}`)
      await this.#form()
    } catch (error) {
      await this.close()
      throw error
    }
  }

  async #form(): Promise<void> {
    const { mesh } = this
    const places = this.#sites.flatMap(({ name: site, peers }) => peers.map((name) => ({ name, site })))
    for (const { name, site } of places) {
      const disk = new VolatileDisk(join(mesh.folder, name))
      const place = { prefix: this.lab.exec(site, name), address: this.lab.address(site, name) }
      const driver = name === WITNESS ? 'none' : 'tcg'
      const folder = join(disk.folder, 'data')
      this.#disks.set(await mesh.peer(name, site, { ...place, driver, folder, memoryMiB: 2_048 }), disk)
      await disk.make(this.#guest.diskGiB)
    }
    await mesh.form(...mesh.peers)
    const first = mesh.peers[0] as Peer
    await this.type(first, `image import base ${await this.#guest.image(mesh.folder)}`)
    const line = `vm create ${this.#vm} --image base --memory ${this.#guest.memory} --cpus 1 -o json`
    const { id } = itemOf<{ id: string }>({
      out: await this.type(first, line),
      code: 0,
      err: '',
      error: undefined,
    })
    this.id = id
    this.#tally = new Tally(
      id,
      new Map(mesh.peers.map(({ folder, name }) => [name, folder])),
      this.#guest.parse,
    )
    await this.counted(2)
  }

  peer(name: string): Peer {
    const peer = this.mesh.peers.find((each) => each.name === name)
    if (peer === undefined) throw new Error(`no peer is named "${name}"`)
    return peer
  }

  #namespace(peer: Peer): string {
    return peer.prefix.at(-1) ?? ''
  }
}
