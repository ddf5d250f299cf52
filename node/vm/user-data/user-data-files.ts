/** Port and adapter: cloud-init user data of the VMs on this host, one file each, readable by the owner only. */
import { mkdirSync, readdirSync, statSync } from 'node:fs'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { VmId } from '../../../protocols/ids.ts'
import type { Done } from '../../../protocols/outcome.ts'
import { PARTIAL, writeWhole } from '../../../storage/files/system/durable.ts'
import { ifMissing } from '../../../storage/files/system/missing.ts'
import { answer } from '../../../storage/images/answer-promise.ts'

export type UserDataFiles = {
  /** Stores a VM's user data, and calls `done` once the file is synced. */
  put(vm: VmId, text: string, done: Done<void>): void
  /** Reads a VM's user data, which is undefined if the VM has none. */
  get(vm: VmId, done: Done<string | undefined>): void
  remove(vm: VmId, done: Done<void>): void
  /** Returns the VMs that have user data here, each with the time at which it was written. */
  stored(): ReadonlyMap<VmId, number>
}

const MODE = 0o600

export function openUserData(folder: string): UserDataFiles {
  mkdirSync(folder, { recursive: true, mode: 0o700 })
  const pathOf = (vm: VmId): string => join(folder, vm)
  const names = readdirSync(folder).filter((name) => !name.endsWith(PARTIAL))
  const stored = new Map(names.map((vm) => [vm, statSync(pathOf(vm)).mtimeMs]))
  return {
    put: (vm, text, done) =>
      answer(done, async () => {
        await writeWhole(pathOf(vm), (file) => file.writeFile(text), MODE)
        stored.set(vm, statSync(pathOf(vm)).mtimeMs)
      }),
    get: (vm, done) => answer(done, () => readFile(pathOf(vm), 'utf8').catch(ifMissing(undefined))),
    remove: (vm, done) =>
      answer(done, async () => {
        await rm(pathOf(vm), { force: true })
        stored.delete(vm)
      }),
    stored: () => stored,
  }
}
