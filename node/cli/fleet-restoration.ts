/**
 * Publishes what a restored site needs of a fleet: the fleet itself in a new mesh, the site's row, or that row's secrets
 * for the site's new hosts. The mesh's own template, and its newer secrets, always win.
 */
import { must } from '../../protocols/outcome.ts'
import { readRevision } from '../features/fleets/rules/revision-file.ts'
import type { SiteRow } from '../features/fleets/rules/revision.ts'
import { bodyOf } from '../vm/user-data/envelope.ts'
import { signed } from './credentials/signing-key.ts'
import { ownSite } from './exact-names.ts'
import { usage } from './failures.ts'
import { publishRevision, readFleet } from './fleet-publish.ts'
import type { Session } from './session.ts'

const APPLY = 'godwit apply with its files, and then the same command'

/**
 * @param text The revision in the fleet's record.
 * @param reseal Seals an envelope that the owner can open for the hosts of this site, and for the escrow site.
 */
export async function republish(
  session: Session,
  text: string | undefined,
  reseal: (envelope: string, escrow: unknown) => Promise<string>,
): Promise<void> {
  if (text === undefined) return
  const { revision: saved } = must(readRevision(Buffer.from(text)))
  const [row] = Object.values(saved.sites) as [SiteRow]
  const site = await ownSite(session)
  const published = await readFleet(session, saved.fleet)
  const live = published.candidate ?? published.stable
  const liveRow = live?.sites[site]
  const hasOldSecrets = row.sealed !== undefined && bodyOf(liveRow?.sealed ?? '') === bodyOf(row.sealed)
  if ((liveRow !== undefined && !hasOldSecrets) || live?.pruned[site] !== undefined) return
  if (published.candidate !== undefined && published.stable !== undefined)
    usage('a rollout of it is in progress, which a new revision would replace', APPLY)
  const isSigned = published.files.some(({ signature }) => signature !== undefined)
  if (isSigned && (await signed(session, 'revision', saved)) === undefined)
    usage('its revisions are signed', 'the same command with --sign-with')
  const { fleet, images, project, sites, template } = live ?? { ...saved, sites: {} }
  const own = {
    values: (liveRow ?? row).values,
    ...(row.sealed && { sealed: await reseal(row.sealed, template['escrow']) }),
  }
  await publishRevision(session, published, {
    fleet,
    project,
    template,
    images: { ...(liveRow === undefined && saved.images), ...images },
    sites: { ...sites, [site]: own },
  })
}
