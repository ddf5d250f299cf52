/**
 * The rule for names in requests that destroy something, or that end or enter a guest: a name without a site means this
 * site, and an id counts only whole. Otherwise a command that is typed twice would hit a namesake at another site.
 *
 * The peer enforces the rule (node/api/exact-names.ts). So does a command that looks a name up first, and then sends an
 * id (node/cli/exact-names.ts).
 */
import type { Failure } from '../../protocols/errors.ts'
import type { Method, Params } from './operations.ts'

export type NameKind = 'vm' | 'peer' | 'network' | 'site'

/** The keys of a spec by which `vm.set` can remove a disk or end protection. */
const DESTROYING_KEYS = ['disks', 'protect', 'failover']

export const mayDestroy = (changes: object): boolean =>
  DESTROYING_KEYS.some((key) => Object.hasOwn(changes, key))

/**
 * What the parameter `name` of each such request names. A condition limits the rule to some parameters. Images, recovery
 * points, replicas, kept copies, backups and jobs are checked by their handlers, which alone can look them up.
 */
const EXACT: {
  readonly [M in Method]?: readonly [kind: NameKind, applies?: (params: Params<M>) => boolean]
} = {
  'vm.delete': ['vm'],
  'vm.delete.plan': ['vm'],
  'vm.stop': ['vm'],
  'vm.restart': ['vm'],
  'vm.reset': ['vm'],
  'vm.exec': ['vm'],
  'vm.cp': ['vm', ({ entry }) => entry !== undefined],
  'vm.set': ['vm', ({ changes }) => mayDestroy(changes)],
  'vm.protect': ['vm'],
  'vm.restore': ['vm'],
  'vm.snapshot.delete': ['vm'],
  'vm.failover': ['vm', ({ force }) => force],
  'peer.remove': ['peer'],
  'token.create-spare': ['peer'],
  'network.delete': ['network'],
  'site.remove': ['site'],
  'site.limit': ['site'],
}

/** The verbs of the commands that follow the rule. Advice that has one of them always names the site of another site's VM. */
export const EXACT_VERBS =
  / (stop|restart|reset|exec|cp|delete|set|edit|protect|backup|restore|failover|prune|transfer|cancel) /

/** Returns what the request's `name` names, if the rule applies to the request. */
export function exactKindOf(method: string, params: unknown): NameKind | undefined {
  const [kind, applies] = EXACT[method as Method] ?? []
  const isNamed = kind !== undefined && typeof (params as { name?: unknown }).name === 'string'
  return isNamed && applies?.(params as never) !== false ? kind : undefined
}

/** What a name has led to. `site` is absent or empty for something that belongs to no site, or to an unknown one. */
export type Meant = { readonly id: string; readonly name: string; readonly site?: string | undefined }

function fullNameOf({ id, name, site }: Meant): string {
  if (name === '') return id
  return site ? `${site}/${name}` : name
}

/** Returns the refusal of a name that has led to `found` only as a part of its id. */
export function whyNotWhole(what: string, typed: string, found: Meant): Failure | undefined {
  const { id, name } = found
  const word = typed.slice(typed.indexOf('/') + 1)
  const part = word.toUpperCase()
  const whole = id.toUpperCase()
  if (word === name || part === whole || !(whole.startsWith(part) || whole.endsWith(part))) return undefined
  return { code: 'PARTIAL_ID', what, name: typed, meant: fullNameOf(found) }
}

/** Returns the refusal of a name that has led to `found` only by a guess. */
export function whyNotExact(what: string, typed: string, found: Meant, ownSite: string): Failure | undefined {
  const isForeign = !typed.includes('/') && typed !== found.id && (found.site || ownSite) !== ownSite
  return (
    whyNotWhole(what, typed, found) ?? (isForeign ? onlyElsewhere(what, typed, ownSite, [found]) : undefined)
  )
}

/** The most namesakes that a refusal lists. */
const NAMESAKES_MAX = 8

/** Returns the refusal of a name that this site lacks, and that other sites have. */
export function onlyElsewhere(
  what: string,
  name: string,
  site: string,
  namesakes: readonly Meant[],
): Failure {
  const elsewhere = [...new Set(namesakes.map(fullNameOf))]
  return { code: 'NOT_FOUND', what, name, site, elsewhere: elsewhere.slice(0, NAMESAKES_MAX) }
}

/** Returns the refusal of a recovery point that was chosen by a part of its id. */
export const whyNotWholePoint = (
  typed: string | undefined,
  { id, snapshot = '' }: { readonly id: string; readonly snapshot?: string | undefined },
): Failure | undefined =>
  typed === undefined || typed === snapshot
    ? undefined
    : whyNotWhole('recovery point', typed, { id, name: '' })
