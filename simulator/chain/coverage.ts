/**
 * Tracks coverage: the operations that have succeeded in a run, the spec keys that its guests have had, and the moments
 * of a disk merge that it has reached. It also lists what a batch of runs has missed.
 */
import { type Method, OPERATIONS } from '../../node/rpc/operations.ts'
import { storedSpec } from '../../node/vm/spec/spec.ts'
import { MERGE_MOMENTS } from '../merge-moments.ts'
import type { Exchange } from '../terminals.ts'
import type { Guest } from './shops.ts'

/** The mutating operations and spec keys that the `chain` scenario does not cover, grouped by the reason. */
export const EXCEPTIONS: Readonly<Record<string, readonly string[]>> = {
  'They lead into a guest, and a simulated one has no system.': [
    'vm.console',
    'vm.screen',
    'vm.exec',
    'vm.cp',
    'vm.forward',
    'vm.files',
    'backup.load',
    'backup.files',
  ] satisfies Method[],
  'They need a party outside the mesh: a BitTorrent client, a receiver of alerts, a laptop that has logged in, a signer.':
    [
      'image.publish',
      'image.unpublish',
      'alert.test',
      'operator.set',
      'operator.remove',
      'signature.present',
    ] satisfies Method[],
  'A VM with it has no guest, which the rule `runs barred` checks.': ['spec.barred'],
  'Only the driver of QEMU writes it, into its own record of a guest.': ['spec.bootedFrom'],
  'It is for a driver program, which is a real process.': ['spec.settings'],
}

/** The moment at which a guest that has started early is paused for data. */
export const STARVED = 'guest waits for data'

export class Coverage {
  /** The operations, spec keys and moments of a disk merge that this run has covered. */
  readonly reached = new Set<string>()
  readonly #specs = new WeakSet<object>()

  typed(exchanges: readonly Exchange[], code: number): void {
    // Operations count only if their command exits with 0, because an operation that starts a job answers before the
    // job has succeeded.
    for (const { method, outcome, params } of code === 0 ? exchanges : [])
      if (outcome.ok && (params as { dryRun?: boolean }).dryRun !== true) this.reached.add(method)
  }

  ran(guests: readonly Guest[]): void {
    for (const { spec } of guests) {
      if (this.#specs.has(spec)) continue
      this.#specs.add(spec)
      for (const key of keysIn(spec, 'spec')) this.reached.add(key)
    }
  }
}

/** Returns everything that the `chain` scenario must cover, such as `vm.move`, `spec.disks.volume` and `copy merged`. */
export function subjects(): string[] {
  const operations = Object.entries(OPERATIONS).flatMap(([method, { changes }]) => (changes ? method : []))
  const keys = keysOf(storedSpec.toJSONSchema({ unrepresentable: 'any' }) as Schema, 'spec')
  // The spec keys under `removedDisks` are left out, because they are the same as the keys of any disk.
  return [
    ...operations,
    ...keys.filter((key) => !key.startsWith('spec.removedDisks.')),
    ...MERGE_MOMENTS,
    STARVED,
  ]
}

export const leftOut = (reached: ReadonlySet<string>): string[] =>
  subjects().filter((each) => !reached.has(each) && !Object.values(EXCEPTIONS).flat().includes(each))

type Schema = { readonly properties?: Record<string, Schema>; readonly items?: Schema }

function keysOf({ items, properties = {} }: Schema, path: string): string[] {
  if (items !== undefined) return keysOf(items, path)
  return Object.entries(properties).flatMap(([key, schema]) => [
    `${path}.${key}`,
    ...keysOf(schema, `${path}.${key}`),
  ])
}

/** Returns the paths of all keys that are set in a value. An empty list or map is only a default, and does not count. */
function keysIn(value: unknown, path: string): string[] {
  if (value === undefined || value === null) return []
  if (Array.isArray(value)) return value.flatMap((item) => keysIn(item, path))
  if (typeof value !== 'object') return [path]
  return Object.entries(value).flatMap(([key, inner]) => [path, ...keysIn(inner, `${path}.${key}`)])
}
