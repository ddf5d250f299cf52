/**
 * Godwit moves a running guest between real peers, one in each site, over the same kind of link as stock QEMU. The site of the guest
 * is `origin`. Each other site has the guest's image and nothing else of it, so that each is the destination of a first move.
 */
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { JobView, MoveForecast, PeerView } from '../../../node/rpc/views.ts'
import { machineFolder, readProcesses } from '../../../node/drivers/common/machine-folder.ts'
import { isAlive } from '../../../node/base/processes.ts'
import { itemOf, Mesh, must, type Peer, until } from '../../e2e/support.ts'
import type { Lab } from '../../lab/lab.ts'
import { type Beats, watch } from './beats-reader.ts'
import { cpuSeconds } from './cpu-seconds.ts'
import { type Guest, untilReady } from './guests.ts'
import { linkBytes } from './link-bytes.ts'

export type OurMove = {
  /** From the command to the end of its job. */
  readonly seconds: number
  readonly cpuSeconds: number
  readonly wireBytes: number
  /** Of them, those since the guest's memory began to cross; undefined when it did not. */
  readonly memoryBytes: number | undefined
  readonly beats: Beats
  readonly forecast: MoveForecast
  readonly forecastSeconds: number
  readonly job: JobView
  /** When each began, for people. */
  readonly phases: string
}

export type Vm = { readonly name: string; readonly id: string; readonly guest: Guest }

/** Longer than any first move of these guests over the slowest link. */
const MOVE_MS = 60 * 60_000
/** With the pause of `until`, a job is polled about as often as by `godwit vm move`. Each question costs the source CPU time. */
const POLL_MS = 150
const IMPORT_MS = 20 * 60_000
/** After a cold move a server under TCG takes minutes to its first beat. */
const BOOT_MS = 15 * 60_000

export class Ours {
  readonly lab: Lab
  readonly #mesh = new Mesh()
  readonly #peers = new Map<string, Peer>()
  readonly #together: string | undefined

  private constructor(lab: Lab, together: string | undefined) {
    this.lab = lab
    this.#together = together
  }

  /** @param sites Of the lab; each has a host. @param together The site of all hosts, if they are in one. */
  static async open(lab: Lab, sites: readonly string[], together?: string): Promise<Ours> {
    const ours = new Ours(lab, together)
    const mesh = ours.#mesh
    for (const site of sites) {
      const place = { address: lab.address(site, 'host'), prefix: lab.exec(site, 'host') }
      const size = { memoryMiB: 4_096, diskGiB: 2_048 }
      ours.#peers.set(site, await mesh.peer(site, together ?? site, { ...place, ...size, driver: 'tcg' }))
    }
    await mesh.form(...ours.#peers.values())
    return ours
  }

  #peer(site: string): Peer {
    const peer = this.#peers.get(site)
    if (peer === undefined) throw new Error(`no site ${site}`)
    return peer
  }

  /** Imports the guest's image at `origin`, has these sites pull it, and starts a guest from it. */
  async create(name: string, guest: Guest, holders: readonly string[]): Promise<Vm> {
    const mesh = this.#mesh
    const origin = this.#peer('origin')
    await this.#ended(origin, 'image.import', { name, path: guest.image }, IMPORT_MS)
    for (const site of holders)
      await this.#ended(this.#peer(site), 'image.pull', { name: `origin/${name}` }, IMPORT_MS)
    // They would remember how fast the image came.
    for (const site of holders) await this.restart(site)
    const flags = [
      '--image',
      name,
      '--memory',
      `${guest.memoryMiB}MiB`,
      '--host',
      'origin',
      '--detach',
      '-o',
      'json',
    ]
    if (guest.userData !== undefined) {
      const path = join(mesh.folder, `${name}.user-data`)
      writeFileSync(path, guest.userData)
      flags.push('--user-data', path)
    }
    const { id } = itemOf<{ id: string }>(must(await mesh.godwit(origin, ['vm', 'create', name, ...flags])))
    return { name, id, guest }
  }

