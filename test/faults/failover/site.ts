/** A real site of two hosts and a witness, each with a namespace, a cable and a disk that can lose power, and one VM. It needs root. */
import { join } from 'node:path'
import type { VmView } from '../../../node/rpc/views.ts'
import { itemOf, Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { type Busy, ORDERS } from '../../guest/boot-sector.ts'
import { buildGuestImage, heartbeats } from '../../guest/guest.ts'
import { ledgerLines, serverImage } from '../../guest/server-image.ts'
import { type Lab, openLab } from '../../lab/lab.ts'
import { watchMerges } from '../../lab/merges.ts'
import { run, signalAll } from '../../lab/namespaces.ts'
import { VolatileDisk } from '../../lab/volatile-disk.ts'
import { type Parser, Tally } from './tally.ts'

const SITE = 'harbour'
const NAMES = ['crane', 'mast', 'buoy']
const MIB = 1024 ** 2
export const VM = 'till'

/** The counting guest, the same one writing as fast as it can, or a Debian server whose PostgreSQL commits a row each second. */
export type GuestKind = 'counter' | 'commits' | 'server'
export type Role = 'host' | 'standby' | 'witness'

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

export class Site {
  readonly mesh = new Mesh()
  readonly #lab: Lab
  readonly #guest: Guest
  readonly #disks = new Map<Peer, VolatileDisk>()
  #tally: Tally | undefined

  private constructor(lab: Lab, guest: Guest) {
    this.#lab = lab
    this.#guest = guest
  }

  /** The VM runs, and has no copy yet. */
  static async open(kind: GuestKind): Promise<Site> {
    const lab = await openLab({ sites: [{ name: SITE, peers: NAMES }], rateMbit: 1_000, rttMs: 0 })
    const site = new Site(lab, GUESTS[kind])
    try {
      if (lab.link === 'loopback') throw new Error(`no network namespaces: ${lab.why}`)
      await site.#form()
      return site
    } catch (error) {
      await site.close()
      throw error
    }
  }

  get tally(): Tally {
    return this.#tally as Tally
  }

  async type(peer: Peer, line: string): Promise<string> {
    return must(await this.mesh.godwit(peer, line.split(' '), { limitMs: this.#guest.limitMs })).out
  }

  async arm(): Promise<Record<Role, Peer>> {
    await this.type(this.#peer(this.tally.newest.host), `vm protect ${VM} --rpo 0 --failover automatic`)
    return this.armed()
  }

  /** Waits until the VM is armed, and its guest has counted since. */
  async armed(): Promise<Record<Role, Peer>> {
    let view: VmView | undefined
    const isArmed = async (): Promise<boolean> => {
      const { host } = this.tally.newest
      view = await this.view(this.#peer(host))
      return view?.copy?.state === 'armed' && view.host === host && view.state === 'running'
    }
    await until(`${VM} to be armed`, isArmed, this.#guest.limitMs).catch((error: Error) => {
      throw new Error(`${error.message}: ${JSON.stringify([view?.host, view?.state, view?.why, view?.copy])}`)
    })
    await this.counted()
    const host = view?.host ?? ''
    const standby = view?.copy?.at ?? ''
    return { host: this.#peer(host), standby: this.#peer(standby), witness: this.#peer('buoy') }
  }

  /** Orders the guest `counter` to write, and waits until both hosts have merged its disk and the VM is armed. */
  async writePastMerge({ host, standby }: Record<Role, Peer>): Promise<void> {
    const unmerged = await watchMerges((await this.view(host))?.id ?? '', [host, standby])
    must(await this.mesh.godwit(host, ['vm', 'console', VM], { input: ORDERS.write }))
    const isMerged = async (): Promise<boolean> => (await unmerged()).length === 0
    await until(`${host.name} and ${standby.name} to merge the disk`, isMerged, this.#guest.limitMs)
    await this.armed()
  }

  async view(peer: Peer): Promise<VmView | undefined> {
    const listed = await this.mesh.try<VmView[]>(peer, 'vm.list')
    return listed.ok ? listed.value.find(({ name }) => name === VM) : undefined
  }

  async counted(more = 1): Promise<void> {
    const least = this.tally.newest.count + more
    await until('the guest to count', () => this.tally.newest.count >= least, this.#guest.limitMs)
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
    await run([`ip -n ${router} link set lan${NAMES.indexOf(peer.name)} ${state}`])
  }

  /** Packets from one host to another vanish, or pass again. */
  async route(from: Peer, to: Peer, verb: 'add' | 'del'): Promise<void> {
    await this.inside(from, `ip route ${verb} blackhole ${this.#lab.address(SITE, to.name)}/32`)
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
      await this.#lab.close()
      for (const disk of this.#disks.values()) disk.close()
    })
  }

  async #form(): Promise<void> {
    const { mesh } = this
    for (const name of NAMES) {
      const disk = new VolatileDisk(join(mesh.folder, name))
      const place = { prefix: this.#lab.exec(SITE, name), address: this.#lab.address(SITE, name) }
      const driver = name === 'buoy' ? 'none' : 'tcg'
      const folder = join(disk.folder, 'data')
      this.#disks.set(await mesh.peer(name, SITE, { ...place, driver, folder, memoryMiB: 2_048 }), disk)
      await disk.make(this.#guest.diskGiB)
    }
    await mesh.form(...mesh.peers)
    const first = this.#peer('crane')
    await this.type(first, `image import base ${await this.#guest.image(mesh.folder)}`)
    const line = `vm create ${VM} --image base --memory ${this.#guest.memory} --cpus 1 -o json`
    const { id } = itemOf<{ id: string }>({
      out: await this.type(first, line),
      code: 0,
      err: '',
      error: undefined,
    })
    this.#tally = new Tally(
      id,
      new Map(mesh.peers.map(({ folder, name }) => [name, folder])),
      this.#guest.parse,
    )
    await this.counted(2)
  }

  #peer(name: string): Peer {
    const peer = this.mesh.peers.find((each) => each.name === name)
    if (peer === undefined) throw new Error(`no peer is named "${name}"`)
    return peer
  }

  #namespace(peer: Peer): string {
    return peer.prefix.at(-1) ?? ''
  }
}
