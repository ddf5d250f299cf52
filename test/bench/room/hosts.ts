/** Three real hosts of one site, and one VM that is made on `quay`. Its data are written through QEMU's block layer while its guest is off. */
import { execFileSync, spawn } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { VmView } from '../../../node/rpc/views.ts'
import { killGuests, Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { buildGuestImage } from '../../guest/guest.ts'
import { type Lab, openLab } from '../../lab/lab.ts'
import { run } from '../../lab/namespaces.ts'
import { VolatileDisk } from '../../lab/volatile-disk.ts'

export const MIB = 1024 ** 2
const SITE = 'harbour'
const HOSTS = ['quay', 'heron', 'crane']
/** Where the guest's image has its data. */
const DATA_AT_MIB = 16
const PART_MIB = 64
const LIMIT_MS = 3_600_000
/** A host is at rest when it is near its aim, or its room has not changed for a while: a merge reads before it frees. */
const STILL_MS_PER_GIB = 25_000

export class Hosts implements AsyncDisposable {
  readonly #mesh = new Mesh()
  readonly #lab: Lab
  readonly #mib: number
  readonly #print: (line: string) => void
  #disk: VolatileDisk | undefined

  private constructor(lab: Lab, mib: number, print: (line: string) => void) {
    this.#lab = lab
    this.#mib = mib
    this.#print = print
  }

  /** @param diskMiB The room that quay has on a file system of its own. Without it all are on that of this machine. */
  static async open(mib: number, print: (line: string) => void, diskMiB?: number): Promise<Hosts> {
    const lab = await openLab({
      sites: [{ name: SITE, peers: HOSTS }],
      rateMbit: 1_000,
      rttMs: 0,
    })
    const hosts = new Hosts(lab, mib, print)
    try {
      await hosts.#form(diskMiB)
      return hosts
    } catch (error) {
      await hosts[Symbol.asyncDispose]()
      throw error
    }
  }

  async #form(diskMiB: number | undefined): Promise<void> {
    const lab = this.#lab
    const mesh = this.#mesh
    if (diskMiB !== undefined) {
      const { folder } = (this.#disk = new VolatileDisk(join(mesh.folder, 'disk')))
      await this.#disk.make((1.2 * diskMiB) / 1_024)
      await run([
        `fallocate -l $(($(df -k --output=avail ${folder} | tail -1) - ${Math.round(diskMiB * 1_024)}))KiB ${folder}/other`,
      ])
    }
    for (const name of HOSTS) {
      const folder = name === 'quay' && this.#disk && { folder: join(this.#disk.folder, 'peer') }
      await mesh.peer(name, SITE, {
        driver: 'tcg',
        prefix: lab.exec(SITE, name),
        address: lab.address(SITE, name),
        ...folder,
      })
    }
    await mesh.form(...mesh.peers)
  }

  /** A folder on neither host's disk. */
  get outside(): string {
    return join(this.#mesh.folder, 'outside')
  }

  async type(line: string, at = 'quay'): Promise<void> {
    const beganMs = performance.now()
    must(await this.#mesh.godwit(this.#peer(at), line.split(' '), { limitMs: LIMIT_MS }))
    this.#print(`${line}: ${((performance.now() - beganMs) / 1_000).toFixed(1)} s`)
  }

  async create(): Promise<void> {
    const path = join(this.#mesh.folder, 'data.raw')
    await buildGuestImage(path, {
      bytes: (this.#mib + DATA_AT_MIB) * MIB,
      randomBytes: this.#mib * MIB,
      seed: 1,
    })
    await this.type(`image import data ${path}`).finally(() => rmSync(path))
    await this.type('vm create web --image data --memory 32MiB --host quay --timeout 1h')
  }

  async rewrite(): Promise<void> {
    await this.#whileOff((write) => {
      for (let at = 0; at < this.#mib; at += PART_MIB) write([[(DATA_AT_MIB + at) * MIB, PART_MIB * MIB]])
    })
  }

  /** Each in another chunk. */
  async scatter(pages: number): Promise<void> {
    const apart = (this.#mib * MIB) / pages
    await this.#whileOff((write) =>
      write(Array.from({ length: pages }, (_, at) => [DATA_AT_MIB * MIB + at * apart + 8_192, 4_096])),
    )
  }

  /** The peer is off too, because it merges the disks of stopped VMs. */
  async #whileOff(
    work: (write: (parts: readonly (readonly [number, number])[]) => void) => void,
  ): Promise<void> {
    const overlay = await this.#overlayOn('quay')
    const quay = this.#peer('quay')
    await this.type('vm stop web')
    await this.#mesh.end(quay, 'SIGTERM')
    work((parts) => {
      const commands = parts.map(([at, bytes], nth) => {
        writeFileSync(join(this.#mesh.folder, `noise${nth}`), randomBytes(bytes))
        return `write -q -s ${join(this.#mesh.folder, `noise${nth}`)} ${at} ${bytes}\n`
      })
      execFileSync('qemu-io', ['-f', 'qcow2', '-t', 'none', overlay], { input: commands.join('') })
    })
    await this.#mesh.up(quay)
    await this.type('vm start web')
  }

  /** Its peer and its QEMU end at once. The latter leaves the same files as when its host loses power after a flush. */
  async cutPower(): Promise<void> {
    const quay = this.#peer('quay')
    await this.#mesh.kill(quay)
    await killGuests(quay)
    await this.#mesh.up(quay)
    await until('a catch-up', async () => (await this.#view()).copy?.state !== 'in-sync')
  }

  inSync(): Promise<void> {
    return this.#until(
      'a copy in sync',
      ({ copy, state }) => state === 'running' && copy?.state === 'in-sync',
    )
  }

  replicated(): Promise<void> {
    const nowMs = Date.now()
    return this.#until('a replica', ({ safeAt }) => Date.parse(safeAt ?? '') > nowMs)
  }

  async #until(what: string, holds: (vm: VmView) => boolean): Promise<void> {
    const beganMs = performance.now()
    await until(what, async () => (await sleep(500), holds(await this.#view())), LIMIT_MS)
    this.#print(`${what}: ${((performance.now() - beganMs) / 1_000).toFixed(1)} s`)
  }

  /** All that the host receives meanwhile, with the headers of packets. */
  async sentTo(name: string, work: () => Promise<void>): Promise<number> {
    const received = (): number =>
      readFileSync(`/proc/${this.#peer(name).process?.pid}/net/dev`, 'latin1')
        .split('\n')
        .reduce((sum, line) => sum + Number(/^\s*(?!lo:)\w\S*:\s*(\d+)/.exec(line)?.[1] ?? 0), 0)
    const before = received()
    await work()
    return received() - before
  }

  bytesOn(name: string, part = ''): number {
    const path = join(this.#peer(name).folder, part)
    // A file may go while it counts.
    return (
      1_024 *
      Number.parseInt(
        execFileSync('sh', ['-c', 'du -sk "$0" 2>/dev/null || true', path], { encoding: 'utf8' }),
      )
    )
  }

  /** The room of its whole data folder over the VM's data. */
  async atRest(name: string): Promise<number> {
    const beganMs = performance.now()
    const stillMs = STILL_MS_PER_GIB * Math.max(4, this.#mib / 1_024)
    let ratio = 0
    let sinceMs = beganMs
    let most = 0
    for (let calm = 0; calm < 3 && performance.now() - sinceMs < stillMs; await sleep(2_000)) {
      const now = this.bytesOn(name) / (this.#mib * MIB)
      if (Math.abs(now - ratio) > 0.002) sinceMs = performance.now()
      const isWritten = this.bytesOn(name, 'disks/bases') > MIB === this.bytesOn(name, 'disks/held') > MIB
      calm = now < 1.03 && Math.abs(now - ratio) < 0.002 && isWritten ? calm + 1 : 0
      ;[ratio, most] = [now, Math.max(most, now)]
    }
    this.#print(
      `${name} at rest after ${((sinceMs - beganMs) / 1_000).toFixed(0)} s: ${ratio.toFixed(3)}, at most ${most.toFixed(2)}`,
    )
    if (ratio < 1) throw new Error(`${name} does not hold the data`)
    return ratio
  }

  async hashOfData(name: string): Promise<string> {
    const file = {
      driver: 'raw',
      offset: DATA_AT_MIB * MIB,
      file: { driver: 'qcow2', file: { filename: await this.#overlayOn(name) } },
    }
    const sum = createHash('sha1')
    const socket = join(this.#mesh.folder, 'nbd.sock')
    const { connectNbd } = await import('../../../storage/nbd/client.ts')
    const server = spawn(
      'qemu-nbd',
      ['-r', '-k', socket, `json:${JSON.stringify({ ...file, 'force-share': true })}`],
      { stdio: 'ignore' },
    )
    try {
      let nbd: Awaited<ReturnType<typeof connectNbd>> | undefined
      await until(
        'qemu-nbd',
        async () =>
          !!(nbd = await connectNbd({ at: name, socketPath: socket, name: '', contexts: [] }).catch(
            () => undefined,
          )),
      )
      const part = Buffer.alloc(4 * MIB)
      for (let at = 0; at < this.#mib * MIB; at += part.length) {
        await nbd?.read(at, part)
        sum.update(part)
      }
      return sum.digest('hex')
    } finally {
      server.kill('SIGKILL')
      rmSync(socket, { force: true })
    }
  }

  async #overlayOn(name: string): Promise<string> {
    return join(this.#peer(name).folder, 'disks', 'vms', (await this.#view()).id, 'disk0.qcow2')
  }

  async #view(): Promise<VmView> {
    return (await this.#mesh.ask<VmView[]>(this.#peer('quay'), 'vm.list'))[0] as VmView
  }

  #peer(name: string): Peer {
    return this.#mesh.peers.find((peer) => peer.name === name) as Peer
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#mesh.close(async () => {
      this.#disk?.close()
      await this.#lab.close()
    })
  }
}
