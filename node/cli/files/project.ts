/** Reads and plans the YAML document of a project, for `diff` and `apply`. */
import { z } from 'zod'
import { QUOTA_MAX } from '../../../protocols/limits.ts'
import { listed } from '../../base/text.ts'
import { plainName } from '../../vm/spec/spec-devices.ts'
import { parseSize } from '../../vm/spec/spec-size.ts'
import { checked } from './documents.ts'
import { differences, type Kind, type Plan, rehearse, type World } from './kind.ts'

const size = z
  .string()
  .refine(
    (text) => (parseSize(text) ?? Infinity) <= QUOTA_MAX,
    'a size is a number of MiB, or has a unit: 512MiB, 2GiB, 1TiB',
  )
  .optional()

const schema = z.strictObject({
  project: plainName.describe('its name'),
  quota: z
    .strictObject({
      cpus: z.int().min(0).max(QUOTA_MAX).optional().describe('virtual CPUs'),
      memory: size.describe('such as `8GiB`'),
      disk: size.describe('such as `100GiB`'),
    })
    .default({})
    .describe('for all its VMs at each site; what is absent has no limit'),
})

export const PROJECT: Kind = {
  schema,
  read(source) {
    const written = checked(source, schema)
    return { name: written.project, plan: (world) => plan(world, written) }
  },
}

async function plan(
  world: World,
  { project: name, quota: { cpus, disk = '', memory = '' } }: z.output<typeof schema>,
): Promise<Plan> {
  const { session } = world
  const quota = { cpus: cpus ?? null, memoryMiB: parseSize(memory) ?? null, diskMiB: parseSize(disk) ?? null }
  world.quotas.set(name, quota)
  const live = (await world.list('project.list')).find((each) => each.name === name)?.quota
  const isNew = live === undefined
  const found = { read: live, isNew, differences: differences(live ?? {}, quota, 'quota') }
  if (!isNew && found.differences.length === 0) return { ...found, apply: undefined }
  const method = isNew ? 'project.create' : 'project.set'
  await rehearse(world, session.get(method, { name, quota, dryRun: true }))
  return {
    ...found,
    async apply() {
      const { behind, silent } = await session.get(method, { name, quota })
      const late = [...silent, ...behind]
      if (late.length > 0) session.warn([`project ${name} has yet to reach ${listed(late)}`])
    },
  }
}
