/** The stage of simulated peers, at which the real command line is typed. */
import { hash } from 'node:crypto'
import type { Method } from '../../node/rpc/operations.ts'
import { CPU_LEVELS } from '../../node/vm/cpu-levels.ts'
import { ok, type Outcome } from '../../protocols/outcome.ts'
import { Guests } from '../../simulator/checkers/guests.ts'
import { checkLeftovers } from '../../simulator/checkers/leftovers.ts'
import { Cluster } from '../../simulator/cluster.ts'
import { COUNTER_CHUNK, countOf, simGuestImage } from '../../simulator/guest.ts'
import type { SimHost } from '../../simulator/host.ts'
import { COUNT_MS } from '../../simulator/hypervisor.ts'
import { Terminals } from '../../simulator/terminals.ts'
import { World } from '../../simulator/world.ts'
import { chunkAt, chunkCount } from '../../storage/images/manifest.ts'
import {
  BRIDGE,
  HOME,
  IMAGES,
  LAYOUTS,
  type Order,
  POOL,
  type Ran,
  SITES,
  type Stage,
  type Terminal,
  type Truth,
} from './stage.ts'

const CHUNK_BYTES = 4_096
/** A chunk in which no image has data. */
const SCRIBBLED_CHUNK = 12
/** In virtual ms. */
const MS = { step: 5, poll: 500, deadline: 60_000, linger: 5_000, whole: 3_600_000 }

export const ABILITIES = {
  machines: LAYOUTS,
  uefi: true,
  hardware: ['x86-64', 'tpm'],
  v2: true,
  cpuLevels: [...CPU_LEVELS.keys()],
  bridges: [BRIDGE],
  vlans: [],
}

/** Forms a mesh, and runs the world until `play` has ended. @throws Violation */
export async function simulated<T>(
  play: (stage: Stage & { readonly cluster: Cluster }) => Promise<T>,
): Promise<T> {
  const stage = new SimStage()
  const played = await stage.drive(stage.form().then(() => play(stage)))
  checkLeftovers(stage.cluster.hosts)
  return played
}

/** Counts the boots of each VM, on whichever host. */
class WatchedWorld extends World {
  readonly boots = new Map<string, number>()

  override record(line: string): void {
    super.record(line)
    const vm = /^\S+: (\S+) (?:runs under|is reset)/.exec(line)?.[1]
    if (vm !== undefined) this.boots.set(vm, (this.boots.get(vm) ?? 0) + 1)
  }
}

class SimStage implements Stage {
  readonly #world = new WatchedWorld(1)
  readonly #clock = this.#world.clock()
  readonly cluster: Cluster
  readonly #guests: Guests
  readonly #terminals = new Terminals(this.#world)

