/**
 * Paginates the list of VMs, as in `/v1/vms?limit=100&after=harbour/till`. The list is ordered by site and name, and a
 * `Link` header points to the next page.
 */
import { z } from 'zod'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { compare } from '../../base/collections.ts'

/** The query parameters for pagination. Unknown parameters are ignored, for compatibility. */
export const pageQuery = z.object({
  limit: z.coerce.number().int().min(1).optional().describe('at most so many; all when absent'),
  after: z
    .string()
    .regex(/^[^/]+\/[^/]+$/, 'write site/name')
    .optional()
    .describe('those that follow this site/name'),
})

type Named = { readonly site: string; readonly name: string }

/** The number of extra VMs that are requested beyond a page, to find out whether it is the last page. */
const MORE = 8

/**
 * Returns one page of VMs, and the `Link` header for the next page.
 * @param list Performs the operation `vm.list`.
 */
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
  // During a move two VMs may share a name. Both go on the same page, because `after` could not tell them apart.
  const items = last === undefined ? rest : rest.filter((vm) => order(vm, last) <= 0)
  if (last === undefined || items.length === rest.length) return ok({ items })
  const next = new URLSearchParams({ limit: String(limit), after: `${last.site}/${last.name}` })
  return ok({ items, link: `</v1/vms?${next.toString()}>; rel="next"` })
}

const order = (a: Named, b: Named): number => compare(a.site, b.site) || compare(a.name, b.name)
