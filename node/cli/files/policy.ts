/** Reads and plans the YAML document of a site's policy, for `diff` and `apply`. */
import { z } from 'zod'
import { type WrittenPolicy, writtenPolicy } from '../../placement/policy/schema.ts'
import { checked } from './documents.ts'
import { ANSWER_MS, differences, type Kind, needsSite, type Plan, rehearse, type World } from './kind.ts'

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
  const { written } = await world.session.get('policy.show', { site }, ANSWER_MS)
  const found = { read: written, differences: differences(written, policy) }
  if (found.differences.length === 0) return { ...found, apply: undefined }
  const apply = (dryRun = false): Promise<unknown> =>
    world.session.get('policy.apply', { site, policy, dryRun }, ANSWER_MS)
  await rehearse(world, apply(true))
  return { ...found, apply }
}
