/**
 * Implements the disk interface (node/drivers/disks.ts) for QEMU. Each disk is a qcow2 overlay on a raw base file,
 * which is written once for each image (files/base-files.ts). Disks of VMs that are moving here are made by
 * folder/staged-disks.ts.
 *
 *   held/                      the chunk store's links to files of this folder (storage/files/in-place/held-files.ts)
 *   id                         tells this folder from another one at its path (folder/folder-id.ts)
 *   bases/<image>.raw          deleted with the last overlay that is based on it
 *   vms/<vm>/disk<n>.qcow2     the disks of a VM, with disks.json, its UEFI variables and its TPM (../firmware/firmware-files.ts)
 *   kept/<vm>.<label>/         a kept copy, with the same files
 *   copies/<vm>.<n>/           a synchronous copy of a VM of another host, with the same files (../pairing/copies.ts)
 *
 * Each pool has such a folder too (folder/folders.ts).
 *
 * Until a disk is merged (files/layers.ts), `image` in disks.json is the image of its base file: earlier versions
 * delete bases that no disks.json names.
 *
 * Invariant: each of these files and folders is complete or does not exist. It is written under another name, which
 * contains PARTIAL, then renamed.
 */
import { basename } from 'node:path'
import type { DiskLabels } from '../../../../protocols/disk-label.ts'
import { type DiskState, imagesOf } from '../../../../protocols/disk-state.ts'
import { failureOf } from '../../../../protocols/errors.ts'
import type { ImageId, VmId } from '../../../../protocols/ids.ts'
import { ALWAYS_THERE } from '../../../../storage/files/system/mount.ts'
import type { Landing } from '../../../../storage/images/landing.ts'
import type { Manifest } from '../../../../storage/images/manifest.ts'
import type { DiskChange } from '../../../vm/disk-slots.ts'
import { answer, turnsByKey, withDone } from '../../common/waits.ts'
import type { Disks, KeptCopy, KeptChanges, KeptCopyDetails, Landings } from '../../disks.ts'
import type { Capture } from '../../driver.ts'
import { CaptureTurns } from './captures/capture-turns.ts'
import { Background } from './folder/background.ts'
import { capture, captureKept, deltasIn } from './captures/captures.ts'
import { checkCopy, makeCopy, type NewCopy, promoteCopy } from './folder/copy-disks.ts'
import { DiskFolders, type FoldersOptions } from './folder/folders.ts'
import { type Inventory, type Kind, vmOf, type WithWriter } from './folder/inventory.ts'
import { basesIn, changePool, checkPoolChange } from './folder/pool-change.ts'
import { madeFrom, neededBy } from './folder/records.ts'
import { checkRoom, ownBytes, usageOf } from './folder/room.ts'
import {
  archive,
  change,
  type Extras,
  type OpenDisks,
  prepare,
  remove,
  writeLabels,
} from './folder/vm-disks.ts'
import { checkTpm, variablesIn } from '../firmware/firmware-files.ts'
import type { DiskFile } from '../machine.ts'
import { outgrownBy } from './files/layers.ts'
import { diskPath, usedBytes } from './files/overlays.ts'
import type { Allowance, Disk } from './folder/staged-disks.ts'
import { ReadRecorders } from './files/read-recorder.ts'
import { keepChanges } from './folder/emptying.ts'

/**
 * The most data that is written into an overlay on a similar backing file while a guest waits for a disk from a recovery
 * point, about a second of work. A disk that differs more from every backing file gets its own.
 */
const NEAR_BYTES_MAX = 256 * 1024 ** 2

/** The failures of a change of pool that leave the disks as they were: the pool lacks room, or a sector cannot be read. */
const STAYING_CODES = ['QUOTA', 'DISK_FULL', 'CHUNK_MISSING', 'CHUNK_CORRUPT', 'IO']

