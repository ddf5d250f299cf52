/**
 * Compares one VM of a Compose file, a *member* of its stack, with the container that runs. The file decides the keys in
 * OWNED. All others, such as `protect`, stay as they were set by hand.
 */
import { randomUUID } from 'node:crypto'
import { failureOf } from '../../../protocols/errors.ts'
import type { Answer } from '../../rpc/operations.ts'
import { RESERVED_MIB } from '../../vm/containers/container-limits.ts'
import { PRIVATE_WORD } from '../../vm/containers/env-file.ts'
import { MIB } from '../../vm/disk-slots.ts'
import { type ComposedVm, copyCommand, type Fill } from '../../vm/imports/compose.ts'
import { appliedOf, compareSpecs, keepingMacs } from '../../vm/spec/applied-spec.ts'
import { AT_ONCE } from '../../vm/spec/changed-spec.ts'
import type { NewSpec } from '../../vm/spec/spec.ts'
import { digestsOf } from '../../vm/user-data/envelope.ts'
import { WITHHELD } from '../../vm/user-data/withheld-user-data.ts'
import { patchOf } from '../commands/vms/vm-edit.ts'
import type { Difference } from '../files/entry.ts'
import { ANSWER_MS, differences, isDenied, plain } from '../files/kind.ts'
import type { Session } from '../session.ts'
import { BEING_FILLED } from './fills.ts'
import { fillKey, fingerprintOf, PENDING } from './fingerprints.ts'
import { type Found, idOf } from './images.ts'

const OWNED: readonly string[] =
  `autostart container cpuLimit cpus dependsOn disks health memoryLimit memoryMiB nics
  readyWhen reserve services sidecars stack`.split(/\s+/)

export type Shown = Answer<'vm.show'>

export type Member = Pick<ComposedVm, 'hidden'> & {
  readonly name: string
  /** The spec that the file describes, with the ids of the images that the site has. */
  readonly spec: NewSpec
  readonly live: Shown | undefined
  /** The merge patch for an existing container. */
  readonly changes: Readonly<Record<string, unknown>>
  /** The merge patch that takes `changes` back. */
  readonly undo: Readonly<Record<string, unknown>>
  readonly hasNewUserData: boolean
  /** Whether the container is created, or has to start again for its changes. */
  readonly isReplaced: boolean
  readonly pending: readonly Fill[]
  readonly differences: readonly Difference[]
  readonly notes: readonly string[]
}

export type Surroundings = {
  readonly session: Session
  readonly site: string
  readonly images: ReadonlyMap<string, Found>
  /** The names of the site's volumes. */
  readonly volumes: ReadonlySet<string>
  /** A digest of the sites for which passwords are sealed. */
  readonly sealedFor: string
}

/** A new volume is at least this many times as large as the files that fill it. */
const FILL_FACTOR = 2

export async function memberOf(
  around: Surroundings,
  vm: ComposedVm,
  file: NewSpec,
  live: Shown | undefined,
): Promise<Member> {
  const { name } = file
  const { marks, notes, pending, sizes } = fillsOf(around, vm, name, live)
  const disks = file.disks.map((disk, at) => {
    const own = live?.spec.disks.find(({ volume }, place) =>
      disk.volume ? volume === disk.volume : place === at && at === 1,
    )
    const sizeMiB =
      disk.sizeMiB && Math.max(disk.sizeMiB, own?.sizeMiB ?? 0, sizes.get(disk.volume ?? '') ?? 0)
    return { ...disk, sizeMiB, image: disk.image && (around.images.get(disk.image)?.id ?? disk.image) }
  })
  const hasPasswords = vm.hidden.some(({ isPassword }) => isPassword)
  const applied = {
    ...appliedOf(file, around.site),
    ...marks,
    ...(hasPasswords && { sealed: around.sealedFor }),
  }
  const spec = plain({ ...file, disks, applied, ...(pending.length > 0 && { barred: BEING_FILLED }) })
  const member = { name, spec, live, hidden: vm.hidden, pending, notes }
  if (live !== undefined) return compared(around, vm, file, { ...member, live })
  const images = file.disks.flatMap(({ image }) => image ?? []).join(', ')
  const created = differences(null, `new, from ${images}`, name)
  return { ...member, changes: {}, undo: {}, hasNewUserData: false, isReplaced: true, differences: created }
}

/** Decides which mounts are filled, and names the files that were edited since they have filled one. */
function fillsOf({ volumes }: Surroundings, { fills }: ComposedVm, name: string, live: Shown | undefined) {
  const found = {
    marks: {} as Record<string, string>,
    notes: [] as string[],
    pending: [] as Fill[],
    sizes: new Map<string, number>(),
  }
  for (const each of fills) {
    const { bytes, mark } = fingerprintOf(each.from)
    const before = live?.spec.applied?.[fillKey(each)]
    const isInUse =
      each.volume === undefined
        ? live?.spec.stack === undefined && live !== undefined
        : volumes.has(each.volume)
    const isPending = before === PENDING || (before === undefined && !isInUse)
    found.marks[fillKey(each)] = isPending ? PENDING : (before ?? mark)
    if (isPending) found.pending.push(each)
    if (isPending && each.volume) found.sizes.set(each.volume, Math.ceil((FILL_FACTOR * bytes) / MIB))
    if (!isPending && before !== mark)
      found.notes.push(
        `${each.from} ${before ? 'has changed since it was copied' : 'is not copied, because its volume exists'}; to copy it: ${copyCommand(name, each)}`,
      )
  }
  return found
}

