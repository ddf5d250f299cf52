/** Reads and plans the YAML document of a site's protection rule, for `diff` and `apply`. */
import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { DEFAULT_BACKUP_EVERY } from '../../vm/protection/protection.ts'
import { type BackupRule, backupRule, protection, type Protection } from '../../vm/spec/spec-protection.ts'
import { openRepository } from '../commands/backup-access.ts'
import { gapsIn } from '../commands/site-backups.ts'
import { lossesOfSiteRule } from '../losses.ts'
import { checked, mistake, type Source } from './documents.ts'
import { ANSWER_MS, differences, type Kind, needsSite, type Plan, rehearse, type World } from './kind.ts'

const writtenBackup = backupRule.extend({
  via: backupRule.shape.via
    .optional()
    .describe(
      'the peer that writes them; when absent, the present writer, or else the peer that gets the command',
    ),
  every: backupRule.shape.every.default(DEFAULT_BACKUP_EVERY),
})

const schema = z.strictObject({
  protect: z.string().describe('the name of its site'),
  ...protection.shape,
  backups: z.array(writtenBackup).optional().describe('regular backups of all VMs and free volumes'),
})
type Written = z.output<typeof schema>

export const PROTECT: Kind = {
  schema,
  read(source) {
    const written = checked(source, schema)
    return { name: written.protect, plan: (world) => plan(world, source, written) }
  },
}

async function plan(world: World, source: Source, { protect: site, ...written }: Written): Promise<Plan> {
  const { session } = world
  needsSite(world, source, ['protect'], site)
  const coverage = await session.get('backup.coverage', { site }, ANSWER_MS)
  const { rule: before } = coverage
  const self = `${world.sites.find((each) => each.self)?.name}/${session.peer}`
  const backups: BackupRule[] = []
  for (const [at, { via, ...terms }] of (written.backups ?? []).entries()) {
    const present = before.backups?.find(({ to }) => to === terms.to)?.via
    const isKnown = via === undefined || via === present
    const writer = isKnown ? (present ?? self) : await fullNameOf(world, via, site)
    backups.push({
      ...terms,
      via: writer ?? mistake(source, ['backups', at, 'via'], `the mesh has no peer ${via}`),
    })
  }
  const wanted: Protection = { ...written, backups: backups.length > 0 ? backups : undefined }
  const found = { read: before, differences: differences(before, wanted) }
  if (found.differences.length === 0) return { ...found, apply: undefined }

  // Only the keys that differ are sent, because a change of `backups` needs a role in the whole mesh.
  const keys = (Object.keys(protection.shape) as (keyof Protection)[]).filter(
    (key) => !isDeepStrictEqual(before[key], wanted[key]),
  )
  const request = {
    site,
    changes: Object.fromEntries(keys.map((key) => [key, wanted[key] ?? null])),
    isExact: true,
  }
  await rehearse(world, session.get('site.protect', { ...request, dryRun: true }, ANSWER_MS))
  const added = backups.filter(
    ({ to, via }) => !before.backups?.some((each) => each.to === to && each.via === via),
  )
  return {
    ...found,
    isNew: Object.keys(before).length === 0,
    notes: added.flatMap(({ to, via }) =>
      via === self
        ? []
        : `${via} must have opened ${to}: godwit site protect --site ${site} --backup ${to} there does so`,
    ),
    losses: () => lossesOfSiteRule(session, { ...before, site }, wanted),
    async apply() {
      for (const { to, via } of added) if (via === self) await openRepository(session, to, true)
      await session.get('site.protect', request, ANSWER_MS)
    },
    // The VMs of the same files exist only now.
    settle: async () => session.warn(gapsIn(await session.get('backup.coverage', { site }, ANSWER_MS))),
  }
}

/** Returns a peer as `site/name`. A name without a site means a peer of the rule's site. */
async function fullNameOf(world: World, typed: string, site: string): Promise<string | undefined> {
  const names = (await world.list('peer.list')).map((peer) => `${peer.site}/${peer.name}`)
  return names.find((name) => name === typed || name === `${site}/${typed}`)
}
