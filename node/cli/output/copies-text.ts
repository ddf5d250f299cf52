/** Says how many copies a pinned image has, and where. */
import { listed } from '../../base/text.ts'
import type { CopiesView } from '../../rpc/views.ts'

export function copiesText({ copies, keepers, name }: CopiesView): string {
  const where = keepers.length === 0 ? '' : `, on ${listed(keepers)}`
  return `image ${name} has ${keepers.length} of ${copies} ${copies === 1 ? 'copy' : 'copies'}${where}`
}