  constructor() {
    const images = IMAGES.map((name, seed) => {
      const image = simGuestImage({ seed, bytes: 16 * CHUNK_BYTES, chunkBytes: CHUNK_BYTES, dataChunks: 2 })
      return [name, image] as const
    })
    this.cluster = new Cluster(this.#world, {
      sites: SITES,
      cpus: 64,
      memoryMiB: 16_384,
      images: new Map(images),
    })
    for (const host of this.cluster.hosts) {
      host.abilities = ABILITIES
      host.disks.shelf.pool = POOL
    }
    this.#guests = new Guests(this.cluster)
  }

  async form(): Promise<void> {
    await this.#terminals.wait((done) => this.cluster.form(() => done(undefined)))
    await this.until('three voters', () => {
      const leader = this.cluster.leader('site')
      return leader !== undefined && this.cluster.voters('site', leader).length === SITES[0].peers
    })
    for (const name of IMAGES)
      await this.ask(`${HOME}-1`, 'image.import', { name, path: name, format: 'raw' })
    await this.ask(`${HOME}-1`, 'project.create', { name: 'retail', quota: { cpus: 1_000 } })
    await this.ask(`${HOME}-1`, 'network.create', { name: 'shop', subnet: '10.177.0.0/16' })
    await this.linger()
  }

  drive<T>(play: Promise<T>): Promise<T> {
    return this.#terminals.drive(play, MS.whole, () => this.#guests.check())
  }

  async type({ peer, isRemote }: Terminal, words: readonly string[], stdin = ''): Promise<Ran> {
    const line = [...(isRemote ? ['--peer', peer] : []), ...words]
    const { code, err, out } = await this.#terminals.type(this.cluster.host(peer), line, stdin)
    return { code, err, out }
  }

  async ask<T>(peer: string, method: Method, params: object): Promise<Outcome<T>> {
    const client = this.#terminals.connect(this.cluster.host(peer))
    const answered = client.ok ? await client.value.ask(method, params, MS.deadline) : client
    return answered.ok ? ok(answered.value.value as T) : answered
  }

  async look(vm: string): Promise<Truth> {
    const countsOf = (): string => JSON.stringify(this.#guests.running().filter((guest) => guest.vm === vm))
    const earlier = countsOf()
    await this.#terminals.sleep(COUNT_MS)
    const hosts = this.cluster.hosts.filter(
      ({ disks, hypervisor }) => disks.has(vm) || hypervisor.host.guests.has(vm),
    )
    const [host] = hosts
    const spec = host?.hypervisor.host.guests.get(vm)?.machine.spec
    // Writes the count of a guest that runs.
    host?.disks.shelf.open.get(vm)?.()
    return {
      hosts: hosts.map(({ terms }) => terms.name),
      machine: spec && {
        spec,
        isCounting: countsOf() !== earlier,
        userData: spec.cloudInit?.userData,
        devices: [],
      },
      boots: this.#world.boots.get(vm) ?? 0,
      count: countOf(host?.disks.readChunk(vm, COUNTER_CHUNK)),
      disks: host === undefined ? [] : contentOf(host, vm),
    }
  }

  machinesOf(vm: string): Promise<string[]> {
    const hosts = this.cluster.hosts.filter(({ hypervisor }) => hypervisor.host.guests.has(vm))
    return Promise.resolve(hosts.map(({ terms }) => terms.name))
  }

  scribble(vm: string): void {
    const { disks, hypervisor } = this.#hostOf(vm)
    const spec = hypervisor.host.guests.get(vm)?.machine.spec
    for (const [index, { base, written }] of (disks.shelf.vms.get(vm) ?? []).entries())
      if (spec?.disks[index]?.media !== 'cdrom' && base.chunkBytes === CHUNK_BYTES)
        written.set(SCRIBBLED_CHUNK, Buffer.alloc(CHUNK_BYTES, `${vm} ${index}`))
    if (spec?.firmware === 'uefi' || spec?.tpm === true)
      disks.shelf.variables.set(vm, Buffer.from(`variables of ${vm}`))
  }

  order(vm: string, order: Order): Promise<void> {
    const { hypervisor } = this.#hostOf(vm)
    if (order === 'sleep') hypervisor.suspendGuest(vm)
    else hypervisor.shutDownGuest(vm)
    return Promise.resolve()
  }

  async end(peer: string, signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const host = this.cluster.host(peer)
    if (signal === 'SIGKILL') host.kill()
    else await this.#terminals.wait((done) => host.stop(() => done(undefined)))
  }

  start(peer: string): Promise<void> {
    return this.#terminals.wait((done) => this.cluster.host(peer).start(() => done()))
  }

  async until(what: string, holds: () => Promise<boolean> | boolean): Promise<void> {
    const endMs = this.#world.nowMs + MS.deadline
    for (let ms = MS.step; !(await holds()); ms = Math.min(2 * ms, MS.poll)) {
      if (this.#world.nowMs > endMs) throw new Error(`waited ${MS.deadline / 1_000} s for ${what}`)
      await this.#terminals.sleep(ms)
    }
  }

  linger(): Promise<void> {
    return this.#terminals.sleep(MS.linger)
  }

  hourOfDay(): number {
    return new Date(this.#clock.wallMs()).getUTCHours()
  }

  #hostOf(vm: string): SimHost {
    return this.cluster.hosts.find(({ disks }) => disks.has(vm)) as SimHost
  }
}

function contentOf({ disks: { shelf } }: SimHost, vm: string): string[] {
  const disks = (shelf.vms.get(vm) ?? []).map(({ base, bytes, written }, index) => {
    const chunks = Array.from({ length: chunkCount(base) }, (_, at) => {
      const content = written.get(at)
      if (index === 0 && at === COUNTER_CHUNK) return ''
      return content === undefined ? chunkAt(base, at) : hash('sha256', content)
    })
    return `${bytes} bytes, ${hash('sha256', chunks.join(''))}`
  })
  const variables = shelf.variables.get(vm)
  return variables === undefined ? disks : [...disks, Buffer.from(variables).toString()]
}
