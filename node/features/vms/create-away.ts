/**
 * `vm create --site`: has another site create a VM, or chooses the site first. This peer looks up the images, because that site may
 * have no name for them; the VM's host then downloads them by their ids.
 *
 * Invariant: only one site is asked to create the VM, and only it gets the user data. A lost answer never makes a second VM.
 */
import type { Failure } from '../../../protocols/errors.ts'
import { FRAME_SHARE } from '../../../protocols/limits.ts'
import { type Done, failed, must, ok } from '../../../protocols/outcome.ts'
import { all } from '../../base/tasks.ts'
import { ranked, WAN_BYTES_PER_S } from '../../placement/sites/offers.ts'
import type { Answer, CallOfCb, Params } from '../../rpc/operations.ts'
import { siteNamed } from '../../state/mesh.ts'
import type { Context } from '../../toolkit/context.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { withHintSites } from '../../toolkit/hints.ts'
import { type FoundImage, searchImageCb } from '../images/search.ts'
import { findPeer } from '../../toolkit/lookup.ts'
import { askSite, findSite, type Site } from '../../toolkit/old/ask-site.ts'
import { choiceOf, collectOffers, noSiteFor } from '../placement/offers.ts'
import { withKernel } from '../../vm/kernel-disc.ts'

/** A dial, user data over a slow link, and a commit there. */
const CREATE_MS = 10_000

type Order = Params<'vm.create-here'>
type Created = Answer<'vm.create-here'>

/** Undefined for this peer's own site. @throws GodwitError */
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

export function createAway(
  context: Context,
  site: Site | 'auto',
  { params, done }: CallOfCb<'vm.create'>,
): void {
  const { site: _, ...terms } = params
  const names = [...new Set(withKernel(terms.spec).disks.flatMap(({ image }) => image ?? []))]
  const search = (name: string, found: Done<FoundImage>): void => searchImageCb(context, name, found)
  all(names, search, (found) => {
    // An id that no catalog has comes without its size.
    const images = found.flatMap((each, at) =>
      each.ok && each.value.site !== '' ? [{ ...each.value, name: names[at] ?? '' }] : [],
    )
    const order = { ...terms, name: terms.spec.name, images }
    const answered: typeof done = (outcome) => {
      const failure = outcome.ok ? undefined : outcome.failure
      const searched =
        failure?.code === 'NOT_FOUND' && failure.what === 'image'
          ? found[names.indexOf(failure.name)]
          : undefined
      done(searched?.ok === false && searched.failure.code === 'AMBIGUOUS' ? searched : outcome)
    }
    if (site === 'auto') createAtBest(context, order, answered)
    else createAt(context, site, order, answered)
  })
}

function createAt(context: Context, site: Site, order: Order, done: Done<Created & { site: string }>): void {
  const answered: Done<Created> = (outcome) =>
    done(
      outcome.ok
        ? ok({ ...outcome.value, site: site.name })
        : withHintSites(context, outcome, { site: site.name, name: order.name }),
    )
  const terms = { check: `godwit vm show ${site.name}/${order.name}`, timeoutMs: CREATE_MS }
  askSite(context, site, ['vm.create-here', order], answered, order.dryRun ? {} : terms)
}

function createAtBest(context: Context, order: Order, done: CallOfCb<'vm.create'>['done']): void {
  const { agreement, budgets } = context
  const { cloudInit: _, ...spec } = order.spec
  const probe = (site: Site, found: Done<Created>): void =>
    createAt(context, site, { ...order, spec, dryRun: true }, found)
  // A command that is repeated would otherwise make its VM again at the next site.
  context.rpc.callLocal('vm.show', { name: spec.name }, (shown) => {
    if (shown.ok ? shown.value.vm.name === spec.name : shown.failure.code !== 'NOT_FOUND')
      return done(
        failed({
          code: 'NAME_TAKEN',
          what: 'vm',
          name: shown.ok ? `${shown.value.vm.site}/${spec.name}` : spec.name,
        }),
      )
    collectOffers<Created>(
      context,
      { spec, probe, isMetered: (site) => budgets.isMetered(site) },
      (offered, refusals) => {
        const offers = ranked(offered.map((offer) => ({ ...offer, seconds: downloadSeconds(offer.found) })))
        const site = offers[0] && siteNamed(agreement.mesh.state, offers[0].site)
        if (site === undefined)
          return done(
            failed(
              mistakeIn(refusals.flatMap(({ failure }) => failure ?? [])) ?? noSiteFor(spec.name, refusals),
            ),
          )
        createAt(context, site, order, (created) =>
          done(created.ok ? ok({ ...created.value, choice: choiceOf(offers, refusals) }) : created),
        )
      },
    )
  })
}

const downloadSeconds = ({ downloads }: Created): number =>
  (FRAME_SHARE * downloads.reduce((sum, { dataBytes }) => sum + dataBytes, 0)) / WAN_BYTES_PER_S

/** What every site has refused for is a mistake in the command, and keeps its exit status. */
const mistakeIn = (failures: readonly Failure[]): Failure | undefined =>
  failures.every(({ code }) => code === 'USAGE' || code === 'NOT_FOUND') ? failures[0] : undefined
