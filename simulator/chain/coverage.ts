/** Which operations have succeeded in a run, which keys of a spec its guests have had, which moments it has reached, and what a batch of runs has left out. */
import { type Method, OPERATIONS } from '../../node/rpc/operations.ts'
import { storedSpec } from '../../node/vm/spec.ts'
import { MERGE_MOMENTS } from '../merge-moments.ts'
import type { Exchange } from '../terminals.ts'
import type { Guest } from './shops.ts'

/** Operations that change something, and keys of a spec, that take no part, by the reason. */
export const EXCEPTIONS: Readonly<Record<string, readonly string[]>> = {
  'They lead into a guest, and a simulated one has no system.': [
    'vm.console',
    'vm.screen',
    'vm.exec',
    'vm.cp',
    'vm.forward',
    'vm.files',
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
  'It is for a driver program, which is a real process.': ['spec.settings'],
}

export class Coverage {
  /** Operations, keys and moments. */
  readonly reached = new Set<string>()
  readonly #specs = new WeakSet<object>()

  typed(exchanges: readonly Exchange[], code: number): void {
    // The answer of an operation that starts a job says nothing yet. The exit status of its command does.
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

/** All that has to take part: `vm.move`, `spec.disks.volume`, `copy merged`. */
export function subjects(): string[] {
  const operations = Object.entries(OPERATIONS).flatMap(([method, { changes }]) => (changes ? method : []))
  const keys = keysOf(storedSpec.toJSONSchema({ unrepresentable: 'any' }) as Schema, 'spec')
  // A removed disk has the keys of a disk.
  return [...operations, ...keys.filter((key) => !key.startsWith('spec.removedDisks.')), ...MERGE_MOMENTS]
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

/** An empty list or map is only a default. */
function keysIn(value: unknown, path: string): string[] {
  if (value === undefined || value === null) return []
  if (Array.isArray(value)) return value.flatMap((item) => keysIn(item, path))
  if (typeof value !== 'object') return [path]
  return Object.entries(value).flatMap(([key, inner]) => [path, ...keysIn(inner, `${path}.${key}`)])
}
