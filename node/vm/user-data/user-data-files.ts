/** Port and adapter: cloud-init user data of the VMs on this host, one file each, readable by the owner only. */
import { mkdirSync, readdirSync, statSync } from 'node:fs'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { VmId } from '../../../protocols/ids.ts'
import type { Done } from '../../../protocols/outcome.ts'
import { PARTIAL, writeWhole } from '../../../storage/files/system/durable.ts'
import { answer } from '../../../storage/images/answer-promise.ts'

export type UserDataFiles = {
  /** Stores a VM's user data, and calls `done` once the file is synced. */
  put(vm: VmId, text: string, done: Done<void>): void
  /** Reads a VM's user data, which is undefined if the VM has none. */
  get(vm: VmId, done: Done<string | undefined>): void
  remove(vm: VmId, done: Done<void>): void
  /** The files of cloud-init user data that existed when this peer started, with their modification times. */
  readonly found: readonly { readonly vm: VmId; readonly atMs: number }[]
}

const MODE = 0o600

export function openUserData(folder: string): UserDataFiles {
  mkdirSync(folder, { recursive: true, mode: 0o700 })
  const pathOf = (vm: VmId): string => join(folder, vm)
  const ifMissing = (error: NodeJS.ErrnoException): undefined => {
    if (error.code !== 'ENOENT') throw error
  }
  return {
    put: (vm, text, done) => answer(done, () => writeWhole(pathOf(vm), (file) => file.writeFile(text), MODE)),
    get: (vm, done) => answer(done, () => readFile(pathOf(vm), 'utf8').catch(ifMissing)),
    remove: (vm, done) => answer(done, () => rm(pathOf(vm), { force: true })),
    found: readdirSync(folder).flatMap((vm) =>
      vm.endsWith(PARTIAL) ? [] : [{ vm, atMs: statSync(pathOf(vm)).mtimeMs }],
    ),
  }
}
