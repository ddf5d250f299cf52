/**
 * The stage of simulated peers. Commands are the real program in this process; only its connection is replaced, so its time is the
 * world's. The world runs while every command waits for it, and stands still while one works: a run repeats exactly.
 */
import { hash } from 'node:crypto'
import { setImmediate as turn } from 'node:timers/promises'
import type { Method } from '../../node/rpc/operations.ts'
import { runCli } from '../../node/cli/program.ts'
import { answer } from '../../node/control/answer.ts'
import type { ControlClient } from '../../node/control/client.ts'
import type { Peer } from '../../node/control/peer.ts'
import { CONTROL_MAJOR } from '../../node/control/protocol.ts'
import { silentLog } from '../../node/base/log.ts'
import type { Node } from '../../node/compose.ts'
import { VERSION } from '../../node/base/version.ts'
import { CPU_LEVELS } from '../../node/vm/cpu-levels.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import { Guests } from '../../simulator/checkers/guests.ts'
import { checkLeftovers } from '../../simulator/checkers/leftovers.ts'
import { Cluster } from '../../simulator/cluster.ts'
import { COUNTER_CHUNK, countOf, simGuestImage } from '../../simulator/guest.ts'
import type { SimHost } from '../../simulator/host.ts'
import { COUNT_MS } from '../../simulator/hypervisor.ts'
import { World } from '../../simulator/world.ts'
import { chunkAt, chunkCount } from '../../storage/images/manifest.ts'
import { fakeIo } from '../node/cli/support.ts'
import {
  BRIDGE,
  HOME,
  IMAGES,
  LAYOUTS,
  type Order,
  type Ran,
  SITES,
  type Stage,
  type Terminal,
  type Truth,
} from './stage.ts'

const CHUNK_BYTES = 4_096
/** A chunk in which no image has data. */
const SCRIBBLED_CHUNK = 12
/** In virtual ms. Whatever ends a wait is noticed within `step`. */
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
  const run = { isOver: false }
  const played = stage
    .form()
    .then(() => play(stage))
    .finally(() => (run.isOver = true))
  played.catch(() => {})
  for (await turn(); !run.isOver; await turn()) stage.advance()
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

/** Something that runs beside the world, and how many of its calls wait for the world. */
type Actor = { waits: number }

class SimStage implements Stage {
  readonly #world = new WatchedWorld(1)
  readonly #clock = this.#world.clock()
  readonly cluster: Cluster
  readonly #guests: Guests
  readonly #commands = new Set<Actor>()
  /** Of requests without an answer: what tells them that their peer has ended. */
  readonly #open = new Map<() => void, Node>()
  #isWoken = false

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
    for (const host of this.cluster.hosts) host.abilities = ABILITIES
    this.#guests = new Guests(this.cluster)
  }

  async form(): Promise<void> {
    await this.#wait((done) => this.cluster.form(() => done(undefined)))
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

  /** Runs the world until it has ended a wait. */
  advance(): void {
    if ([...this.#commands].some(({ waits }) => waits === 0)) return
    const world = this.#world
    for (this.#isWoken = false; !this.#isWoken; world.run(world.nowMs + MS.step, () => this.#guests.check()))
      if (world.nowMs > MS.whole) throw new Error('a command does not end')
  }

  async type({ peer, isRemote }: Terminal, words: readonly string[], stdin = ''): Promise<Ran> {
    const command: Actor = { waits: 0 }
    const io = fakeIo({
      stdin,
      nowMs: () => this.#clock.wallMs(),
      sleep: (ms) => this.#sleep(ms, command),
      connect: () => this.#connect(peer, command),
    })
    this.#commands.add(command)
    const code = await runCli([...(isRemote ? ['--peer', peer] : []), ...words], io)
    this.#commands.delete(command)
    return { code, out: io.stdout, err: io.stderr }
  }

  async ask<T>(peer: string, method: Method, params: object): Promise<Outcome<T>> {
    const client = this.#connect(peer)
    const answered = client.ok ? await client.value.ask(method, params, MS.deadline) : client
    return answered.ok ? ok(answered.value.value as T) : answered
  }

  #connect(peer: string, actor?: Actor): Outcome<ControlClient> {
    const host = this.cluster.host(peer)
    const { node } = host
    const lost = failed({ code: 'DAEMON_UNREACHABLE', socket: peer })
    if (node === undefined) return lost
    return ok({
      hello: { version: VERSION, protocol: CONTROL_MAJOR, peer },
      isClosed: () => host.node !== node,
      close: () => {},
      ask: (method, params, afterMs) =>
        this.#wait((done) => {
          const timer = this.#world.after(afterMs, () =>
            end(failed({ code: 'TIMEOUT', what: method, afterMs })),
          )
          const lose = (): void => end(lost)
          const end: typeof done = (outcome) => {
            if (!this.#open.delete(lose)) return
            timer.cancel()
            done(outcome)
          }
          this.#open.set(lose, node)
          if (host.node !== node) return lose()
          const asOf = new Date(this.#clock.wallMs()).toISOString()
          const asked = {
            ask: (...call) => node.ask(call[0], call[1], (outcome) => this.#wake(call[2], outcome)),
          } as Peer
          void answer(asked, silentLog, method, overSocket(params)).then((outcome) =>
            end(overSocket(outcome.ok ? ok({ value: outcome.value ?? null, asOf }) : outcome)),
          )
        }, actor),
    })
  }

  async look(vm: string): Promise<Truth> {
    const countsOf = (): string => JSON.stringify(this.#guests.running().filter((guest) => guest.vm === vm))
    const earlier = countsOf()
    await this.#sleep(COUNT_MS)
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
    const { node } = host
    if (signal === 'SIGKILL') host.kill()
    else await this.#wait((done) => host.stop(() => done(undefined)))
    for (const [lose, asked] of this.#open) if (asked === node) lose()
  }

  start(peer: string): Promise<void> {
    return this.#wait((done) => this.cluster.host(peer).start(() => done()))
  }

  async until(what: string, holds: () => Promise<boolean> | boolean): Promise<void> {
    const endMs = this.#world.nowMs + MS.deadline
    for (let ms = MS.step; !(await holds()); ms = Math.min(2 * ms, MS.poll)) {
      if (this.#world.nowMs > endMs) throw new Error(`waited ${MS.deadline / 1_000} s for ${what}`)
      await this.#sleep(ms)
    }
  }

  linger(): Promise<void> {
    return this.#sleep(MS.linger)
  }

  hourOfDay(): number {
    return new Date(this.#clock.wallMs()).getUTCHours()
  }

  #hostOf(vm: string): SimHost {
    return this.cluster.hosts.find(({ disks }) => disks.has(vm)) as SimHost
  }

  #sleep(ms: number, actor?: Actor): Promise<void> {
    return this.#wait((done) => void this.#world.after(ms, done), actor)
  }

  #wait<T>(begin: (done: (value: T) => void) => void, actor: Actor = { waits: 0 }): Promise<T> {
    actor.waits++
    return new Promise((resolve) =>
      begin((value) => {
        actor.waits--
        this.#wake(resolve, value)
      }),
    )
  }

  #wake<T>(resolve: (value: T) => void, value: T): void {
    this.#isWoken = true
    resolve(value)
  }
}

const overSocket = <T>(value: T): T => JSON.parse(JSON.stringify(value)) as T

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
