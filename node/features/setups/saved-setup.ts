/** Chooses a site's set-up in a repository, and reads its records as they were at one time. */
import { z } from 'zod'
import { refuse } from '../../../protocols/outcome.ts'
import type { SetupVersion } from '../../../storage/backup/backups.ts'
import type { Routine } from '../../base/routine.ts'
import { listed } from '../../base/text.ts'
import type { Params } from '../../rpc/operations.ts'
import { repositoryAt } from '../backups/repository.ts'
import type { Context } from './context.ts'
import { siteRecord } from './shapes.ts'

/** A record with what its writer has added: the mesh's id, the site's name, and the writer's path of the repository. */
const stored = z.object({ mesh: z.string(), site: z.string(), place: z.string(), record: z.unknown() })
export type Stored = z.infer<typeof stored>

export type SavedSetup = z.infer<typeof siteRecord> &
  Omit<Stored, 'record'> & {
    /** The id that the site had. */
    readonly siteId: string
    /** The ids of the other sites of that name, before or after it, such as rehearsals. */
    readonly namesakes: readonly string[]
    /** The time of the newest record. */
    readonly atMs: number
    read<T>(subject: string, shape: z.ZodType<T>): Routine<T | undefined>
  }

/**
 * Returns the newest set-up of the named site, or else of the site with this site's name, or else of the only site. A
 * site that was restored before has had several ids, and `site` may be one of them.
 */
export function* savedSetup(
  context: Context,
  { atMs = Infinity, path, site, siteId }: Pick<Params<'setup.plan'>, 'atMs' | 'path' | 'site' | 'siteId'>,
): Routine<SavedSetup> {
  const repository = repositoryAt(context, path)
  const all = yield* repository.setups(siteId)
  const versions = all.filter((each) => each.atMs <= atMs)
  const newest = new Map(versions.map((each) => [`${each.site} ${each.subject}`, each]))
  function* read<T>(version: SetupVersion, shape: z.ZodType<T>) {
    const parsed = stored.extend({ record: shape }).safeParse(yield* repository.readSetup(version))
    const why = `a record of its set-up, ${version.subject}, cannot be read; --at chooses an earlier one`
    return parsed.success
      ? (parsed.data as Stored & { record: T })
      : refuse({ code: 'BACKUP_DAMAGED', place: path, why })
  }
  const sites = []
  for (const version of [...newest.values()].filter(({ subject }) => subject === 'site'))
    sites.push({ version, ...(yield* read(version, z.unknown())) })
  const names = [...new Set(sites.map((each) => each.site))].sort()
  const wanted = site ?? (names.length === 1 ? names[0] : context.config.identity.siteName)
  const beganMs = (id: string): number =>
    versions.reduce((min, each) => (each.site === id ? Math.min(min, each.atMs) : min), Infinity)
  const named = sites
    .filter((each) => wanted === each.site || wanted === each.version.site)
    .sort((a, b) => beganMs(a.version.site) - beganMs(b.version.site))
  const own = named.find((each) => each.version.site === context.config.identity.site)
  const chosen = own ?? named.at(-1)
  if (chosen === undefined) refuseChoice(path, wanted ?? '', names, all.length > 0)
  if (own === undefined && named.length > 1) {
    const { backups } = yield* repository.list()
    const lives = named.map(({ mesh, record, version }): Life => {
      const { hosts = [], vms = [] } = siteRecord.safeParse(record).data ?? {}
      const ofVms = backups.filter(({ point }) => vms.some(({ id }) => id === point.vm))
      const times = [
        ...ofVms.map(({ storedMs }) => storedMs),
        ...versions.flatMap((each) => (each.site === version.site ? each.atMs : [])),
      ]
      const endMs = times.reduce((max, ms) => (ms <= atMs ? Math.max(max, ms) : max), 0)
      return {
        id: version.site,
        mesh,
        hosts: hosts.map(({ name }) => name),
        beganMs: beganMs(version.site),
        endMs,
      }
    })
    refuseRivals(chosen.site, lives)
  }
  const { record, ...head } = yield* read(chosen.version, siteRecord)
  const id = chosen.version.site
  return {
    ...head,
    ...record,
    siteId: id,
    namesakes: sites.flatMap((each) =>
      each.site === chosen.site && each !== chosen ? each.version.site : [],
    ),
    atMs: versions.reduce((max, each) => (each.site === id ? Math.max(max, each.atMs) : max), 0),
    *read(subject, shape) {
      const version = newest.get(`${id} ${subject}`)
      return version && (yield* read(version, shape)).record
    },
  }
}

/** One site of a name, with the times at which it has first and last written to the repository. */
type Life = {
  readonly id: string
  readonly mesh: string
  readonly hosts: string[]
  readonly beganMs: number
  readonly endMs: number
}

/**
 * Refuses to guess if the last site may be a rehearsal of a restore, or may have replaced a site that was not lost. That
 * is so if an earlier site went on writing after it had begun, or was the last of its name in another mesh.
 */
function refuseRivals(site: string, lives: readonly Life[]): void {
  const last = lives.at(-1) as Life
  const rivals = lives.filter(
    (each) => each === lives.findLast(({ mesh }) => mesh === each.mesh) || each.endMs > last.beganMs,
  )
  if (rivals.length === 1) return
  const time = (ms: number): string => new Date(ms).toISOString()
  const described = rivals.map(
    ({ beganMs, endMs, hosts, id }) =>
      `${id} on ${listed(hosts)}, from ${time(beganMs)} until ${time(endMs)}`,
  )
  const why = `several sites named ${site} have written backups, and a later one may be only a rehearsal: ${described.join('; ')}`
  refuse({
    code: 'USAGE',
    why,
    next: `the same command with --from-site ${rivals.map(({ id }) => id).join(' or ')}`,
  })
}

function refuseChoice(path: string, wanted: string, names: readonly string[], hasLater: boolean): never {
  if (names.length > 0) {
    const why = `${path} has no set-up of a site ${wanted}, but of ${listed(names)}`
    refuse({ code: 'USAGE', why, next: `the same command with --from-site ${names[0]}` })
  }
  if (hasLater)
    refuse({ code: 'USAGE', why: `${path} has no set-up of that time`, next: 'a later time in --at' })
  const why = `${path} has no set-up, because its backups are of an earlier release`
  refuse({
    code: 'USAGE',
    why,
    next: `godwit backup restore ${path} --all, after creating the networks of its VMs`,
  })
}
