/**
 * Renders a revision of a fleet of hosts for one site. The configuration is validated by the host's new release, which
 * may know more keys.
 */
import { z } from 'zod'
import type { Failure } from '../../../../protocols/errors.ts'
import { failed, ok, type Outcome } from '../../../../protocols/outcome.ts'
import { parseHours } from '../../../../protocols/rate/schedule.ts'
import { fileSchema } from '../../../base/config/config-schema.ts'
import { checkValue } from '../../../base/config/yaml.ts'
import { digestOf } from '../../../vm/spec/spec-digest.ts'
import { refuser, termsOf, timeZoneOf, withCells } from './render.ts'
import type { FleetImage, Revision, SiteRow, RenderedRevision } from './revision.ts'
import { hostFleetKeys, msOf, outcomeOf } from './template.ts'

type Content = Parameters<typeof termsOf>[0]

export type HostTerms = Pick<
  RenderedRevision,
  'bakeMs' | 'deadlineMs' | 'digest' | 'images' | 'timeZone' | 'window'
> & {
  /** The release images, by Debian's architecture name or under `any`. If there are none, the hosts keep their release. */
  readonly releases: Readonly<Record<string, FleetImage>>
  /** The text of the fleet's configuration file, or an empty string if there is no such file. */
  readonly config: string
  readonly os?: string
}

export type RenderedHost = z.output<ReturnType<typeof hostRenderer>>

/** The host configuration in a fleet's revision is stored in the log of each site, so it has to be small. */
const CONFIG_LENGTH_MAX = 8_192
const TYPES = z.object({ host: z.object({ config: fileSchema }) })

export const UNSIGNED: Failure = {
  code: 'USAGE',
  why: 'hosts take only revisions that a key in their upgrade.signers has signed',
  next: 'the same command with --sign-with KEY',
}

export const isOfHosts = ({ template }: Pick<Revision, 'template'>): boolean =>
  Object.hasOwn(template, 'host')

export const hostRenderer = (cells: SiteRow['values']) =>
  withCells(cells, hostFleetKeys, TYPES).transform(({ defaults, host, update }, context) => {
    const config = host.config === undefined ? '' : `${JSON.stringify(host.config, undefined, 1)}\n`
    if (config.length > CONFIG_LENGTH_MAX)
      refuser(context)(['host', 'config'], `has more than ${CONFIG_LENGTH_MAX} characters`)
    const named = typeof host.release === 'string' ? { any: host.release } : (host.release ?? {})
    const releases = Object.entries(named).flatMap(([arch, name]) => (name ? { arch, name } : []))
    return { releases, config, os: host.os, update, timeZone: timeZoneOf(defaults, cells, refuser(context)) }
  })

export function hostTermsOf(
  { fleet, images, project, sites, template }: Content,
  site: string,
): Outcome<HostTerms> {
  const row = Object.hasOwn(sites, site) ? sites[site] : undefined
  if (row === undefined) return failed({ code: 'NOT_FOUND', what: `site of fleet ${fleet}`, name: site })
  const rendered = outcomeOf(
    checkValue(hostRenderer({ ...row.values, name: site }), { ...template, fleet, project }),
  )
  if (!rendered.ok) return rendered
  const { config, os, timeZone, update } = rendered.value
  const missing = rendered.value.releases.find(({ name }) => !Object.hasOwn(images, name))
  if (missing !== undefined) return failed({ code: 'NOT_FOUND', what: 'image', name: missing.name })
  const releases = Object.fromEntries(
    rendered.value.releases.map(({ arch, name }) => [arch, images[name] as FleetImage]),
  )
  const window = parseHours(update.window ?? '')
  return ok({
    digest: digestOf([releases, config, os]),
    images: Object.values(releases),
    releases,
    config,
    ...(os !== undefined && { os }),
    ...(timeZone !== undefined && { timeZone }),
    ...(window && { window }),
    deadlineMs: msOf(update.deadline),
    bakeMs: msOf(update.bake),
  })
}

/** Renders a revision for one site, whether the fleet consists of VMs or of hosts. */
export const anyTermsOf = (revision: Content, site: string): Outcome<HostTerms | RenderedRevision> =>
  isOfHosts(revision) ? hostTermsOf(revision, site) : termsOf(revision, site)
