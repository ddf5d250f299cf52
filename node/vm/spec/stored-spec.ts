/**
 * Reads and writes VM specs in logs and grants. They stay there for years, so a host may read a spec from an older or a
 * newer version of godwit:
 *
 *   a key is missing        an older version wrote the spec: the key has its default
 *   a key or a value is     a newer version wrote the spec: it is preserved, and listed by `unsupportedIn`; this host
 *   not supported           does not start the VM, because the guest would lack something that its spec asks for
 *
 * `writeSpec` omits a key at its default, so that hosts of older versions can still start the VM. The keys of the first
 * release are always written, because that release fills in no defaults.
 */
import { omitDefaults } from '../defaults.ts'
import { storedSpec, type VmSpec } from './spec.ts'

/** Keys of the spec, of its disks and of its nics in the first release. Never add to them. */
const FIRST_RELEASE_KEYS: ReadonlySet<string> = new Set(
  `version name cpus cpuModel memoryMiB firmware disks nics cloudInit autostart dependsOn labels policy failover
  image sizeMiB kind bridge mac userData metaData`.split(/\s+/),
)

/** A VM's record in a log, or a grant. */
type Stored = { readonly spec: string }
type Path = readonly PropertyKey[]
type Parsed = { readonly spec: VmSpec; readonly unsupported: readonly string[] }

/**
 * The most parse attempts for one spec. Each attempt sets aside the values of one error, and a text with more errors is
 * not a spec.
 */
const ROUNDS_MAX = 32
/** Caches the parsed spec of each record, because reconciliation reads the spec of every VM of the host each second. */
const records = new WeakMap<Stored, { readonly text: string; readonly parsed: Parsed }>()
/**
 * The size of the cache by spec text. That cache serves callers without a record, such as placement, which compares one
 * spec with each host.
 */
const CACHE_MAX = 256
const cache = new Map<string, Parsed>()

/**
 * Caches the results of `writeSpec` by the spec's JSON. Finding the defaults takes one parse for each key, and each
 * recovery point writes its VM's spec.
 */
const written = new Map<string, string>()

export const writeSpec = (spec: VmSpec): string =>
  cached(written, JSON.stringify(spec), () =>
    JSON.stringify(omitDefaults(storedSpec, spec, FIRST_RELEASE_KEYS)),
  )

export const specOf = (stored: Stored): VmSpec => parsedOf(stored).spec

/**
 * Returns a VM's spec with the VM's current name. A VM that got another name when it arrived at a site still has its
 * old name in its stored spec.
 */
export const namedSpecOf = (vm: Stored & { readonly name: string }): VmSpec => ({
  ...specOf(vm),
  name: vm.name,
})

/**
 * Returns the paths in a spec that the first release cannot read. That release has a fixed set of keys, and needs an
 * image for each disk.
 */
export function keysOfNewer({ spec }: Stored): string[] {
  const root = JSON.parse(spec) as Record<string, unknown>
  const list = (key: string): [string, unknown][] =>
    ((root[key] ?? []) as unknown[]).map((each, index) => [`${key}[${index}].`, each])
  const parts = [['', root], ...list('disks'), ...list('nics'), ['cloudInit.', root['cloudInit']]] as const
  const blank = ((root['disks'] ?? []) as { image?: string }[]).findIndex(({ image }) => image === undefined)
  return [
    ...parts.flatMap(([path, part]) =>
      Object.keys(part ?? {}).flatMap((key) => (FIRST_RELEASE_KEYS.has(key) ? [] : [path + key])),
    ),
    ...(blank < 0 ? [] : [`disks[${blank}] without an image`]),
  ]
}

/** Returns the paths of the keys that this version does not support. The VM can be started only if there are none. */
export const unsupportedIn = (stored: Stored): readonly string[] => parsedOf(stored).unsupported

/**
 * Returns the parsed spec of a record, from the cache if possible. A record stays the same object while its spec
 * changes, so the text is compared too.
 */
function parsedOf(stored: Stored): Parsed {
  const last = records.get(stored)
  if (last?.text === stored.spec) return last.parsed
  const parsed = cached(cache, stored.spec, parse)
  records.set(stored, { text: stored.spec, parsed })
  return parsed
}

function cached<T>(all: Map<string, T>, text: string, make: (text: string) => T): T {
  const known = all.get(text)
  if (known !== undefined) return known
  const made = make(text)
  if (all.size >= CACHE_MAX) all.clear()
  all.set(text, made)
  return made
}

/** Removes values that the schema refuses until it accepts the rest, then puts them back where they were. */
function parse(text: string): Parsed {
  const rest = JSON.parse(text) as object
  const refused = new Map<string, { readonly path: Path; readonly value: unknown }>()
  for (let round = 0; round < ROUNDS_MAX; round++) {
    const parsed = storedSpec.safeParse(rest)
    if (parsed.success) {
      for (const { path, value } of refused.values()) insertAt(parsed.data, path, value)
      return { spec: parsed.data, unsupported: [...refused.keys()] }
    }
    const [issue] = parsed.error.issues
    const paths =
      issue?.code === 'unrecognized_keys'
        ? issue.keys.map((key) => [...issue.path, key])
        : [issue?.path ?? []]
    for (const path of paths) {
      const value = removeAt(rest, path)
      if (value === undefined) return { spec: JSON.parse(text) as VmSpec, unsupported: [path.join('.')] }
      refused.set(path.join('.'), { path, value })
    }
  }
  return { spec: JSON.parse(text) as VmSpec, unsupported: [...refused.keys()] }
}

const parentOf = (root: object, path: Path): Record<PropertyKey, unknown> | undefined =>
  path
    .slice(0, -1)
    .reduce<unknown>((at, key) => (at as Record<PropertyKey, unknown> | undefined)?.[key], root) as
    | Record<PropertyKey, unknown>
    | undefined

/** @returns The removed value; undefined when there is none at `path`. */
function removeAt(root: object, path: Path): unknown {
  const parent = parentOf(root, path)
  const key = path.at(-1)
  if (parent === undefined || key === undefined) return undefined
  const value = parent[key]
  delete parent[key]
  return value
}

function insertAt(root: object, path: Path, value: unknown): void {
  const parent = parentOf(root, path)
  const key = path.at(-1)
  if (parent !== undefined && key !== undefined) parent[key] = value
}
