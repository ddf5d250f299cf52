/** The driver of containers on real disks, without a peer. Needs root. */
import { execFileSync } from 'node:child_process'
import { appendFileSync, mkdirSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { textOf } from '../../../../node/base/files.ts'
import { machineFolder, readRecord } from '../../../../node/drivers/common/machine-folder.ts'
import { type ContainerDriver, containerDriver } from '../../../../node/drivers/container/driver.ts'
import type { Machine, MachineEvent } from '../../../../node/drivers/guests.ts'
import type { CommandResult } from '../../../../node/drivers/guest-port.ts'
import { openDisks } from '../../../../node/drivers/qemu/disks/disks.ts'
import { qemuImageReader } from '../../../../node/drivers/qemu/image-reader.ts'
import type { DiskFile, QemuMachine } from '../../../../node/drivers/qemu/machine.ts'
import { MIB } from '../../../../node/vm/disk-slots.ts'
import type { DiskState } from '../../../../protocols/disk-state.ts'
import { must } from '../../../../protocols/outcome.ts'
import { openChunkStore } from '../../../../storage/files/chunks/chunk-store.ts'
import { importImage } from '../../../../storage/files/import/ingest.ts'
import { openManifestStore } from '../../../../storage/files/manifests/manifest-store.ts'
import { toPromise } from '../../../../storage/images/answer-promise.ts'
import { encodeSettings, SETTINGS_BYTES } from '../../../../storage/images/container-settings.ts'
import { freshVms, machineConfig } from '../qemu/machines.ts'

export type ContainerHost = Awaited<ReturnType<typeof openHost>>

/** @param tree The root file system of all its containers. */
export async function openHost(folder: string, tree: string) {
  mkdirSync(folder, { recursive: true })
  const chunks = must(await openChunkStore(join(folder, 'chunks')))
  const stores = { chunks, manifests: must(await openManifestStore(join(folder, 'manifests'))) }
  const imported = async (name: string, write: (path: string) => void): Promise<string> => {
    const path = join(folder, name)
    write(path)
    return must(await importImage({ path, format: 'raw' }, qemuImageReader(folder), stores)).manifest.image
  }
  const image = await imported('image', (path) => writeImage(path, tree))
  const blank = await imported('blank', (path) => writeFileSync(path, Buffer.alloc(MIB)))
  const disks = await openDisks({
    ...stores,
    folder: join(folder, 'disks'),
    runningGuest: (vm) => driver.runningGuest(vm),
  })
  const events: MachineEvent[] = []
  const open = (seen = stores): ContainerDriver => {
    const opened = containerDriver({ disks }, { folder, stores: seen })
    opened.guests.onEvent((event) => events.push(event))
    return opened
  }
  let driver: ContainerDriver = open()
  // The driver's own timers keep no process alive.
  const alive = setInterval(() => {}, 60_000)
  const kill = (vm: string): Promise<void> => toPromise((done) => driver.guests.kill(vm, done))
  return {
    disks,
    events,
    sources: [
      { image, bytes: 1 },
      { image: blank, bytes: 256 * MIB },
    ],
    kill,
    driver: () => driver,
    reopen: (seen = stores) => (driver = open(seen)),
    emptyStores: async () => ({ chunks, manifests: must(await openManifestStore(join(folder, 'empty'))) }),
    groupsOf: async (vm: string) =>
      (await readRecord(machineFolder(join(folder, 'containers'), vm)))?.groups ?? [],
    /** With a volume at each of `mounts`. */
    async machine(spec: object, mounts: readonly object[] = [], state?: DiskState): Promise<QemuMachine> {
      const vm = freshVms()(1)
      const writable = [{}, ...mounts].map((each) => ({ sizeMiB: 256, ...each }))
      const sources = state ?? [
        { image, bytes: 1 },
        ...writable.map(({ sizeMiB }) => ({ image: blank, bytes: sizeMiB * MIB })),
      ]
      const written = [{ image: 'app' }, ...writable].map((each) => ({ mountable: true, ...each }))
      return machineConfig({
        vm,
        disks: await toPromise<DiskFile[]>((done) => disks.prepare(vm, sources, done)),
        spec: { runtime: 'container', memoryMiB: 64, nics: [], disks: written, ...spec },
      })
    },
    async start(machine: QemuMachine): Promise<Machine> {
      const files = await toPromise<DiskFile[]>((done) => disks.prepare(machine.vm, [], done))
      return toPromise((done) => driver.guests.start({ ...machine, disks: files }, done))
    },
    async sh({ name, vm }: QemuMachine, line: string): Promise<string> {
      const command = { path: 'sh', args: ['-c', line], input: new Uint8Array(0) }
      const { errors, output } = await toPromise<CommandResult>(
        (done) => void driver.health?.run({ id: vm, name }, command, done),
      )
      return Buffer.concat([output, errors]).toString().trim()
    },
    log: (vm: string): string => textOf(join(folder, 'containers', vm, 'serial.log')),
    /** The keeper, `unshare`, the supervisor, and its children: the storage daemon first, the command last. */
    processes(vm: string): number[] {
      const family = (pid: number, depth: number): number[] => [
        pid,
        ...(depth === 0
          ? []
          : (textOf(`/proc/${pid}/task/${pid}/children`).match(/\d+/g) ?? []).flatMap((each) =>
              family(Number(each), depth - 1),
            )),
      ]
      const [keeper, , guest] = textOf(join(folder, 'containers', vm, 'process')).split(' ')
      if (guest === undefined) throw new Error(`${vm} has no processes`)
      return [Number(keeper), ...family(Number(guest), 2)]
    },
    async close(): Promise<void> {
      await driver.close()
      driver = open()
      for (const { vm } of await toPromise<Machine[]>((done) => driver.guests.inspect(done))) await kill(vm)
      await chunks.close()
      clearInterval(alive)
    },
  }
}

function writeImage(path: string, tree: string): void {
  execFileSync('mkfs.erofs', ['--quiet', path, tree])
  truncateSync(path, (Math.ceil(statSync(path).size / MIB) + 1) * MIB - SETTINGS_BYTES)
  const command = ['sh', '-c', 'trap "exit 0" TERM; echo started; sleep 1000000 & wait']
  const empty = {
    entrypoint: [],
    env: [],
    volumes: [],
    users: [],
    groups: [],
    user: '',
    workdir: '',
    stopSignal: '',
  }
  appendFileSync(
    path,
    encodeSettings({ godwitContainer: 1, arch: 'x86-64', system: false, command, ...empty }) ?? '',
  )
}