async function compared(
  { images, session, site }: Surroundings,
  { services }: ComposedVm,
  file: NewSpec,
  member: Pick<Member, 'hidden' | 'name' | 'notes' | 'pending' | 'spec'> & { readonly live: Shown },
): Promise<Member> {
  const { live, name, pending, spec } = member
  const ids = await Promise.all(
    live.spec.disks.map(async ({ image }) => image && ((await idOf(session, image)) ?? image)),
  )
  const before = plain({
    ...live.spec,
    disks: live.spec.disks.map((disk, at) => ({ ...disk, image: ids[at] })),
  })
  const wanted = plain(keepingHandWork(before, keepingMacs(before, spec)))
  // The health check of an image that cannot be read stays as it is.
  if (file.disks.some(({ image = '' }) => images.get(image)?.isUnread) && before.health)
    wanted.health ??= before.health
  const keys = compareSpecs(before, wanted, site, true).keys.flatMap(({ key }) =>
    OWNED.includes(key) ? key : [],
  )
  const variables = await differingVariables(session, live, member.hidden)
  const isResealed = spec.applied?.['sealed'] !== before.applied?.['sealed']
  const isBarred = pending.length > 0 && before.barred === undefined
  const next = {
    ...before,
    ...Object.fromEntries(keys.map((key) => [key, wanted[key]])),
    ...(isBarred && { barred: BEING_FILLED }),
    ...((keys.length > 0 || isResealed || isBarred) && { applied: spec.applied }),
    cloudInit: before.cloudInit ?? { userData: WITHHELD },
  }
  const isReplaced =
    pending.length > 0 || (variables?.length ?? 0) > 0 || keys.some((key) => !AT_ONCE.has(key))
  const named = (id: string | undefined): string | undefined =>
    file.disks[wanted.disks.findIndex(({ image }) => image === id)]?.image ?? id
  const shown = plain({
    ...wanted,
    disks: wanted.disks.map((disk) => ({ ...disk, image: disk.image && named(disk.image) })),
  })
  const { cloudInit: _seed, ...restored } = patchOf(next, before)
  return {
    ...member,
    changes: patchOf(before, next),
    // The undo leaves out the slots, so that the peer matches its disks as it matches those of a file.
    undo: {
      ...restored,
      ...(keys.includes('disks') && { disks: before.disks.map(({ slot: _slot, ...disk }) => disk) }),
    },
    hasNewUserData: variables !== undefined && (variables.length > 0 || isResealed),
    isReplaced,
    differences: [
      ...keys.flatMap((key) =>
        differences(
          key === 'disks' ? withoutSlots(live.spec.disks) : before[key],
          shown[key],
          `${name}.${key}`,
        ),
      ),
      ...(variables ?? []).flatMap((key) =>
        differences('its value', 'the value of the file', `${name}: ${key}`),
      ),
      ...pending.flatMap(({ from, path }) => differences(null, `filled from ${from}`, `${name}: ${path}`)),
      ...(isResealed && !isReplaced ? differences(null, 'sealed again', `${name}: its passwords`) : []),
    ],
    notes: [
      ...member.notes,
      ...(variables === undefined
        ? [`the variables of ${name} cannot be read with your role, and were not compared`]
        : []),
      ...(isReplaced && services.length > 1
        ? [`${services.join(', ')} are one VM, ${name}, and update together`]
        : []),
    ],
  }
}

const withoutSlots = (disks: NewSpec['disks']): NewSpec['disks'] =>
  disks.map(({ mountable: _mountable, slot: _slot, ...disk }) => disk)

/** Adds what a Compose file cannot say: the rules of a NIC, and the default reservation once the file has dropped its own. */
const keepingHandWork = (live: NewSpec, file: NewSpec): NewSpec => ({
  ...file,
  reserve:
    file.reserve ??
    (live.applied?.['reserve'] === undefined ? live.reserve : { cpus: 0, memoryMiB: RESERVED_MIB }),
  nics: file.nics.map((nic) => {
    const own = live.nics.find(({ kind }) => kind === 'lan' && nic.kind === kind)
    return { ...nic, rules: own?.rules, default: own?.default }
  }),
})

/** Returns the private variables whose values differ on the container's host, or undefined if the operator may not ask. */
async function differingVariables(
  session: Session,
  { vm }: Shown,
  hidden: Member['hidden'],
): Promise<string[] | undefined> {
  const key = randomUUID()
  const digests = digestsOf(
    hidden.map(({ name, value }) => [name, value] as const),
    key,
  )
  try {
    const { differing } = await session.get('vm.compare-variables', { name: vm.id, key, digests }, ANSWER_MS)
    return [
      ...new Set(
        differing.map((name) =>
          name.includes(PRIVATE_WORD) ? 'a private word or file' : `variable ${name}`,
        ),
      ),
    ]
  } catch (error) {
    if (isDenied(error)) return undefined
    // Secrets that the host cannot open are sealed again.
    return failureOf(error).code === 'SEALED' ? ['passwords'] : Promise.reject(error)
  }
}
