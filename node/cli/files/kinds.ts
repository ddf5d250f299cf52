/** The kinds of documents, in the order in which `apply` makes them. */
import { nearest } from '../../base/config/yaml.ts'
import { isMap } from '../../base/plain-data.ts'
import { STACK } from '../stacks/stack.ts'
import { isCompose, mistake, type Source } from './documents.ts'
import { FLEET } from './fleet.ts'
import type { Kind } from './kind.ts'
import { NETWORK } from './network.ts'
import { POLICY } from './policy.ts'
import { PROJECT } from './project.ts'
import { PROTECT } from './protect.ts'
import { VM } from './vm.ts'

export const KINDS = {
  project: PROJECT,
  network: NETWORK,
  policy: POLICY,
  protect: PROTECT,
  stack: STACK,
  vm: VM,
  fleet: FLEET,
} satisfies Record<string, Kind>
export type KindName = keyof typeof KINDS
export const KIND_NAMES = Object.keys(KINDS) as KindName[]
/** The kinds that have a key for their name, and a schema of their own. */
export const NAMED_KINDS = KIND_NAMES.filter((kind) => kind !== 'stack')

/**
 * Returns the kind of a document. A document has its name under the key of its kind. It may also have the key of an
 * earlier kind, as a fleet has `vm` and `project`.
 */
export function kindOf(source: Source): KindName {
  const value = isMap(source.value) ? source.value : {}
  if (isCompose(source)) return 'stack'
  if (isMap(value['vm'])) return 'fleet'
  // A document with `disks` is a plain spec, as `vm create -f` takes it.
  if ('disks' in value && !('fleet' in value)) return 'vm'
  const [first = ''] = Object.keys(value)
  const near = nearest(first, NAMED_KINDS)
  return (
    NAMED_KINDS.findLast((kind) => kind in value) ??
    mistake(
      source,
      first === '' ? [] : [first],
      near === undefined
        ? `a document has its name under one of the keys ${NAMED_KINDS.join(', ')}, or is a Compose file`
        : `unknown key; did you mean ${near}?`,
    )
  )
}
