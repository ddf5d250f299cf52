/** What a kind of document gives to `diff` and `apply`, and what the kinds share. */
import { isDeepStrictEqual } from 'node:util'
import type { z } from 'zod'
import { nearest, type Path } from '../../base/config/yaml.ts'
import { SCHEMA } from '../../endpoints/control/envelope.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { SiteView } from '../../rpc/views.ts'
import { isMap } from '../../vm/changed-spec.ts'
import { envelopeOf, PARTIAL, Refused } from '../failures.ts'
import type { Io } from '../invocation.ts'
import type { secretSealer } from '../credentials/secrets.ts'
import type { Session } from '../session.ts'
import { mistake, type Source } from './documents.ts'
import type { Difference } from './entry.ts'

export type Kind = {
  readonly schema: z.ZodType
  /** Asks no peer. @throws GodwitError for a mistake */
  read(source: Source, io: Io): Wanted
}

export type Wanted = {
  readonly name: string
  /** Names of its kind that have to exist first. */
  readonly after?: readonly string[]
  /** Changes nothing. @throws GodwitError for what would be refused */
  plan(world: World): Promise<Plan>
}

export type Plan = {
  /** What the plan depends on. The check index is made of it. */
  readonly read: unknown
  readonly isNew?: boolean
  readonly differences: readonly Difference[]
  readonly notes?: readonly string[]
  /** Undefined: `apply` has nothing to do. */
  readonly apply: (() => Promise<unknown>) | undefined
  /** Waits for the effect, once all plans are applied. */
  readonly settle?: () => Promise<unknown>
}

export type World = {
  readonly session: Session
  readonly isApply: boolean
  readonly sites: readonly SiteView[]
  /** Reads no secret for `diff`. */
  readonly seal: ReturnType<typeof secretSealer>
  /** Whether the files describe it. */
  declares(kind: string, name: string): boolean
  /** Asked once for all documents. */
  list<M extends 'fleet.list' | 'network.list' | 'project.list' | 'vm.list'>(method: M): Promise<Answer<M>>
  /** Quotas as the files have them, by project. Projects are planned first. */
  readonly quotas: Map<string, Answer<'project.list'>[number]['quota']>
  /** Of the networks that are planned so far, by name. */
  readonly subnets: Map<string, string>
}

/** One answer of another site over a slow link. */
export const ANSWER_MS = 30_000

/** Down to single values, as far as both sides have the same form. */
export function differences(
  live: unknown,
  file: unknown,
  key = '',
  kind: Difference['kind'] = 'change',
): Difference[] {
  if (isDeepStrictEqual(live ?? null, file ?? null)) return []
  if (isMap(live) && isMap(file)) {
    const [before, after] = [new Map(Object.entries(live)), new Map(Object.entries(file))]
    return Object.keys({ ...file, ...live }).flatMap((each) =>
      differences(before.get(each), after.get(each), key === '' ? each : `${key}.${each}`, kind),
    )
  }
  if (Array.isArray(live) && Array.isArray(file) && [...live, ...file].every(isMap))
    return (live.length > file.length ? live : file).flatMap((_, at) =>
      differences(live[at], file[at], `${key}[${at}]`, kind),
    )
  return [{ kind, key, live: live ?? null, file: file ?? null }]
}

/** The value without its keys that are undefined. */
export const plain = <T>(value: T): T => JSON.parse(JSON.stringify(value)) as T

export function needsSite({ sites }: World, source: Source, path: Path, site: string): void {
  const names = sites.map(({ name }) => name)
  if (!names.includes(site)) mistake(source, path, noSuchSite(site, names))
}

export function noSuchSite(site: string, candidates: readonly string[]): string {
  const near = nearest(site, candidates)
  return `the mesh has no site ${site}${near === undefined ? '' : `; did you mean ${near}?`}`
}

export async function needs(
  world: World,
  source: Source,
  path: Path,
  kind: 'network' | 'project',
  name: string | undefined,
): Promise<void> {
  if (!world.declares(kind, name ?? '') && !(await exists(world, kind, name)))
    mistake(source, path, `neither the mesh nor these files have the ${kind} ${name}`)
}

export const exists = async (
  world: World,
  kind: 'network' | 'project',
  name: string | undefined,
): Promise<boolean> =>
  name === undefined ||
  (kind === 'project' && name === 'default') ||
  (await world.list(`${kind}.list`)).some((each) => each.name === name)

/** Ends a step of `apply` that no peer has refused. */
export function unfinished(message: string, exit = PARTIAL): never {
  throw new Refused({
    schema: SCHEMA,
    kind: 'error',
    code: 'UNFINISHED',
    exit,
    message,
    peer: '',
    next: '',
    details: {},
  })
}

/** A dry run. `diff` goes without it for an operator who may only read. */
export async function rehearse<T>({ isApply }: World, asked: Promise<T>): Promise<T | undefined> {
  try {
    return await asked
  } catch (error) {
    if (isApply || !isDenied(error)) throw error
    return undefined
  }
}

export const isDenied = (error: unknown): boolean => envelopeOf(error, '').exit === 3

/** A site or a group does not answer, which is no mistake in the files. */
export const isAway = (error: unknown): boolean =>
  ['PEER_UNREACHABLE', 'TIMEOUT', 'NO_LEADER', 'NO_QUORUM'].includes(envelopeOf(error, '').code)

/** Each silent site takes a timeout, and a peer answers only so many requests of one command at a time. */
const AT_ONCE = 8

/** After a failure no item is begun. It throws that of the first item, so the same mistake is named each time. */
export async function mapAtOnce<T, R>(items: readonly T[], run: (item: T) => Promise<R>): Promise<R[]> {
  const [begun, rest] = [[] as Promise<R>[], items.values()]
  const work = async (): Promise<void> => {
    for (const item of rest) {
      begun.push(run(item))
      await begun.at(-1)?.catch(() => rest.toArray())
    }
  }
  await Promise.all(Array.from({ length: AT_ONCE }, work))
  return Promise.all(begun)
}
