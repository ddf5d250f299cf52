/**
 * Makes the records of a set-up. Each subject has its own series of records, so the newest record of a host or a VM
 * stays valid while that host is down.
 *
 *   subject    made by             content
 *   site       the site's leader   its hosts and VMs by name, and the parts of parts.ts
 *   fleet-NAME the site's leader   its template, and this site's row; sealed for the owner: that row's secrets
 *   host-ID    that host           sealed for the owner: its configuration, and its keys for laptops
 *   vm-ID      the VM's host       its spec, power state and addresses; sealed for the owner: its secrets
 *
 * Invariant: no record holds a secret in a form that the repository's writer can open.
 */
import { createHmac, hash } from 'node:crypto'
import type { z } from 'zod'
import { attempt, type Routine, routineOf, waitFor } from '../../base/routine.ts'
import type { SealingKeys } from '../../reconcile/host-secrets.ts'
import { imagesOfFleet } from '../../state/fleets/fleet-vms.ts'
import { fleetNamed } from '../../state/fleets/mesh-fleets.ts'
import type { SiteFleet } from '../../state/fleets/site-fleets.ts'
import { networksOf } from '../../state/networks.ts'
import { holdersFor } from '../../state/replica-targets.ts'
import type { SiteVm } from '../../state/site.ts'
import { sitesWithPeers } from '../../toolkit/ask-site.ts'
import { tryToCatchUp } from '../../toolkit/logs.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { audienceOf, sealedAlsoFor } from '../../vm/user-data/envelope.ts'
import { bytesOfPublic, sealForOwner } from '../../vm/user-data/owner-key.ts'
import { splitSealed } from '../../vm/user-data/sealed-user-data.ts'
import { revisionsOf } from '../fleets/revisions.ts'
import type { Context, Handlers } from './context.ts'
import { openedHere } from './opened-here.ts'
import { PARTS } from './parts.ts'
import type { fleetRecord, siteRecord, vmRecord } from './shapes.ts'

/** A record as it is now. `content` seals anew at each call, so only the digest tells whether anything has changed. */
type Draft = {
  readonly subject: string
  readonly digest: string
  readonly content: () => Routine<object> | object
}

export const SETUP_RECORDS = {
  *'setup.digests'(context, { params: { withSite } }) {
    if (withSite) yield* tryToCatchUp(context, 'site')
    const drafts = yield* draftsOf(context, withSite)
    return Object.fromEntries(drafts.map(({ digest, subject }) => [subject, digest]))
  },

  *'setup.read'(context, { params: { subject } }) {
    const [draft] = yield* draftsOf(context, true, (each) => each === subject)
    if (draft === undefined) return {}
    return { digest: draft.digest, record: yield* routineOf(draft.content) }
  },
} satisfies Handlers

/** Returns the records that this host makes. There are none while the site's restore is unfinished. */
export function* draftsOf(
  context: Context,
  withSite: boolean,
  isWanted = (_subject: string): boolean => true,
): Routine<Draft[]> {
  const { agreement, config } = context
  const { owner, restore } = agreement.site.state
  if (restore === 'unfinished') return []
  const { peer } = config.identity
  const drafts: Draft[] = []
  // The site's record comes last, so that the records of its hosts and VMs are there before it names them.
  for (const vm of lastingVms(context))
    if (vm.host === peer && isWanted(`vm-${vm.id}`)) drafts.push(yield* vmDraft(context, vm, owner?.key))
  if (owner !== undefined && isWanted(`host-${peer}`)) drafts.push(yield* hostDraft(context, owner.key))
  for (const fleet of withSite ? Object.values(agreement.site.state.fleets ?? {}) : []) {
    // A revision that cannot be read now keeps its earlier record, and holds up no other.
    const draft = isWanted(`fleet-${fleet.name}`) && (yield* attempt(fleetDraft(context, fleet, owner?.key)))
    if (draft && draft.ok && draft.value) drafts.push(draft.value)
  }
  if (withSite && isWanted('site')) drafts.push(siteDraft(context))
  return drafts
}

const lastingVms = ({ agreement }: Context): SiteVm[] =>
  Object.values(agreement.site.state.vms).filter(({ deleting, origin }) => !deleting && !origin?.isDrill)

