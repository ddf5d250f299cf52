/** Runs one part of the benchmark on peers of its own, and takes the times of commands and of the work that they leave. */
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  MEASURED_LAUNCHER,
  Mesh,
  must,
  type Peer,
  type PeerOptions,
  type Ran,
  until,
} from '../../e2e/support.ts'
import { keepLogs } from '../../faults/kept-logs.ts'
import { lower, type Row } from '../bench.ts'
import { type Disks, rewriting, shell, type Size } from './disks.ts'

export type Part = (rig: Rig) => Promise<void>
type Goal = Pick<Row, 'aim' | 'must'>

type Comparison = {
  /** The seconds of the plain tool. */
  readonly plain?: number | undefined
  /** The goals of the figures, by metric. They hold for the large VM, or for the size that `at` names. */
  readonly goals?: Readonly<Record<string, Goal>>
  readonly at?: Size
}

export const SLOW_MS = 600_000
/** The machine is at rest while it uses less than this share of one core. An idle guest and its peers use a tenth. */
const REST_SHARE = 0.3
/** The rest has to last this long, because a peer looks for a due merge only every five seconds. A tiny guest causes none. */
const REST_S = { tiny: 1, linux: 7 }
const AFTER_S_MAX = 300
const PEER = { driver: 'tcg', cpus: 64, memoryMiB: 8_192, launcher: MEASURED_LAUNCHER } as const

export class Rig {
  readonly mesh = new Mesh()
  readonly rows: Row[] = []
  readonly size: Size
  /** The raw image of the VM. */
  readonly source: string
  readonly #print: (line: string) => void
  #seed = 0

  static async run(part: Part, disks: Disks, size: Size, print: (line: string) => void): Promise<Row[]> {
    const rig = new Rig(size, await disks.of(size), print)
    const cwd = process.cwd()
    // `site restore` leaves a file where it is typed.
    process.chdir(rig.mesh.folder)
    try {
      await part(rig)
      return rig.rows
    } catch (error) {
      print(`logs: ${keepLogs(rig.mesh)}`)
      throw error
    } finally {
      process.chdir(cwd)
      await rig.mesh.close()
    }
  }

  constructor(size: Size, source: string, print: (line: string) => void) {
    this.size = size
    this.source = source
    this.#print = print
  }

  get memoryMiB(): number {
    return this.size === 'tiny' ? 32 : 128
  }

  /** Forms a mesh of peers that are named `site/name`. */
  async form(names: readonly string[], options: PeerOptions = {}): Promise<[Peer, Peer, Peer]> {
    const peers: Peer[] = []
    for (const [site = '', name = ''] of names.map((each) => each.split('/')))
      peers.push(await this.mesh.peer(name, site, { ...PEER, ...options }))
    await this.mesh.form(...peers)
    return peers as [Peer, Peer, Peer]
  }

  /** Types a command in the part's folder, for which `@` stands. `more` are words that may have spaces. */
  async type(peer: Peer, line: string, ...more: string[]): Promise<Ran> {
    const words = line.replaceAll('@', this.mesh.folder).split(' ')
    return must(await this.mesh.godwit(peer, [...words, ...more], { limitMs: SLOW_MS }))
  }

  /** Runs a shell's line in the part's folder, and returns its seconds. */
  plain(line: string): Promise<number> {
    return secondsOf(() => shell(`cd ${this.mesh.folder}; ${line}`))
  }

  /** Times an operation, waits until the machine is at rest, and adds its rows. Returns the operation's seconds. */
  async time(operation: string, work: () => Promise<unknown>, terms: Comparison = {}): Promise<number> {
    const before = machineSeconds()
    const seconds = await secondsOf(work)
    const { afterS, cpuS } = await this.rest()
    this.#print(`${operation}, ${this.size}: ${seconds.toFixed(2)} s, and ${afterS} s until rest`)
    if (terms.plain !== undefined) this.add(operation, 'over_plain', seconds / terms.plain, terms)
    this.add(operation, 'command_s', seconds, terms)
    this.add(operation, 'cpu_s', cpuS - before, terms)
    this.add(operation, 'after_s', afterS, terms)
    return seconds
  }

  timeLine(operation: string, peer: Peer, line: string, terms?: Comparison): Promise<number> {
    return this.time(operation, () => this.type(peer, line), terms)
  }

  add(operation: string, metric: string, value: number, { at = 'large', goals }: Comparison = {}): void {
    const goal = this.size === at ? goals?.[metric] : undefined
    this.rows.push(
      lower(`${operation}, ${this.size}`, metric, value, metric.endsWith('_s') ? 's' : 'x', goal),
    )
  }

  /** Waits until the machine is at rest. Returns when that began, in seconds from now, and the machine's CPU time then. */
  async rest(): Promise<{ afterS: number; cpuS: number }> {
    const busy = { afterS: 0, cpuS: machineSeconds() }
    const restS = REST_S[this.size === 'tiny' ? 'tiny' : 'linux']
    for (let second = 1; second <= busy.afterS + restS; second++) {
      if (second > AFTER_S_MAX)
        throw new Error(
          `the machine does not come to rest:\n${await shell('top -bcn2 -w 200 | grep -A6 PID | tail -7')}`,
        )
      const before = machineSeconds()
      await sleep(1_000)
      const cpuS = machineSeconds()
      if (cpuS - before > REST_SHARE) Object.assign(busy, { afterS: second, cpuS })
    }
    return busy
  }

  async booted(peer: Peer, vm = 'web'): Promise<void> {
    const answers = async () => (await this.mesh.godwit(peer, ['vm', 'exec', vm, '--', 'true'])).code === 0
    if (this.size !== 'tiny') await until(`${vm} to boot`, answers, SLOW_MS)
  }

  /** Has the guest of `web` rewrite a part of its data, and waits for the merge that follows. */
  async rewrite(peer: Peer): Promise<void> {
    await this.booted(peer)
    if (this.size !== 'tiny')
      await this.type(peer, 'vm exec web -- perl -e', rewriting(this.size, ++this.#seed))
    await this.rest()
  }

  /** Creates the running VM `web`, which has been in use. */
  async usedVm(peer: Peer): Promise<void> {
    await this.type(peer, `image import disk ${this.source} --format raw`)
    await this.type(peer, `vm create web --image disk --memory ${this.memoryMiB}MiB --host ${peer.name}`)
    await this.rewrite(peer)
  }
}

export async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const beganMs = performance.now()
  await work()
  return (performance.now() - beganMs) / 1_000
}

/** Returns the CPU time of all processes and of the kernel, without idle time and waits for disks. */
function machineSeconds(): number {
  const [, user = 0, nice = 0, system = 0, , , irq = 0, softirq = 0] = readFileSync('/proc/stat', 'utf8')
    .split(/\s+/, 8)
    .map(Number)
  return (user + nice + system + irq + softirq) / 100
}
