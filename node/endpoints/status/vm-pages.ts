/** `/v1/vms?limit=100&after=harbour/till`: a part of the list, which is in the order of sites and names. A `Link` header names the next part. */
import { z } from 'zod'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { compare } from '../../base/collections.ts'

/** Other parameters are ignored, as the route has always done. */
export const pageQuery = z.object({
  limit: z.coerce.number().int().min(1).optional().describe('at most so many; all when absent'),
  after: z
    .string()
    .regex(/^[^/]+\/[^/]+$/, 'write site/name')
    .optional()
    .describe('those that follow this site/name'),
})

type Named = { readonly site: string; readonly name: string }

/** VMs that are asked for beyond a page: they show whether it is the last. */
const MORE = 8

/** @param list Answers `vm.list`. */
export async function pageOf<T extends Named>(
  query: object,
  list: (params: z.infer<typeof pageQuery>) => Promise<Outcome<T[]>>,
): Promise<Outcome<{ items: T[]; link?: string }>> {
  const parsed = pageQuery.safeParse(query)
  if (!parsed.success) {
    const [issue] = parsed.error.issues
    return failed({ code: 'USAGE', why: `${issue?.path.join('.')}: ${issue?.message}` })
  }
  const { limit = Infinity } = parsed.data
  const listed = await list({ ...parsed.data, ...(limit < Infinity && { limit: limit + MORE }) })
  if (!listed.ok) return listed
  const rest = listed.value
  const last = rest[limit - 1]
  // During a move two VMs may have one name. `after` could not tell them apart.
  const items = last === undefined ? rest : rest.filter((vm) => order(vm, last) <= 0)
  if (last === undefined || items.length === rest.length) return ok({ items })
  const next = new URLSearchParams({ limit: String(limit), after: `${last.site}/${last.name}` })
  return ok({ items, link: `</v1/vms?${next.toString()}>; rel="next"` })
}

const order = (a: Named, b: Named): number => compare(a.site, b.site) || compare(a.name, b.name)
