/**
 * Implements `Copies`, the synchronous copies on a standby, for QEMU. A copy is a folder `disks/copies/<vm>.<n>/` with
 * the same files as a VM's disks (../disks/disks.ts), plus copy.json. If a VM has two such folders, the higher number
 * counts. `promote` renames the folder, after which copy.json is ignored. While a copy is open, a daemon with the
 * folder `machines/<vm>.copy/` takes its writes (copy-daemon.ts).
 *
 *   whole in its files ──open: snapshots, then copy.json──▶ whole in its snapshots ──open──▶ the same snapshots
 *            ▲◀───────── settle: copy.json, then the snapshots are deleted ──┘
 *
 * Invariant: copy.json says whether the consistent ("whole") content is in the files or in their snapshots, and is
 * synced before the other of the two changes.
 */
import { randomBytes } from 'node:crypto'
import { statSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { z } from 'zod'
import { GodwitError } from '../../../../protocols/errors.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { point as pointShape, type Point } from '../../../../protocols/points.ts'
import { jsonWithSum, readJsonWithSum } from '../../../../storage/checksums.ts'
import { writeWhole } from '../../../../storage/files/system/durable.ts'
import { diskIn, isGap } from '../../../vm/disk-slots.ts'
import { poolIn } from '../../../vm/pools.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import type { Copies, Copy, CopyAddress } from '../../pairing.ts'
import type { WithWriter } from '../disks/folder/inventory.ts'
import { neededBy } from '../disks/folder/records.ts'
import type { QemuDisks } from '../disks/disks.ts'
import type { Writer } from '../disks/merging/graph.ts'
import { outgrownBy } from '../disks/files/layers.ts'
import { diskPath } from '../disks/files/overlays.ts'
import { wrongState } from '../../common/failures.ts'
import { readJson } from '../../common/host-files.ts'
import { type MachineFolder, machineFolder } from '../../common/machine-folder.ts'
import { turns, turnsByKey, withDone } from '../../common/waits.ts'
import { endDaemon, type Exported, isServing, startDaemon, withDaemon, writerOf } from './copy-daemon.ts'
import { applySnapshots, deleteServedSnapshots, deleteSnapshots, takeSnapshots } from './copy-snapshots.ts'
import { unpackState } from '../../../vm/firmware-state.ts'

const RECORD = 'copy.json'

const recordSchema = z.object({
  version: z.literal(1),
  id: z.string(),
  point: z.unknown().transform((value) => pointShape(value, 'point')),
  /**
   * Where the synchronous copy's consistent content is. With `point` its files still equal the recovery point from
   * which it was made. With `snapshots` it is in their internal snapshots. With `files` it is in the files, which have
   * received synchronous writes.
   */
  whole: z.enum(['point', 'snapshots', 'files']),
  /** The time from which the copy's consistent disk content dates, or an earlier time. */
  atMs: z.number(),
  /**
   * The id of the latest session in which the copy receives the guest's writes. The session is open while the copy's
   * qemu-storage-daemon runs.
   */
  session: z.string().optional(),
  /** The firmware variables in base64, if they are newer than the recovery point's variables. */
  variables: z.string().optional(),
})

type CopyRecord = z.infer<typeof recordSchema>
/** A synchronous copy that this host stores: the name of its folder, and its copy.json. */
type Held = { readonly name: string; readonly record: CopyRecord }

type Options = {
  /** The folder that contains the machine folders. */
  readonly machines: string
  readonly disks: QemuDisks
  /** The ports on which the daemons of synchronous copies may listen, from the configuration key `copyPorts`. */
  readonly ports: string
}

/** Returns the address at which a peer can reach this host. */
type AddressFor = (peer: PeerId) => Promise<string>

/**
 * Loads the synchronous copies of VMs' disks that this host keeps as a standby. Returns a function that completes the
 * setup, because the network is opened later.
 */
export async function openCopies(options: Options): Promise<(addressFor: AddressFor) => Copies> {
  const files = new CopyFiles(options)
  const inTurn = turnsByKey<VmId>()
  const inTurnToMake = turnsByKey<VmId>()
  const inTurnToLoad = turns()
  const withWriter: WithWriter = (name, work) => {
    const vm = name.slice(0, name.indexOf('.'))
    return inTurn(vm, () => files.withWriter(vm, name, work))
  }
  options.disks.copies.follow(withWriter, () => inTurnToLoad(() => files.load()))
  await inTurnToLoad(() => files.load())
  return (addressFor) => ({
    of: (vm) => files.describe(vm),
    all: () => [...files.held.keys()].flatMap((vm) => files.describe(vm) ?? []),
    // The creation of synchronous copies does not share the queue of their other operations. Writing a backing file may
    // take hours, and a `close` of the earlier copy must not wait for that.
    create: withDone((id: string, point: Point) =>
      inTurnToMake(point.vm, async () => {
        const made = await files.make(id, point)
        await inTurn(point.vm, () => files.replace(point.vm, made))
      }),
    ),
    open: withDone((vm: VmId, to: PeerId) => inTurn(vm, async () => files.open(vm, await addressFor(to)))),
    settle: withDone((vm: VmId, session: string) => inTurn(vm, () => files.settle(vm, session))),
    keepVariables: withDone((vm: VmId, id: string, variables: Uint8Array) =>
      inTurn(vm, () => files.keepVariables(vm, id, variables)),
    ),
    check: withDone((vm: VmId) => inTurn(vm, () => options.disks.copies.check(files.needed(vm).name))),
    close: withDone((vm: VmId) => inTurn(vm, () => files.close(vm))),
    promote: withDone((vm: VmId, variables: Uint8Array | undefined) =>
      inTurn(vm, () => files.promote(vm, variables)),
    ),
    capture: withDone(async (vm: VmId) => options.disks.copies.capture(files.needed(vm).name)),
    remove: withDone((vm: VmId) => inTurn(vm, () => files.replace(vm, undefined))),
  })
}

class CopyFiles {
  readonly held = new Map<VmId, Held>()
  readonly #options: Options
  readonly #disks: QemuDisks['copies']
  /**
   * The cached time of the last write to each standby copy in a storage pool, by folder name. `describe` refreshes it
   * in the background, because a pool is never read synchronously.
   */
  readonly #written = new Map<string, { atMs: number; asking: Promise<void> | undefined }>()
  #lastNumber = 0

  constructor(options: Options) {
    this.#options = options
    this.#disks = options.disks.copies
  }

  /**
   * Reads the records of this standby's synchronous copies, at startup and whenever a storage pool is available again.
   * A folder with a damaged record is ignored, and stays until the VM gets another copy.
   */
  async load(): Promise<void> {
    for (const name of this.#disks.names().toSorted((a, b) => numberOf(a) - numberOf(b))) {
      const earlier = this.held.get(name.slice(0, name.indexOf('.')))
      if (earlier !== undefined && numberOf(earlier.name) >= numberOf(name)) continue
      this.#lastNumber = Math.max(this.#lastNumber, numberOf(name))
      const record = await readJson(join(this.#disks.folder(name), RECORD), recordSchema, (text) =>
        readJsonWithSum(text, []),
      )
      if (record === undefined) continue
      // A crash may leave an older synchronous copy of the VM behind. A failure to delete it is ignored, so that it
      // keeps no guest from starting.
      if (earlier !== undefined) await this.#delete(record.point.vm, [earlier.name]).catch(() => {})
      this.held.set(record.point.vm, { name, record })
      if (this.#disks.isPooled(name)) await this.#askWritten({ name, record })
    }
  }

  describe(vm: VmId): Copy | undefined {
    const held = this.held.get(vm)
    if (held === undefined) return undefined
    const { id, point } = held.record
    const disks = this.#disks.disksOf(held.name) ?? []
    const momentOf = (): number => this.#momentOf(held)
    if (this.#disks.isPooled(held.name)) void this.#askWritten(held)
    // `atMs` is computed on demand, because copies are listed several times a second and their times are seldom read.
    return {
      vm,
      id,
      point,
      neededImages: neededBy(disks),
      outgrown: disks.flatMap(outgrownBy),
      get atMs() {
        return momentOf()
      },
    }
  }

  #momentOf(held: Held): number {
    const { atMs, whole } = held.record
    if (whole !== 'files') return atMs
    if (this.#disks.isPooled(held.name))
      return Math.floor(Math.max(atMs, this.#written.get(held.name)?.atMs ?? 0))
    const times = this.#exported(held).map(
      ({ path }) => statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0,
    )
    return Math.floor(Math.max(atMs, ...times))
  }

  #askWritten(held: Held): Promise<void> {
    const written = this.#written.get(held.name) ?? { atMs: 0, asking: undefined }
    this.#written.set(held.name, written)
    return (written.asking ??= Promise.all(this.#exported(held).map(({ path }) => stat(path)))
      .then((files) => void (written.atMs = Math.max(0, ...files.map(({ mtimeMs }) => mtimeMs))))
      .catch(() => {})
      .finally(() => (written.asking = undefined)))
  }

  needed(vm: VmId): Held {
    const held = this.held.get(vm)
    if (held === undefined) throw new GodwitError({ code: 'NOT_FOUND', what: 'synchronous copy', name: vm })
    return held
  }

  async make(id: string, point: Point): Promise<Held> {
    const name = `${point.vm}.${++this.#lastNumber}`
    const record = { version: 1, id, point, whole: 'point', atMs: point.atMs } as const
    const fill = (folder: string): Promise<void> => writeRecord(folder, record)
    await this.#disks.make(name, { state: point.disks, origin: id, pool: poolIn(point), fill })
    return { name, record }
  }

  /**
   * Makes `next` the VM's synchronous copy and deletes its older copies. Without `next`, all copies of the VM are
   * deleted.
   */
  async replace(vm: VmId, next: Held | undefined): Promise<void> {
    const below = next === undefined ? Infinity : numberOf(next.name)
    const earlier = this.#disks.names().filter((name) => name.startsWith(`${vm}.`) && numberOf(name) < below)
    // The new folder already has its final name, so it would count as the VM's synchronous copy after a crash too. But
    // a `remove` may have deleted it meanwhile.
    if (next !== undefined && this.#disks.disksOf(next.name) !== undefined) this.held.set(vm, next)
    await this.#delete(vm, earlier)
  }

  async #delete(vm: VmId, names: readonly string[]): Promise<void> {
    if (names.length > 0) await this.close(vm)
    for (const name of names) await this.#disks.remove(name).finally(() => this.#forgetIfGone(vm))
  }

  #forgetIfGone(vm: VmId): void {
    const names = this.#disks.names()
    if (!names.includes(this.held.get(vm)?.name ?? '')) this.held.delete(vm)
    for (const name of this.#written.keys()) if (!names.includes(name)) this.#written.delete(name)
  }

  async open(vm: VmId, host: string): Promise<CopyAddress> {
    const held = this.needed(vm)
    await this.close(vm)
    await this.#disks.check(held.name)
    const disks = this.#exported(held)
    const atMs = this.#momentOf(held)
    if (held.record.whole !== 'snapshots') await takeSnapshots(disks)
    const address = { host, session: randomBytes(12).toString('hex'), key: randomBytes(32).toString('hex') }
    await this.#change(vm, { whole: 'snapshots', atMs, session: address.session })
    const terms = { ...address, disks, name: held.record.point.name, ports: this.#options.ports }
    return { ...address, port: await startDaemon(this.#daemonOf(vm), terms) }
  }

  async settle(vm: VmId, session: string): Promise<void> {
    const held = this.needed(vm)
    const daemon = this.#daemonOf(vm)
    const found = (await isServing(daemon)) ? held.record.session : undefined
    if (found !== session)
      throw new GodwitError({ code: 'STALE', what: 'the session', expected: session, found: found ?? 'none' })
    const wasSettled = held.record.whole === 'files'
    // A repeated call writes copy.json again, because the sync of the first call may have failed.
    await this.#change(vm, { whole: 'files', atMs: Date.now() })
    if (wasSettled) return
    // A failed deletion is ignored. Leftover snapshots only take space until the next `open` or `promote`.
    await withDaemon(daemon, vm, (qmp) => deleteServedSnapshots(qmp, this.#exported(held))).catch(() => {})
  }

  /**
   * Runs one step of an overlay's merge with the storage daemon that writes a synchronous copy, if that daemon runs
   * (`DiskSet.withWriter` in ../disks/merging/upkeep.ts).
   */
  async withWriter(
    vm: VmId,
    name: string,
    work: (writer: Writer | undefined) => Promise<void>,
  ): Promise<void> {
    const held = this.held.get(vm)
    const daemon = this.#daemonOf(vm)
    if (held?.name !== name) throw new GodwitError({ code: 'BUSY', vm, by: 'a new synchronous copy' })
    if (!(await isServing(daemon))) return work(undefined)
    await withDaemon(daemon, vm, async (qmp) => work(await writerOf(qmp, this.#exported(held))))
  }

  async keepVariables(vm: VmId, id: string, variables: Uint8Array): Promise<void> {
    if (this.needed(vm).record.id !== id)
      throw new GodwitError({ code: 'NOT_FOUND', what: 'synchronous copy', name: id })
    // The UEFI variables are validated here, because damaged variables would make the standby's takeover fail.
    unpackState(variables)
    await this.#change(vm, { variables: Buffer.from(variables).toString('base64') })
  }

  async close(vm: VmId): Promise<void> {
    const held = this.held.get(vm)
    await endDaemon(this.#daemonOf(vm), held?.record.point.name ?? vm)
    if (held !== undefined && this.#disks.isPooled(held.name)) await this.#askWritten(held)
  }

  async promote(vm: VmId, ofPoint: Uint8Array | undefined): Promise<void> {
    const held = this.needed(vm)
    const { name, record } = held
    const variables = record.variables === undefined ? ofPoint : Buffer.from(record.variables, 'base64')
    if (this.#options.disks.has(vm))
      throw wrongState(record.point.name, 'on this host with disks of its own', 'taken over')
    await this.close(vm)
    await this.#disks.check(name)
    if (record.whole === 'snapshots') {
      await applySnapshots(this.#exported(held))
      await this.#change(vm, { whole: 'files' })
    }
    await deleteSnapshots(this.#exported(held))
    await this.#disks
      .promote(name, vm, { origin: record.id, variables })
      .finally(() => this.#forgetIfGone(vm))
  }

  async #change(vm: VmId, change: Partial<CopyRecord>): Promise<void> {
    const { name, record: before } = this.needed(vm)
    const record = { ...before, ...change }
    await writeRecord(this.#disks.folder(name), record)
    this.held.set(vm, { name, record })
  }

  /** Returns the synchronous copy's disks that the guest can write, which excludes CD-ROMs and unused slots. */
  #exported({ name, record: { point } }: Held): Exported[] {
    const spec = specOf(point)
    const folder = this.#disks.folder(name)
    return point.disks.flatMap((disk, slot) =>
      isGap(disk) || diskIn(spec, slot)?.media === 'cdrom' ? [] : [{ slot, path: diskPath(folder, slot) }],
    )
  }

  #daemonOf(vm: VmId): MachineFolder {
    return machineFolder(this.#options.machines, `${vm}.copy`)
  }
}

/** Returns the number in a folder name `<vm>.<n>`. A VM id contains no dot. */
const numberOf = (name: string): number => Number(name.slice(name.indexOf('.') + 1)) || 0

const writeRecord = (folder: string, record: CopyRecord): Promise<void> =>
  writeWhole(join(folder, RECORD), (file) => file.writeFile(jsonWithSum(record)), 0o600)