/** The operations on the disks of synchronous copies. Each copy is identified by the name of its folder. */
type CopyDisks = {
  names(): string[]
  disksOf(name: string): readonly Disk[] | undefined
  folder(name: string): string
  /** Returns whether the synchronous copy is in a storage pool, whose file system may hang. */
  isPooled(name: string): boolean
  /**
   * Registers two callbacks, once. `withWriter` lets the merge of an overlay into its backing file change the files of
   * a synchronous copy. `load` reads the synchronous copies of a storage pool that has become available again.
   */
  follow(withWriter: WithWriter, load: () => Promise<void>): void
  /** Creates a synchronous copy, and resolves when its disks and their backing files are complete and synced. */
  make(name: string, copy: NewCopy): Promise<void>
  /**
   * Checks a synchronous copy's disks before a program opens them. If an earlier release has deleted a disk's base
   * file, this waits until that file is written again.
   */
  check(name: string): Promise<void>
  capture(name: string): Promise<DiskState>
  /**
   * Turns a synchronous copy on this host into the disks of `vm`.
   * @throws GodwitError ILLEGAL_STATE when the VM already has disks here.
   */
  promote(name: string, vm: VmId, extras: Extras): Promise<void>
  remove(name: string): Promise<void>
}

export type QemuDisks = Disks<DiskFile> & {
  readonly copies: CopyDisks
  readonly capture: Capture
  /** Returns the base files under a VM's overlays, with their images. */
  basesOf(vm: VmId): { readonly image: ImageId; readonly path: string }[]
  /** Returns whether a read of this base file would fail again, because data of its image has not been downloaded. */
  lacksData(base: string): boolean
  /** Registers, once, the functions that return the pool named in a VM's spec, and whether the VM is meant to be off. */
  follow(wishOf: DiskFolders['wishOf'], staysOff: (vm: VmId) => boolean): void
  /** Applies disk changes as `change` does, but while the guest runs. */
  changeOpen(vm: VmId, changes: readonly DiskChange[], open: OpenDisks): Promise<void>
}

