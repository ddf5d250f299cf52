/** The interface that each kind of document implements for `diff` and `apply`, and helpers that the kinds share. */
import { isDeepStrictEqual } from 'node:util'
import type { z } from 'zod'
import { nearest, type Path } from '../../base/config/yaml.ts'
import { SCHEMA } from '../../endpoints/control/envelope.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { SiteView } from '../../rpc/views.ts'
import { isMap } from '../../base/plain-data.ts'
import type { NewSpec } from '../../vm/spec/spec.ts'
import { envelopeOf, PARTIAL, Refused } from '../failures.ts'
import type { Io } from '../invocation.ts'
import type { secretSealer } from '../credentials/secrets.ts'
import type { Rehearsal } from '../rehearsal.ts'
import type { Session } from '../session.ts'
import { mistake, type Source } from './documents.ts'
import type { Difference, Entry } from './entry.ts'

export type Kind = {
  readonly schema: z.ZodType
  /**
   * Parses and validates a document without contacting a peer.
   * @throws GodwitError for a mistake
   */
  read(source: Source, io: Io): Wanted
}

export type Wanted = {
  readonly name: string
  /** The names of documents of the same kind that must be applied first. */
  readonly after?: readonly string[]
  /**
   * Compares the document with the mesh, without changing anything.
   * @throws GodwitError if the change would be refused
   */
  plan(world: World): Promise<Plan>
}

export type Plan = {
  /** The live state on which the plan depends. The number for --check-index is a digest of it. */
  readonly read: unknown
  readonly isNew?: boolean
  readonly differences: readonly Difference[]
  readonly notes?: readonly string[]
  readonly leftOut?: Entry['leftOut']
  /** Returns what the plan takes away, as in losses.ts. `apply` asks before it carries out any plan with a loss. */
  readonly losses?: () => Promise<readonly string[]> | readonly string[]
  /** Carries out the plan. Undefined if there is nothing to do. */
  readonly apply: (() => Promise<unknown>) | undefined
  /**
   * Takes the place of `apply` in a dry run, and fails as it would after the earlier plans. Planning has tried each change
   * only on its own.
   */
  readonly rehearse?: (rehearsal: Rehearsal) => Promise<unknown>
  /** Waits until the change has taken effect. It is called after all plans are applied. */
  readonly settle?: () => Promise<unknown>
}

export type World = {
  readonly session: Session
  readonly isApply: boolean
  readonly sites: readonly SiteView[]
  /** Seals secrets for a site. For `diff` it is a stub that reads no secret. */
  readonly seal: ReturnType<typeof secretSealer>
  /** Returns whether the files contain a document of this kind and name. */
  declares(kind: string, name: string): boolean
  /** Fetches a list once, and caches it for all documents. */
  list<M extends 'fleet.list' | 'network.list' | 'peer.list' | 'project.list' | 'token.list' | 'vm.list'>(
    method: M,
  ): Promise<Answer<M>>
  /** Quotas as the files have them, by project. Projects are planned first. */
  readonly quotas: Map<string, Answer<'project.list'>[number]['quota']>
  /** The specs of the VMs that a dry run has created so far, by site and project. */
  readonly rehearsed: Map<string, readonly NewSpec[]>
  /** Returns a VM, and caches it for all documents. */
  show(name: string): Promise<Answer<'vm.show'>>
  /** The subnets of the networks planned so far, by network name. */
  readonly subnets: Map<string, string>
}

/** The timeout for one answer from another site over a slow link. */
export const ANSWER_MS = 30_000

/** Compares a live value with the file's value. It descends to single values as far as both have the same structure. */
export function differences(
  live: unknown,
  file: unknown,
  key = '',
  kind: Difference['kind'] = 'change',
): Difference[] {
  if (isDeepStrictEqual(live ?? null, file ?? null)) return []
  if (isMap(live) && isMap(file)) {
    const before = new Map(Object.entries(live))
    const after = new Map(Object.entries(file))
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

/** Returns a deep copy of the value without its undefined keys. */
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

/** Fails a step of `apply` that is incomplete although no peer has refused it. */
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

/** Awaits a dry run. `diff` ignores a denied dry run, so that it works for a read-only operator. */
export async function rehearse<T>({ isApply }: World, asked: Promise<T>): Promise<T | undefined> {
  try {
    return await asked
  } catch (error) {
    if (isApply || !isDenied(error)) throw error
    return undefined
  }
}

export const isDenied = (error: unknown): boolean => envelopeOf(error, '').exit === 3

/** Returns whether the error means that a site or group does not answer, which is no mistake in the files. */
export const isAway = (error: unknown): boolean =>
  ['PEER_UNREACHABLE', 'TIMEOUT', 'NO_LEADER', 'NO_QUORUM'].includes(envelopeOf(error, '').code)
