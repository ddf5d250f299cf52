/**
 * Handles `vm create --site`: asks another site to create a VM, and with `auto` chooses that site first. This peer
 * looks up the images, because that site may have no name for them; the VM's host then downloads them by their ids.
 *
 * Invariant: only one site is asked to create the VM, and only that site gets the user data. A lost answer never makes
 * a second VM.
 */
import type { Failure } from '../../../protocols/errors.ts'
import { FRAME_SHARE, WAN_BYTES_PER_S } from '../../../protocols/limits.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import { ranked } from '../../placement/sites/offers.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import { siteNamed } from '../../state/mesh.ts'
import { askHere } from '../../toolkit/ask.ts'
import { withHintSites } from '../../toolkit/hints.ts'
import { forCreation, searchImage } from '../images/search.ts'
import { findPeer } from '../../toolkit/lookup.ts'
import { askSite, findSite, type Site } from '../../toolkit/ask-site.ts'
import { choiceOf, collectOffers, noSiteFor } from '../placement/offers.ts'
import { withKernel } from '../../vm/kernel-disc.ts'
import type { Context } from './context.ts'

/**
 * The timeout for creating a VM at another site. It allows for a dial, for sending the user data over a slow link, and
 * for a commit there.
 */
const CREATE_MS = 10_000

type Order = Params<'vm.create-here'>
type Created = Answer<'vm.create-here'>

/**
 * Returns the site that `--site` or `--host` asks for, or `undefined` for this peer's own site.
 * @throws GodwitError
 */
export function siteAsked(
  context: Context,
  { host, site }: Pick<Params<'vm.create'>, 'host' | 'site'>,
): Site | 'auto' | undefined {
  if (site === 'auto')
    return host === undefined
      ? site
      : refuse({ code: 'USAGE', why: '--host and --site auto exclude each other' })
  const typed =
    site === undefined || host?.includes('/') ? host : host && `${findSite(context, site).name}/${host}`
  const found = findSite(context, typed === undefined ? site : must(findPeer(context, typed)).site)
  if (found.name !== (site ?? found.name))
    refuse({ code: 'USAGE', why: `${host} is not a host of site ${site}` })
  return found.id === context.config.identity.site ? undefined : found
}

export function* createElsewhere(
  context: Context,
  site: Site | 'auto',
  params: Params<'vm.create'>,
): Routine<Answer<'vm.create'>> {
  const { site: _, ...terms } = params
  const names = [...new Set(withKernel(terms.spec).disks.flatMap(({ image }) => image ?? []))]
  const found = yield* parallel(names, (name) => attempt(searchImage(context, name)))
  // An id that is in no catalog is left out, because its size is unknown.
  const images = found.flatMap((each, at) =>
    each.ok && each.value.site !== '' ? [forCreation(each.value, names[at] ?? '')] : [],
  )
  const order = { ...terms, name: terms.spec.name, images }
  const created = yield* attempt(
    site === 'auto' ? createAtBest(context, order) : createAt(context, site, order),
  )
  if (created.ok) return created.value
  const { failure } = created
  const lacksImage = failure.code === 'NOT_FOUND' && failure.what === 'image'
  const searched = lacksImage ? found[names.indexOf(failure.name)] : undefined
  refuse(searched?.ok === false && searched.failure.code === 'AMBIGUOUS' ? searched.failure : failure)
}

function* createAt(context: Context, site: Site, order: Order): Routine<Created & { site: string }> {
  const terms = { check: `godwit vm show ${site.name}/${order.name}`, timeoutMs: CREATE_MS }
  const created = yield* attempt(askSite(context, site, 'vm.create-here', order, order.dryRun ? {} : terms))
  if (created.ok) return { ...created.value, site: site.name }
  return must(withHintSites<never>(context, created, { site: site.name, name: order.name }))
}

function* createAtBest(context: Context, order: Order): Routine<Answer<'vm.create'>> {
  const { agreement, budgets } = context
  const { cloudInit: _, ...spec } = order.spec
  const { name } = spec
  // The name must be free at every site. Otherwise a repeated command would create its VM again at the next best site.
  const shown = yield* attempt(askHere(context, 'vm.show', { name }))
  if (shown.ok ? shown.value.vm.name === name : shown.failure.code !== 'NOT_FOUND')
    refuse({ code: 'NAME_TAKEN', what: 'vm', name: shown.ok ? `${shown.value.vm.site}/${name}` : name })
  const { offers, refusals } = yield* collectOffers<Created>(context, {
    spec,
    probe: (site) => createAt(context, site, { ...order, spec, dryRun: true }),
    isMetered: (site) => budgets.isMetered(site),
  })
  const ranking = ranked(offers.map((offer) => ({ ...offer, seconds: downloadSeconds(offer.found) })))
  const best = ranking[0] && siteNamed(agreement.mesh.state, ranking[0].site)
  if (best === undefined)
    refuse(mistakeIn(refusals.flatMap(({ failure }) => failure ?? [])) ?? noSiteFor(name, refusals))
  const created = yield* createAt(context, best, order)
  return { ...created, choice: choiceOf(ranking, refusals) }
}

const downloadSeconds = ({ downloads }: Created): number =>
  (FRAME_SHARE * downloads.reduce((sum, { dataBytes }) => sum + dataBytes, 0)) / WAN_BYTES_PER_S

/**
 * Returns the first failure if all sites have refused because of a mistake in the command, so that the mistake keeps
 * its exit status.
 */
const mistakeIn = (failures: readonly Failure[]): Failure | undefined =>
  failures.every(({ code }) => code === 'USAGE' || code === 'NOT_FOUND') ? failures[0] : undefined
