/**
 * The whole of a VM at one moment: what its peers say, and what its hosts have. Answers are taken whole, but for the keys that are named
 * here, so a new field is compared without a change to this file.
 */
import type { VmView } from '../../node/rpc/views.ts'
import { changedKeys } from '../../node/vm/spec/changed-spec.ts'
import type { VmSpec } from '../../node/vm/spec/spec.ts'
import { withoutUserData } from '../../node/vm/user-data/withheld-user-data.ts'
import type { Stage, Truth } from './stage.ts'
import { withoutDiskHistory } from '../../node/vm/disk-slots.ts'

/** They change by themselves, or repeat the host, the machine or the spec. */
const UNCOMPARED = [
  'ageMs',
  'cause',
  'copy',
  'copies',
  'loss',
  'cpuSeconds',
  'epoch',
  'hostId',
  'hostState',
  'job',
  'memoryBytes',
  'stale',
  'why',
  'runsWith',
] as const satisfies (keyof VmView)[]

export type Shown = {
  readonly vm: Omit<VmView, (typeof UNCOMPARED)[number]>
  readonly spec: VmSpec
  readonly addresses?: unknown
}

export type Picture = Omit<Truth, 'machine'> &
  Shown & {
    readonly machine: Machine | undefined
    readonly userData: string | undefined
    /** Of the VM that was created beside it. */
    readonly neighbourDependsOn: readonly string[] | undefined
  }

type Machine = Omit<NonNullable<Truth['machine']>, 'spec'> & { readonly spec: Partial<VmSpec> }

export type Subject = { readonly id: string; readonly neighbour: string | undefined }

/** @throws Error when a peer does not answer, or no host has the VM. */
export async function pictureOf(stage: Stage, { id, neighbour }: Subject): Promise<Picture> {
  const { machine, ...truth } = await stage.look(id)
  const [host] = truth.hosts
  if (host === undefined) throw new Error('no host has the VM')
  const shown = await shownAt(stage, host, id)
  const hasUserData = shown.spec.cloudInit !== undefined
  const given = hasUserData
    ? await stage.ask<{ userData: string }>(host, 'vm.user-data', { name: id })
    : undefined
  return {
    ...truth,
    ...shown,
    machine: machine && { ...machine, spec: hardwareOf(machine.spec) },
    userData: given?.ok === true ? given.value.userData : given?.failure.code,
    neighbourDependsOn:
      neighbour === undefined ? undefined : (await shownAt(stage, host, neighbour)).spec.dependsOn,
  }
}

/** What `vm show` gets. @throws Error */
export async function shownAt(stage: Stage, peer: string, id: string): Promise<Shown> {
  const answer = await stage.ask<{ vm: VmView; spec: VmSpec; networks?: unknown }>(peer, 'vm.show', {
    name: id,
  })
  if (!answer.ok) throw new Error(`vm show at ${peer}: ${JSON.stringify(answer.failure)}`)
  return {
    vm: without(answer.value.vm, UNCOMPARED) as Shown['vm'],
    spec: answer.value.spec,
    addresses: answer.value.networks,
  }
}

/** The keys that a guest gets only when it starts. */
export function hardwareOf(spec: VmSpec): Partial<VmSpec> {
  return without(
    withoutUserData(withoutDiskHistory(spec)),
    changedKeys({ nics: spec.nics } as VmSpec, spec).atOnce,
  )
}

const without = (whole: object, keys: readonly string[]): object =>
  Object.fromEntries(Object.entries(whole).filter(([key]) => !keys.includes(key)))

/** One line for each value that differs. */
export function differences(found: unknown, expected: unknown, path = ''): string[] {
  if (isMap(found) && isMap(expected))
    return [...new Set([...Object.keys(expected), ...Object.keys(found)])].flatMap((key) =>
      differences(found[key], expected[key], path === '' ? key : `${path}.${key}`),
    )
  return found === expected ? [] : [`${path} is ${JSON.stringify(found)}, not ${JSON.stringify(expected)}`]
}

const isMap = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null