export async function openDisks(options: FoldersOptions): Promise<QemuDisks> {
  const folders = new DiskFolders(options)
  await folders.load()
  let staysOff: (vm: VmId) => boolean = () => false
  const captures = new CaptureTurns()
  const changingPool = turnsByKey<VmId>()
  const background = new Background(folders, settle)
  const recorders = new ReadRecorders(folders.main.stores)
  const of = (vm: VmId): Inventory => folders.holding('vms', vm) ?? folders.main
  const disksOf = (vm: VmId): Disk[] | undefined => of(vm).vms.get(vm)
  /** Returns the folder that holds the VM's disks, or in which they will be created. */
  const homeOf = (vm: VmId): Inventory => folders.holding('vms', vm) ?? folders.wished(vm)

  /** Runs `work` on a set of disks while no merge and no change of pool runs on them. */
  const alone = <T>(kind: Kind, name: string, work: (here: Inventory) => Promise<T>): Promise<T> =>
    changingPool(name, () =>
      folders.in(kind, name, (here) => here.upkeep.without(name, () => here.inTurn(() => work(here)))),
    )

  /** Brings the disks of a VM whose guest is off into the pool of its spec. */
  function settle(vm: VmId): Promise<void> {
    return changingPool(vm, async () => {
      await keepOneCopy(vm)
      const from = folders.holding('vms', vm)
      const to = folders.wished(vm)
      if (from === undefined || from === to) return
      const undisturbed = (): Promise<void> =>
        from.upkeep.without(vm, () =>
          captures.run(vm, undefined, () => from.starts(vm, () => changePool(from, to, vm))),
        )
      await folders.making(to, 'vms', vm, () => folders.on(from, undisturbed))
    })
  }

  /**
   * Tries to move a VM's disks into the pool of its spec. If they cannot get there, the VM starts where they are. The
   * loop that changes pools reports the failure.
   */
  async function settleOrStay(vm: VmId): Promise<void> {
    try {
      await settle(vm)
    } catch (error) {
      // The guest must not start while its disks are in two pools. The two copies must stay equal, because either may
      // be kept.
      const isInOnePool = folders.all.filter(({ vms }) => vms.has(vm)).length === 1
      if (!isInOnePool || !STAYING_CODES.includes(failureOf(error).code)) throw error
    }
  }

  /**
   * Deletes the duplicate disks that remain when a change of pool is interrupted at its end. It first waits for an
   * abandoned change, which may still be deleting the old copy.
   */
  async function keepOneCopy(vm: VmId): Promise<void> {
    const holders = (): Inventory[] => folders.all.filter(({ vms }) => vms.has(vm))
    if (holders().length < 2) return
    for (const here of holders()) await folders.on(here, () => here.upkeep.without(vm, async () => {}))
    const kept = holders().find((here) => here === folders.wished(vm)) ?? holders()[0]
    for (const here of holders())
      if (here !== kept) await folders.on(here, () => here.inTurn(() => remove(here, vm)))
  }

  /** Nobody waits for a VM that stays off, so all its changes go into an overlay, unless it is started meanwhile. */
  function allowanceOf(vm: VmId): Allowance {
    if (!staysOff(vm)) return { bytesMax: NEAR_BYTES_MAX }
    return { mayWrite: (leftBytes) => staysOff(vm) || leftBytes <= NEAR_BYTES_MAX }
  }

  async function ready(vm: VmId, state: DiskState, extras: Extras): Promise<DiskFile[]> {
    if (folders.all.length > 1) await settleOrStay(vm)
    return folders.making(homeOf(vm), 'vms', vm, async (here) => {
      // A failure to make the disks in advance is ignored, because `prepare` then creates the disks or reports the
      // cause.
      const isComplete = !state.some(({ image }) => here.bases.isIncomplete(image))
      if (extras.origin !== undefined && !here.vms.has(vm) && isComplete)
        await here.stage(vm, state, allowanceOf(vm)).catch(() => {})
      const inTurn = (): Promise<DiskFile[]> => here.inTurn(() => prepare(here, vm, state, extras))
      if (here.vms.has(vm) || here.staged.find(vm, state) !== undefined) return inTurn()
      // The backing files are opened outside the disk folder's queue. That takes minutes on a nearly full host, and
      // other VMs must not wait for it.
      await here.id.check()
      await using _bases = await here.expect(imagesOf(state))
      for (const { image } of state) await here.openBase(vm, image)
      return await inTurn()
    })
  }

  return {
    copies: copyDisks(folders, alone),
    follow(wishOf, isOff) {
      folders.wishOf = wishOf
      staysOff = isOff
    },
    prepare: (vm, state, done, variables, origin) =>
      answer(
        ready(vm, state, { variables, origin }).then((files) => recorders.attach(vm, of(vm), files)),
        done,
      ),
    recordReads: (vm) => recorders.begin(vm),
    takeReads: (vm) => recorders.take(vm),
    lacksData(base) {
      const image = basename(base, '.raw')
      return folders.all.some((here) => here.isUsed(image) && here.bases.lacksData(image))
    },
    upkeep: {
      lookMs: folders.main.held.sizes.lookMs,
      follow: (access) => folders.all.forEach(({ held }) => held.follow(access)),
      merge: withDone((vms: readonly VmId[], leaving: readonly VmId[]) => background.mergeNext(vms, leaving)),
      holdBases: withDone(() => background.holdBases()),
      changePools: withDone((vms: readonly VmId[]) => background.changePools(vms)),
      copyAhead: withDone((vm: VmId) => background.copyAhead(vm)),
    },
    deltas: deltasIn(folders),
    outgrown: (vm) => disksOf(vm)?.flatMap(outgrownBy) ?? [],
    hasMovedOn: (vm) => of(vm).upkeep.hasMovedOn(of(vm).setOf('vms', vm)),
    basesOf: (vm) =>
      folders.all.flatMap((here) =>
        [...basesIn(here, vm), ...here.staged.bases(vm)].map((image) => ({
          image,
          path: here.bases.path(image),
        })),
      ),
    originOf: (vm) => (disksOf(vm) === undefined ? undefined : of(vm).origins.get(vm)),
    unknownFolder: (vm) =>
      (vm === undefined ? undefined : folders.awayFor(vm)?.folder) ??
      (folders.main.id.isUnknown ? options.folder : undefined),
    pools: () => folders.all.flatMap(({ pool }) => pool?.state() ?? []),
    has: (vm) => disksOf(vm) !== undefined,
    stage: (vm, state, done, bytesMax) =>
      answer(
        folders.on(folders.wished(vm), (here) => here.stage(vm, state, { bytesMax })),
        done,
      ),
    foresee(vm, state) {
      const foresee = async (): Promise<void> =>
        folders.on(folders.wished(vm), (here) => here.foresee(vm, state))
      // Writing a base file while its image is still being fetched only saves time, so its failure is ignored. `stage`
      // reports any real fault.
      foresee().catch(() => {})
    },
    landings: (pool) => landingsIn(folders, folders.named(pool)),
    unstage: withDone(async (vm: VmId) => {
      // An unavailable pool is not awaited. Its staged disks are deleted once it responds.
      const dropped = folders.all.map(async ({ pool = ALWAYS_THERE, staged }) => {
        const drop = staged.drop(vm)
        drop.catch(() => {})
        return pool.isAway ? undefined : pool.guard(() => drop)
      })
      await Promise.all(dropped)
    }),
    madeFrom: (vm) =>
      disksOf(vm)
        ?.filter(({ later }) => later !== 'added')
        .map(madeFrom),
    renewalOf: (vm) => disksOf(vm)?.find(({ renewal }) => renewal)?.renewal,
    labelsOf: (vm) => disksOf(vm)?.map(({ label }) => label) ?? [],
    label: withDone((vm: VmId, labels: DiskLabels) =>
      changingPool(vm, () =>
        folders.in('vms', vm, (here) => here.inTurn(() => writeLabels(here, vm, labels))),
      ),
    ),
    change: (vm, changes, done, renewal) =>
      answer(
        alone('vms', vm, (here) =>
          captures.run(vm, undefined, () => change(here, vm, changes, undefined, renewal)),
        ),
        done,
      ),
    keepChanges: withDone((vm: VmId, terms: KeptChanges) =>
      alone('vms', vm, (here) => keepChanges(here, vm, terms)),
    ),
    changeOpen: (vm, changes, open) =>
      folders.in('vms', vm, async (here) => {
        const images = changes.flatMap(({ image }) => image ?? [])
        await using _bases = await here.expect(images)
        // The base files are completed first, because a running QEMU cannot be given the socket that serves an
        // incomplete base.
        await here.completeBases(vm, images)
        await alone('vms', vm, () => captures.run(vm, undefined, () => change(here, vm, changes, open)))
      }),
    stateOf: (vm) =>
      disksOf(vm)?.map((disk) => ({ image: disk.later ? disk.image : madeFrom(disk), bytes: disk.bytes })),
    neededImages: (vm) => [
      ...neededBy(disksOf(vm) ?? []),
      ...folders.all.flatMap(({ staged }) => staged.bases(vm)),
    ],
    // Storing a VM's disks as images (a capture) bypasses the disk folder's queue, so it does not wait for changes to
    // the disks of other VMs.
    capture: (vm, done, moment) =>
      answer(
        captures.run(vm, moment, (turn) => folders.in('vms', vm, (here) => capture(here, 'vms', vm, turn))),
        done,
      ),
    variables: withDone((vm: VmId) =>
      folders.in('vms', vm, (here) =>
        checkTpm(here.pathOf('vms', vm)).then(() => variablesIn(here.pathOf('vms', vm))),
      ),
    ),
    archive: withDone((vm: VmId, label: string, details: KeptCopyDetails) =>
      alone('vms', vm, (here) =>
        archive(here, vm, label, details, (name) => folders.holding('kept', name) !== undefined),
      ),
    ),
    usedBytes: withDone((vm: VmId, slot: number) =>
      folders.in('vms', vm, (here) =>
        usedBytes(diskPath(here.pathOf('vms', vm), slot), disksOf(vm)?.[slot]?.bytes ?? 0),
      ),
    ),
    checkRoom: (pool, what, images, done) =>
      answer(
        folders.on(folders.named(pool), (here) => checkRoom(here, what, images)),
        done,
      ),
    checkPoolChange: (vm, name, pool, done) => {
      const to = folders.named(pool)
      const check = async (from: Inventory): Promise<void> => {
        if (from !== to && from.vms.has(vm)) await folders.on(to, () => checkPoolChange(from, to, vm, name))
      }
      answer(folders.in('vms', vm, check), done)
    },
    usage: withDone((pool: string | undefined) => folders.on(folders.named(pool), usageOf)),
    keptCopies: () => folders.all.flatMap(keptIn).toSorted((a, b) => a.atMs - b.atMs),
    captureKept: withDone((name: string) => folders.in('kept', name, (here) => captureKept(here, name))),
    keptCopyBytes: withDone((name: string) =>
      folders.in('kept', name, (here) => ownBytes(here, 'kept', name)),
    ),
    dropKeptCopy: withDone((name: string) => alone('kept', name, (here) => here.delete('kept', name))),
    remove: withDone(async (vm: VmId) => {
      recorders.close(vm)
      // The removal repeats, because a crash may have left the disks in two pools.
      do await alone('vms', vm, (here) => remove(here, vm))
      while (disksOf(vm) !== undefined)
    }),
  }
}

