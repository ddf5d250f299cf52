/**
 * Builds the forms in which a host offers a recovery point that has deltas (changed blocks) as a replica: as the deltas
 * since the previous point (a step), as several steps joined into one, or as full images.
 */
import assert from 'node:assert/strict'
import type { DiskImage } from '../../../../protocols/disk-state.ts'
import type { ImageId } from '../../../../protocols/ids.ts'
import { DELTA_BYTES_MAX } from '../../../../protocols/limits.ts'
import { type Point, type Step, withoutDeltas } from '../../../../protocols/points.ts'
import { attempt, type Routine, waitFor } from '../../../base/routine.ts'
import { deltasOf } from '../../../drivers/disks.ts'
import type { CapturerPorts } from './capturer.ts'
import { stepsBetween } from './delta-chains.ts'
import { type Holdings, imagesIn } from './holdings.ts'
import type { Resolver } from './resolver.ts'

export type Form = { readonly point: Point; readonly step?: Step }

type Sources = Pick<CapturerPorts, 'discard' | 'drivers' | 'use'> & {
  readonly holdings: Holdings
  readonly resolver: Resolver
}

/**
 * Returns a recovery point as a step, which is the deltas since the previous point. Its disks name those deltas, even
 * if this host has already hashed them into whole images.
 */
export function asStep(point: Point, step: Step | undefined): Form {
  assert(step !== undefined || point.chains === undefined, 'a point with chains has a step')
  const disks = point.disks.map((disk, slot) => ({
    ...disk,
    image: step?.deltas.find((each) => each.slot === slot)?.image ?? disk.image,
  }))
  return { point: { ...withoutDeltas(point), disks }, ...(step && { step }) }
}

/**
 * Returns the form (joined deltas or full images) in which a recovery point is sent to a replica holder that has missed
 * the previous point. A block that was written in several of the missed points is sent only once.
 * @param fromId The id of the point that the holder has, or `undefined` if the holder needs full images.
 * @param kept Keeps the images of the form until it is disposed of.
 */
export function* formFrom(
  sources: Sources,
  point: Point,
  fromId: string | undefined,
  kept: DisposableStack,
): Routine<Form> {
  const keep = (images: readonly ImageId[]): void => {
    kept.defer(() => sources.discard(images))
    kept.use(sources.use(...images))
  }
  const steps = (fromId && stepsBetween(fromId, point, sources.holdings.of(point.vm))) || []
  const joined = steps.length > 1 ? yield* attempt(join(sources, point, steps, keep)) : undefined
  if (fromId !== undefined && joined?.ok && joined.value.every(({ bytes }) => bytes <= DELTA_BYTES_MAX))
    return asStep(point, { after: fromId, deltas: joined.value })
  const { point: resolved } = yield* sources.resolver.resolve(point, 'background')
  keep(imagesIn(resolved))
  return { point: resolved }
}

function* join(
  { drivers }: Sources,
  point: Point,
  steps: readonly Step[],
  keep: (images: readonly ImageId[]) => void,
): Routine<Step['deltas']> {
  const all = steps.flatMap(({ deltas }) => deltas)
  keep(all.map(({ image }) => image))
  const joined: Step['deltas'][number][] = []
  for (const [slot, deltas] of Map.groupBy(all, (each) => each.slot)) {
    const diskBytes = point.disks[slot]?.bytes ?? 0
    const delta = yield* waitFor<DiskImage>((done) => deltasOf(drivers.disks).join(deltas, diskBytes, done))
    keep([delta.image])
    joined.push({ slot, ...delta })
  }
  return joined
}
