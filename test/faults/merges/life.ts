/**
 * The life of a VM's disk on a small file system, with one fault at one of its steps. A step is a call that changes files, a command to
 * QEMU, or the start of a program. The guest writes between steps. What was acknowledged goes to standard output, a line of JSON each.
 */
import childProcess, { execFileSync } from 'node:child_process'
import {
  closeSync,
  fsyncSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statfsSync,
  writeSync,
} from 'node:fs'
import promises from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { exit } from '../../../protocols/exit.ts'
import { random } from '../../../simulator/random.ts'
import { SHUT_DOWN } from '../../lab/volatile-disk.ts'
import { HeldHost, KIB, MIB, type Write } from '../../node/drivers/qemu/held-host.ts'
import { BALLAST, type Fact, GUEST_MIB, type Order, VM } from './terms.ts'

const { at, fault, folder, image, kept, life, scratch, seed } = JSON.parse(process.argv[2] ?? '') as Order
const dice = random(seed, 'life')
const tell = (fact: Fact): void => void writeSync(1, `${JSON.stringify(fact)}\n`)
const filler = join(folder, 'filler')
let steps = 0
let calls = 0
let isFull = false
let isCounting = false
let writing: Promise<void> = Promise.resolve()
let host: HeldHost

function write(writes: readonly Write[]): Promise<void> {
  return (writing = writing.then(async () => {
    if (isFull) return
    tell({ begun: writes })
    await host.write(VM, writes)
    tell({ flushed: true })
  }))
}

const page = (): Write => ({
  at: dice.below(GUEST_MIB * 256) * 4 * KIB,
  bytes: 4 * KIB,
  seed: dice.below(1e6),
})

function strike(): void {
  tell({ struck: true })
  if (fault === 'full') {
    isFull = true
    const { bavail, bsize } = statfsSync(folder)
    childProcess.spawnSync('fallocate', ['-l', String(bavail * bsize), filler])
    return void childProcess.spawnSync('dd', [
      'if=/dev/zero',
      `of=${filler}`,
      'bs=4k',
      'oflag=append',
      'conv=notrunc',
    ])
  }
  // The kernel has written some files of its own accord, and others not.
  for (const file of readdirSync(folder, { recursive: true, withFileTypes: true }))
    if (file.isFile() && dice.chance(seed % 2 === 0 ? 0 : 0.5))
      try {
        const handle = openSync(join(file.parentPath, file.name), 'r')
        fsyncSync(handle)
        closeSync(handle)
      } catch {
        // It was renamed meanwhile.
      }
  execFileSync('perl', ['-e', SHUT_DOWN, folder])
  endChildren()
  process.kill(process.pid, 'SIGKILL')
}

/** The process that writes a base outlives its peer by a minute, and would keep the file system busy. */
function endChildren(): void {
  const children = readFileSync(`/proc/self/task/${process.pid}/children`, 'latin1').match(/\d+/g) ?? []
  for (const pid of children) process.kill(Number(pid), 'SIGKILL')
}

async function step(): Promise<void> {
  if (!isCounting) return
  const own = ++steps
  if (own % 8 === 0 && host.qmpOf(VM) !== undefined) await write([page()])
  // A guest that finds the disk full is paused, so none of its writes is in progress then.
  if (own === at) await (fault === 'full' ? (writing = writing.then(strike)) : strike())
}

/** @param every So many calls are one step. */
function counted(object: object, names: readonly string[], every = 1): void {
  const methods = object as Record<string, (...args: unknown[]) => Promise<unknown>>
  for (const name of names) {
    const original = methods[name]
    methods[name] = async function (this: unknown, ...args) {
      if (every === 1 || ++calls % every === 0) await step()
      return original?.apply(this, args)
    }
  }
}

const handle = await promises.open(import.meta.filename)
counted(Object.getPrototypeOf(handle) as object, ['sync', 'datasync', 'truncate'])
counted(Object.getPrototypeOf(handle) as object, ['write', 'writev'], 64)
await handle.close()
counted(promises, ['rename', 'link', 'unlink'])
syncBuiltinESMExports()

/** After a full disk it has room again, and the same process goes on. */
async function outlasting<T>(work: () => Promise<T>): Promise<T> {
  for (let tries = 0; ; tries++)
    try {
      return await work()
    } catch (error) {
      if (fault !== 'full' || steps < at || tries > 2) throw error
    } finally {
      if (isFull) for (const file of [filler, join(folder, BALLAST.name)]) rmSync(file)
      isFull = false
      if (host.hasGarbage) await host.collect()
      host.hasGarbage = false
    }
}

async function point(): Promise<void> {
  tell({ capturing: true })
  tell({ point: await outlasting(() => host.point(VM)) })
}

host = await HeldHost.open(join(folder, 'host'), { scratch })
for (const each of kept) host.kept.add(each)
if (life === 'made') {
  isCounting = true
  await outlasting(() => host.prepare(VM, image))
} else {
  await host.start(VM, image)
  counted(host.qmpOf(VM) as object, ['execute'])
  isCounting = true
  await outlasting(() => host.holdBases())
  await write([{ at: 4 * MIB, bytes: 14 * MIB, seed: 11 }, ...Array.from({ length: 40 }, page)])
  await point()
  await outlasting(() => host.merge(VM))
  await write([
    { at: 6 * MIB, bytes: 10 * MIB },
    { at: 20 * MIB, bytes: 12 * MIB, seed: 12 },
    ...Array.from({ length: 40 }, page),
  ])
  tell({ merges: await outlasting(() => host.merge(VM)) })
  await point()
}
isCounting = false
tell({ steps })
await writing
await host.close()
endChildren()
exit(0)
