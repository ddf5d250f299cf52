/** Reads and plans the YAML document of a site's policy, for `diff` and `apply`. */
import { z } from 'zod'
import { type WrittenPolicy, writtenPolicy } from '../../placement/policy/schema.ts'
import { checked } from './documents.ts'
import { ANSWER_MS, differences, type Kind, needsSite, type Plan, rehearse, type World } from './kind.ts'
import type { PolicyView } from '../../rpc/operations/balance.ts'

const schema = writtenPolicy.safeExtend({ policy: z.string().describe('the name of its site') })

export const POLICY: Kind = {
  schema,
  read(source) {
    const { policy: site, ...policy } = checked(source, schema)
    return {
      name: site,
      plan(world) {
        needsSite(world, source, ['policy'], site)
        return plan(world, site, policy)
      },
    }
  },
}

async function plan(world: World, site: string, policy: WrittenPolicy): Promise<Plan> {
  const before = await world.session.get('policy.show', { site }, ANSWER_MS)
  const { written } = before
  const found = { read: written, differences: differences(written, policy) }
  if (found.differences.length === 0) return { ...found, apply: undefined }
  const apply = (dryRun = false) => world.session.get('policy.apply', { site, policy, dryRun }, ANSWER_MS)
  const after = await rehearse(world, apply(true))
  return { ...found, apply, losses: () => (after === undefined ? [] : lossesOfPolicy(before, after)) }
}

/** Returns a loss if a new policy leaves out keys that were set, so that they fall back to other values. */
export function lossesOfPolicy(before: PolicyView, after: PolicyView): string[] {
  const omitted = differences(before.written, after.written).filter(({ file }) => file === null)
  const changed = differences(before.effective, after.effective).map(({ key }) => `${key}.`)
  const reset = omitted.filter(({ key }) =>
    changed.some((each) => each.startsWith(`${key}.`) || key.startsWith(each)),
  )
  return reset.length === 0
    ? []
    : [`resets ${reset.map(({ key }) => key).join(', ')}, which the file leaves out`]
}