function siteDraft(context: Context): Draft {
  const { agreement, config } = context
  const record: z.input<typeof siteRecord> = {
    hosts: Object.values(agreement.site.state.hosts).map(({ id, name }) => ({ id, name })),
    vms: lastingVms(context).map(({ id, name }) => ({ id, name })),
    otherSites: sitesWithPeers(context).flatMap(({ id, name }) => (id === config.identity.site ? [] : name)),
    parts: Object.fromEntries(Object.entries(PARTS).map(([name, part]) => [name, part.capture(context)])),
  }
  return { subject: 'site', digest: digestOf(record), content: () => record }
}

function* fleetDraft(
  context: Context,
  { head: { target }, name }: SiteFleet,
  owner: string | undefined,
): Routine<Draft | undefined> {
  const { siteName } = context.config.identity
  const listed = fleetNamed(context.agreement.mesh.state, name)
  const located = listed?.revisions.find(({ file }) => file.image === target?.file)
  if (located === undefined || listed?.isOfHosts || target?.isPruned !== false) return undefined
  const { revision } = yield* revisionsOf(context).load(located)
  const { sealed, values = {} } = revision.sites[siteName] ?? {}
  const used = imagesOfFleet(target).map(({ image }) => image)
  const images = Object.fromEntries(
    Object.entries(revision.images).filter(([, { image }]) => used.includes(image)),
  )
  return {
    subject: `fleet-${name}`,
    digest: digestOf([target.file, sealed && owner]),
    *content(): Routine<z.input<typeof fleetRecord>> {
      const own = sealed && ((yield* openedHere(context, sealed)) ?? sealed)
      const row = { values, sealed: own && ((yield* forOwner(context, own, owner)) ?? own) }
      return {
        revision: JSON.stringify({
          revision: { ...revision, images, sites: { [siteName]: row }, pruned: {} },
        }),
      }
    },
  }
}

/** Adds the owner to the recipients of an envelope, if this host can open it. */
function* forOwner(
  { ports: { secrets } }: Context,
  envelope: string,
  owner: string | undefined,
): Routine<string | undefined> {
  if (owner === undefined) return undefined
  const { own } = yield* waitFor<SealingKeys>((done) => secrets.keys(done))
  return sealedAlsoFor(envelope, own, bytesOfPublic(owner), () => secrets.make())
}

function* hostDraft(context: Context, owner: string): Routine<Draft> {
  const { agreement, config, ports } = context
  const { peer } = config.identity
  const { readConfig, routers, secrets } = ports
  const values: Record<string, string> = {}
  if (readConfig !== undefined) values['config'] = yield* waitFor<string>(readConfig)
  for (const { entries, id } of networksOf(agreement.mesh.state))
    if (entries?.[peer]?.laptops !== undefined) values[id] = routers.laptopSecret(id)
  // A plain hash would let the repository's writer test guesses of a password in the configuration.
  const { own } = yield* waitFor<SealingKeys>((done) => secrets.keys(done))
  const keyed = createHmac('sha256', own).update(JSON.stringify(values)).digest('hex')
  return {
    subject: `host-${peer}`,
    digest: digestOf([keyed, owner]),
    content: () => ({ sealed: sealForOwner(values, owner, () => secrets.make()) }),
  }
}

function* vmDraft(context: Context, vm: SiteVm, owner: string | undefined): Routine<Draft> {
  const { agreement, config, points, ports } = context
  const mesh = agreement.mesh.state
  const { site, siteName } = config.identity
  const { addresses = [], id, spec, wanted } = vm
  const holders = (points.ruleOf({ ...vm, vm: id }).replicas ?? []).flatMap((target) => {
    const found = holdersFor(mesh, target, { site })
    return found.ok ? found.value : []
  })
  const sites = new Set(holders.map((peer) => mesh.sites[mesh.peers[peer]?.site ?? '']?.name ?? siteName))
  const stored =
    specOf(vm).cloudInit && (yield* waitFor<string | undefined>((done) => ports.userData.get(id, done)))
  const envelope = splitSealed(stored ?? '').envelopes.find((each) => audienceOf(each).site === siteName)
  const elsewhere = [...sites].filter((name) => name !== siteName)
  const record = { spec, wanted, addresses, elsewhere, hasSecrets: envelope !== undefined }
  return {
    subject: `vm-${id}`,
    digest: digestOf([record, envelope && [envelope, owner]]),
    *content(): Routine<z.input<typeof vmRecord>> {
      return { ...record, secrets: envelope && (yield* forOwner(context, envelope, owner)) }
    },
  }
}

const digestOf = (value: unknown): string => hash('sha256', JSON.stringify(value)).slice(0, 16)