function copyDisks(
  folders: DiskFolders,
  alone: (kind: Kind, name: string, work: (here: Inventory) => Promise<void>) => Promise<void>,
): CopyDisks {
  const of = (name: string): Inventory => folders.holding('copies', name) ?? folders.main
  return {
    names: () => folders.all.flatMap(({ copies }) => [...copies.keys()]),
    disksOf: (name) => of(name).copies.get(name),
    folder: (name) => of(name).pathOf('copies', name),
    isPooled: (name) => of(name).pool !== undefined,
    follow(withWriter, load) {
      for (const here of folders.all) here.withCopyWriter = withWriter
      folders.onLoaded = load
    },
    make: async (name, copy) =>
      folders.making(folders.named(copy.pool), 'copies', name, (here) => makeCopy(here, name, copy)),
    check: (name) => folders.in('copies', name, (here) => checkCopy(here, name)),
    capture: async (name) =>
      (await folders.in('copies', name, (here) => capture(here, 'copies', name))).map(({ bytes, image }) => ({
        image,
        bytes,
      })),
    promote: (name, vm, extras) =>
      folders.making(of(name), 'vms', vm, () =>
        alone('copies', name, (here) => promoteCopy(here, name, vm, extras)),
      ),
    remove: (name) => alone('copies', name, (here) => here.delete('copies', name)),
  }
}

function landingsIn(folders: DiskFolders, here: Inventory): Landings {
  const released = Promise.withResolvers<void>()
  const land = async (manifest: Manifest): Promise<Landing | undefined> => {
    await here.id.check()
    const landing = await here.bases.land(manifest)
    if (landing !== undefined)
      released.promise.then(() => here.bases.endLanding(manifest.image, landing)).catch(() => {})
    return landing
  }
  // Whatever keeps the file from being begun is reported when the disks are made.
  return {
    land: (manifest, done) =>
      answer(
        folders.on(here, () => land(manifest)),
        (begun) => done(begun.ok ? begun.value : undefined),
      ),
    release: released.resolve,
  }
}

const keptIn = ({ kept, keptDetails }: Inventory): KeptCopy[] =>
  [...keptDetails].map(([name, details]) => {
    const disks = kept.get(name) ?? []
    const content = details.content.map((image, slot) => ({ image, bytes: disks[slot]?.bytes ?? 0 }))
    return { name, vm: vmOf(name), neededImages: neededBy(disks), ...details, content }
  })
