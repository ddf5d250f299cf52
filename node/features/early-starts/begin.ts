/**
 * Prepares the early start of a VM on this host:
 *
 *   fetch the manifests ─▶ check the room ─▶ have holders keep the images ─▶ record them as incomplete (incomplete-images.ts)
 *
 * If a condition is not met, nothing is recorded. The caller then waits for the whole images, as for any other start.
 *
 * Invariant: before a disk is made on an incomplete image, another peer has promised on disk to keep that image.
 */
import type { Result } from '../../../migration/swarm/download-requests.ts'
import { humanBytes } from '../../../protocols/wording/amounts.ts'
import type { DiskState } from '../../../protocols/disk-state.ts'
import type { ImageId, PeerId } from '../../../protocols/ids.ts'
import { DISK_RESERVE_SHARE, FRAME_SHARE } from '../../../protocols/limits.ts'
import { BLANK } from '../../../storage/images/blank.ts'
import { dataBytesOf } from '../../../storage/images/manifest.ts'
import { attempt, cancellable, parallel, type Routine, spawn, waitFor } from '../../base/routine.ts'
import type { FolderUsage } from '../../drivers/disks.ts'
import type { Ports } from '../../ports.ts'
import type { Rpc } from '../../rpc/rpc.ts'
import { ask } from '../../toolkit/ask.ts'
import { poolIn } from '../../vm/pools.ts'
import { QEMU, driverOf } from '../../vm/runtimes.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import type { Downloads } from '../images/store/downloads.ts'
import type { Retention } from '../images/store/retention.ts'
import { countMissingChunks } from '../images/store/stored-chunks.ts'

type Host = {
  readonly ports: Pick<Ports, 'chunks' | 'drivers' | 'events' | 'manifests' | 'transport'>
  readonly rpc: Pick<Rpc, 'call'>
  readonly download: Downloads['download']
  readonly retention: Pick<Retention, 'incomplete'>
}

type Vm = { readonly vm: string; readonly name: string; readonly spec: string; readonly disks: DiskState }

type Counted = {
  readonly image: ImageId
  readonly dataBytes: number
  readonly missingBytes: number
  /** The peers that have taken part in the download of the manifest. */
  readonly peers: readonly PeerId[]
}

/** A peer's promise to keep an image, with the order of reads that a drill has recorded for it. */
type Promised = { readonly peer: PeerId; readonly image: ImageId; readonly reads: number[] }

/** The most peers that are asked to keep the images. */
const ASKED_MAX = 16
/** A holder counts the stored chunks of each image before it answers, which takes half a minute for a terabyte. */
const HOLD_MS = 60_000

/**
 * Lets disks be made on the VM's images before they have arrived. The caller must keep the images referenced.
 *
 * @param holders The peers that are known to have the images. Without any, the connected peers are asked.
 * @returns Why the VM cannot start early, or undefined if it can.
 */
export function* beginEarly(
  host: Host,
  vm: Vm,
  holders: readonly PeerId[],
  signal: AbortSignal,
): Routine<string | undefined> {
  const why = yield* tryToBegin(host, vm, holders, signal)
  if (why !== undefined) host.ports.events.record('vm-not-early', { vm: vm.vm, name: vm.name, why })
  return why
}

function* tryToBegin(
  host: Host,
  vm: Vm,
  holders: readonly PeerId[],
  signal: AbortSignal,
): Routine<string | undefined> {
  const { incomplete } = host.retention
  if (driverOf(specOf(vm)) !== QEMU) return 'a container cannot start early'
  const images = new Set(vm.disks.map(({ image }) => image).filter((image) => image !== BLANK.image))
  // A failover has begun the early start already when the VM's host makes the disks.
  if (images.values().every((image) => incomplete.has(image))) return undefined
  // Known holders count the chunks of new images while the manifests are on their way. Both take seconds.
  const newImages = [...images].filter((image) => !host.ports.manifests.has(image))
  const asking = yield* spawn(askToHold(host, vm, holders, newImages))
  const all = yield* parallel(images, (image) => count(host, image, holders, signal))
  const lacking = all.filter(({ image, missingBytes }) => missingBytes > 0 && !incomplete.has(image))
  if (lacking.length === 0) return undefined
  const noRoom = yield* whyNoRoom(host, vm, lacking)
  if (noRoom !== undefined) return noRoom

  const promised = yield* asking.join()
  const open = lacking.filter(({ image }) => !promised.some((each) => each.image === image))
  const others = [...open.flatMap(({ peers }) => peers), ...host.ports.transport.connected()]
  const openImages = open.map(({ image }) => image)
  promised.push(...(yield* askToHold(host, vm, holders.length > 0 ? holders : others, openImages)))
  const holds = Map.groupBy(promised, ({ image }) => image)
  if (lacking.some(({ image }) => !holds.has(image))) return 'no peer has promised to keep all of its data'

  const totalBytes = all.reduce((sum, { dataBytes }) => sum + dataBytes, 0)
  for (const { image, missingBytes } of lacking) {
    const held = holds.get(image) ?? []
    const recorded = held.find(({ reads }) => reads.length > 0)?.reads ?? []
    const kept = { image, holders: held.map(({ peer }) => peer), recorded }
    yield* incomplete.add({ ...kept, vm: vm.vm, name: vm.name, totalBytes, missingBytes })
  }
  return undefined
}

/** Asks peers to keep images for this host, and returns their promises. */
function* askToHold(
  host: Host,
  { name }: Vm,
  peers: readonly PeerId[],
  images: ImageId[],
): Routine<Promised[]> {
  if (images.length === 0) return []
  const params = { host: host.ports.transport.self, name, images }
  const answers = yield* parallel([...new Set(peers)].slice(0, ASKED_MAX), function* (peer) {
    const answer = yield* attempt(ask(host, peer, 'early.hold', params, { timeoutMs: HOLD_MS }))
    return answer.ok ? answer.value.held.map((held) => ({ ...held, peer })) : []
  })
  return answers.flat()
}

function* count(
  { download, ports }: Host,
  image: ImageId,
  sources: readonly PeerId[],
  signal: AbortSignal,
): Routine<Counted> {
  const { manifest, report } = yield* cancellable<Result>(signal, (done) =>
    download(image, { sources, only: 'manifest' }, { onProgress: () => {}, done }),
  )
  const dataBytes = dataBytesOf(manifest)
  const missingBytes = Math.min(dataBytes, (yield* countMissingChunks(ports, image)) * manifest.chunkBytes)
  const links = report.links.toSorted((a, b) => b.wireBytes - a.wireBytes)
  return { image, dataBytes, missingBytes, peers: links.map(({ peer }) => peer) }
}

/**
 * Checks that the chunks and the base file fit side by side. An ordinary start can do with less, because it turns the
 * chunks into the file before the guest runs.
 */
function* whyNoRoom({ ports }: Host, vm: Vm, lacking: readonly Counted[]): Routine<string | undefined> {
  const { usage } = ports.drivers.disks
  if (usage === undefined) return undefined
  const { freeBytes, totalBytes } = yield* waitFor<FolderUsage>((done) => usage(poolIn(vm), done))
  const spareBytes = Math.max(0, freeBytes - DISK_RESERVE_SHARE * totalBytes)
  const neededBytes = lacking.reduce((sum, each) => sum + each.dataBytes + FRAME_SHARE * each.missingBytes, 0)
  if (neededBytes <= spareBytes) return undefined
  return `an early start needs ${humanBytes(neededBytes)} of free space, and its host has ${humanBytes(spareBytes)}`
}
