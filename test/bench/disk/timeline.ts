/** Notes when a host makes points and merges of a VM's disk. It watches the host's files, because questions would cost the peer CPU time. */
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { layerName, type Layers } from '../../../node/drivers/qemu/disks/files/layers.ts'
import type { DiskRecord } from '../../../node/drivers/qemu/disks/folder/records.ts'
import type { Commit } from './load.ts'

const MIB = 1024 ** 2
const LOOK_MS = 100
const SLOWEST_COMMITS = 12

export class Timeline {
  /** The number of merges that have ended. */
  merges = 0
  state: Layers['state'] = 'merged'
  readonly #folder: string
  readonly #cpuSeconds: () => number
  readonly #timer: NodeJS.Timeout
  #events: { readonly atMs: number; readonly text: string }[] = []
  #isCapturing = false
  #frozenBytes = 0

  /** @param folder The folder of the VM's disks. */
  constructor(folder: string, cpuSeconds: () => number) {
    this.#folder = folder
    this.#cpuSeconds = cpuSeconds
    this.#timer = setInterval(() => this.#look(), LOOK_MS)
  }

  get overlayBytes(): number {
    return this.#allocatedBytes('disk0.qcow2')
  }

  note(text: string): void {
    this.#events.push({ atMs: Date.now(), text: `${text} (CPU ${this.#cpuSeconds().toFixed(1)} s)` })
  }

  /** Returns a line for each event since `beganMs`, with the slowest of these commits among them. */
  lines(beganMs: number, commits: readonly Commit[]): string[] {
    const slowest = commits
      .toSorted((a, b) => b.tookMs - a.tookMs)
      .slice(0, SLOWEST_COMMITS)
      .map(({ atMs, tookMs }) => ({ atMs, text: `    a commit takes ${tookMs.toFixed(0)} ms` }))
    return [...this.#events.filter(({ atMs }) => atMs >= beganMs), ...slowest]
      .toSorted((a, b) => a.atMs - b.atMs)
      .map(({ atMs, text }) => `${((atMs - beganMs) / 1_000).toFixed(1).padStart(7)}  ${text}`)
  }

  close(): void {
    clearInterval(this.#timer)
  }

  #look(): void {
    const isCapturing = readdirSync(dirname(this.#folder)).some((name) => name.includes('.frozen'))
    if (isCapturing !== this.#isCapturing) this.note(isCapturing ? 'a point begins' : 'the point ends')
    this.#isCapturing = isCapturing

    const { disks } = JSON.parse(readFileSync(join(this.#folder, 'disks.json'), 'utf8')) as DiskRecord
    const { number = 0, state = 'merged' } = disks[0]?.layers ?? {}
    const frozenBytes = this.#allocatedBytes(layerName(0, number))
    const left = `${(frozenBytes / MIB).toFixed(0)} MiB in the frozen overlay`
    if (state !== this.state) this.note(`merge ${number} is ${state}, with ${left}`)
    else if (state === 'taken' && frozenBytes < this.#frozenBytes - MIB) this.note(`a step leaves ${left}`)
    this.merges = state === 'merged' ? number : number - 1
    this.state = state
    this.#frozenBytes = frozenBytes
  }

  #allocatedBytes(name: string): number {
    return 512 * (statSync(join(this.#folder, name), { throwIfNoEntry: false })?.blocks ?? 0)
  }
}
