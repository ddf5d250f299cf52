/**
 * The control group of all containers that reserve less than their limit. Linux kills the largest process first and
 * ignores reservations, so without a common limit it would end a QEMU. Their storage daemons are outside the group.
 */
import { existsSync, readdirSync, rmdirSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { MIB } from '../../vm/disk-slots.ts'
import { idle, turns } from '../common/waits.ts'
import type { HeldMemory } from '../driver.ts'
import { groupsNamed, isUnified, killGroups, unlessGone, usageIn } from './groups.ts'

/** The memory of a container's supervisor, storage daemon and NAT. */
const HELPERS_MIB = 16
/** Even on a host whose VMs have all its memory, the group can hold what its containers need to start. */
const LIMIT_MIB_MIN = 32
/** The group's CPU weight under cgroup v2, where a slice of systemd has 100. */
const CPU_WEIGHT = '50'
/** The most containers that are killed for one lower limit. */
const KILLS_MAX = 64

/** @param allMiB The host's memory, less what it keeps for itself. */
export const sharedLimitMiB = (allMiB: number, { ownMiB, reservedMiB, sharers }: HeldMemory): number =>
  Math.max(LIMIT_MIB_MIN, reservedMiB, allMiB - ownMiB - sharers * HELPERS_MIB)

export class SharedMemory {
  readonly name: string
  readonly #limitMiB: () => number
  readonly #onKill: (group: string) => void
  readonly #folders: readonly string[]
  readonly #inTurn = turns()
  #writtenMiB: number | undefined

  /** @param onKill Gets the name of a container's group just before that container is killed. */
  constructor(name: string, limitMiB: () => number, onKill: (group: string) => void) {
    this.name = name
    this.#limitMiB = limitMiB
    this.#onKill = onKill
    this.#folders = groupsNamed(name).folders
  }

  /** Gives the group its present limit, if it exists or `mustExist` is set. */
  limit(mustExist = false): Promise<void> {
    return this.#inTurn(async () => {
      const folder = this.#folders.find(
        (each) => isUnified() || existsSync(join(dirname(each), 'memory.limit_in_bytes')),
      )
      if (folder === undefined || !(mustExist || existsSync(folder))) return
      if (!existsSync(folder)) await this.#make(folder)
      const limitMiB = this.#limitMiB()
      if (limitMiB === this.#writtenMiB) return
      await (isUnified()
        ? writeFile(join(folder, 'memory.max'), `${limitMiB * MIB}`)
        : this.#limitV1(folder, limitMiB))
      this.#writtenMiB = limitMiB
    })
  }

  async #make(folder: string): Promise<void> {
    this.#writtenMiB = undefined
    if (isUnified()) await writeFile(join(dirname(folder), 'cgroup.subtree_control'), '+cpu +memory')
    await mkdir(folder, { recursive: true })
    if (!isUnified()) return
    await writeFile(join(folder, 'cpu.weight'), CPU_WEIGHT)
    // The containers' own `memory.low` counts only up to that of this group.
    await writeFile(join(folder, 'memory.low'), 'max')
  }

  /** Version 1 refuses a limit below the group's use, instead of killing. */
  async #limitV1(folder: string, limitMiB: number): Promise<void> {
    for (let kills = 0; ; kills++) {
      try {
        return await writeFile(join(folder, 'memory.limit_in_bytes'), `${limitMiB * MIB}`)
      } catch (error) {
        const members = readdirSync(folder, { withFileTypes: true }).filter((each) => each.isDirectory())
        const [largest] = members
          .map(({ name }) => join(folder, name))
          .toSorted((a, b) => usageIn([b]).memoryBytes - usageIn([a]).memoryBytes)
        const isBusy = (error as NodeJS.ErrnoException).code === 'EBUSY'
        if (!isBusy || largest === undefined || kills === KILLS_MAX) throw error
        this.#onKill(basename(largest))
        killGroups([largest])
        await idle(100)
      }
    }
  }

  /** Removes the group if no container is in it. */
  remove(): void {
    for (const folder of this.#folders) unlessGone(() => rmdirSync(folder))
  }
}