  async restart(site: string): Promise<void> {
    await this.#mesh.end(this.#peer(site), 'SIGTERM')
    await this.#mesh.up(this.#peer(site))
    // The peer that dials has a connection before the other one has it.
    for (const other of this.#peers.values())
      await until(`${other.name} to be connected to ${site}`, async () => {
        const peers = await this.#mesh.ask<PeerView[]>(other, 'peer.list')
        const wanted = peers.filter(({ name }) => other.name === site || name === site)
        return wanted.every(({ rttMs }) => rttMs !== null)
      })
  }

  /** Leaves a site that the VM has left nothing of it but its image. */
  async forget({ name }: Vm, site: string): Promise<void> {
    const ask = <T>(method: Parameters<Mesh['ask']>[1], params: object): Promise<T> =>
      this.#mesh.ask<T>(this.#peer(site), method, params)
    await until('the disks to be set aside', async () => (await ask<unknown[]>('image.kept', {})).length > 0)
    await ask('image.pin', { name })
    await ask('image.kept.delete', { name, force: true })
    await this.restart(site)
    await ask('image.prune', { force: true })
  }

  /** Powers the guest at `origin` off, hands the file of its disk to `change`, and starts it again. */
  async whileOff(vm: Vm, change: (path: string) => void): Promise<void> {
    const origin = this.#peer('origin')
    must(await this.#mesh.godwit(origin, ['vm', 'stop', vm.name]))
    change(join(origin.folder, 'disks', 'vms', vm.id, 'disk0.qcow2'))
    must(await this.#mesh.godwit(origin, ['vm', 'start', vm.name]))
  }

  /** Another VM from the same image has run on that host, so the image is a file there. */
  async createBeside({ name }: Vm, host: string): Promise<void> {
    const peer = this.#peer(host)
    const other = `beside-${host}`
    must(
      await this.#mesh.godwit(peer, [
        'vm',
        'create',
        other,
        '--image',
        name,
        '--memory',
        '64MiB',
        '--host',
        host,
      ]),
    )
    await this.#mesh.ask(peer, 'vm.stop', { name: other, kill: true })
    const isWritten = (): boolean =>
      readdirSync(join(peer.folder, 'disks', 'bases')).some((file) => file.endsWith('.raw'))
    await until('the file of the image', isWritten, IMPORT_MS)
  }

  log(vm: Vm, site: string): string {
    return join(this.#peer(site).folder, 'machines', vm.id, 'serial.log')
  }

  async pause(vm: Vm): Promise<void> {
    await this.#mesh.ask(this.#peer('origin'), 'vm.pause', { name: vm.name })
  }

  async resume(vm: Vm): Promise<void> {
    await this.#mesh.ask(this.#peer('origin'), 'vm.resume', { name: vm.name })
  }

  async end(vm: Vm, site: string): Promise<void> {
    await this.#mesh.ask(this.#peer(site), 'vm.stop', { name: vm.name, kill: true })
  }

  /** Resolves when the guest is as it shall be measured. */
  ready(vm: Vm): Promise<void> {
    return untilReady(vm.guest, this.log(vm, 'origin'))
  }

  /** Moves the guest cold. @returns How long no QEMU ran, in ms. */
  async offMs(vm: Vm, [from, to]: readonly [from: string, to: string]): Promise<number> {
    const order = { name: vm.name, to, mode: 'cold' }
    const runs = async (site: string): Promise<boolean> => {
      const machine = await readProcesses(machineFolder(join(this.#peer(site).folder, 'machines'), vm.id))
      return machine !== undefined && (await isAlive(machine.guest))
    }
    const moving = this.#ended(this.#peer(from), 'vm.move', order, MOVE_MS)
    await until('the guest to end', async () => !(await runs(from)), MOVE_MS)
    const endedMs = performance.now()
    await until('the guest to start', () => runs(to), MOVE_MS)
    const ms = performance.now() - endedMs
    await moving
    return ms
  }

  /** `meanwhile` runs beside the move. */
  async move(
    vm: Vm,
    [from, to]: readonly [from: string, to: string],
    { mode = 'auto', meanwhile = () => Promise.resolve() }: Options = {},
  ): Promise<OurMove> {
    const mesh = this.#mesh
    const peer = this.#peer(from)
    // A name alone may also be that of the site.
    const order = { name: vm.name, to: this.#together === undefined ? to : `${this.#together}/${to}`, mode }
    const askedMs = performance.now()
    const forecast = await mesh.ask<MoveForecast>(peer, 'vm.forecast', order)
    const forecastSeconds = (performance.now() - askedMs) / 1_000
    const seen = await watch(vm.guest, [this.log(vm, from), this.log(vm, to)])
    try {
      const before = await linkBytes(this.lab)
      const startedMs = performance.now()
      const cpuBefore = cpuSeconds()
      let copyingAt: number | undefined
      const phases: { phase: string; atMs: number }[] = []
      const moving = this.#ended(peer, 'vm.move', order, MOVE_MS, async ({ phase }) => {
        if (phase !== phases.at(-1)?.phase) phases.push({ phase, atMs: performance.now() - startedMs })
        if (phase === 'copying') copyingAt ??= await linkBytes(this.lab)
      })
      const [job] = await Promise.all([moving, meanwhile()])
      const seconds = (performance.now() - startedMs) / 1_000
      const cpu = cpuSeconds() - cpuBefore
      const after = await linkBytes(this.lab)
      const wireBytes = after - before
      const memoryBytes = copyingAt === undefined ? undefined : after - copyingAt
      await seen.moved(BOOT_MS)
      await sleep(AFTER_MS)
      return {
        seconds,
        cpuSeconds: cpu,
        wireBytes,
        memoryBytes,
        beats: await seen.end(),
        forecast,
        forecastSeconds,
        job,
        phases: phases.map(({ atMs, phase }) => `${phase} ${(atMs / 1_000).toFixed(1)}`).join(', '),
      }
    } finally {
      seen.kill()
    }
  }

  /** `see`: gets the job as it is, again and again. */
  async #ended(
    peer: Peer,
    method: 'vm.move' | 'image.import' | 'image.pull',
    order: object,
    ms: number,
    see: (job: JobView) => Promise<void> = () => Promise.resolve(),
  ): Promise<JobView> {
    const { job } = await this.#mesh.ask<{ job: string }>(peer, method, order)
    let view: JobView | undefined
    await until(
      `${method} to end`,
      async () => {
        await sleep(POLL_MS)
        view = await this.#mesh.ask<JobView>(peer, 'job.show', { name: job })
        await see(view)
        return view.state !== 'running'
      },
      ms,
    )
    if (view?.state !== 'done') throw new Error(`${method}: ${view?.error}`)
    return view
  }

  async close(): Promise<void> {
    await this.#mesh.close()
    await this.lab.close()
  }
}
type Options = { readonly mode?: 'auto' | 'warm' | 'cold'; readonly meanwhile?: () => Promise<void> }
/** So that the first beats at the destination are seen. */
const AFTER_MS = 3_000
