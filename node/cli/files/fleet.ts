/** The document of a fleet: a draft of its next revision, which is published if it differs from the one in force. */
import { describeFailure, failureOf } from '../../../protocols/errors.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { listed } from '../../base/text.ts'
import { zoneNamed } from '../../base/config/wall-time.ts'
import { nearest, valueAt } from '../../base/config/yaml.ts'
import { harmToDisks } from '../../features/fleets/rules/kept-disks.ts'
import {
  lockedKeys,
  type Rendered,
  systemSlots,
  termsOf,
  withDefaults,
} from '../../features/fleets/rules/render.ts'
import type { FleetImage, Revision, SiteRow } from '../../features/fleets/rules/revision.ts'
import { type Draft, mistakeIn, planRevision } from '../../features/fleets/rules/waves.ts'
import { MIB } from '../../vm/disk-slots.ts'
import { fetchRevision, isUnvouched, publishRevision, type ReadFleet, readFleet } from '../fleet-publish.ts'
import { awaitRollout } from '../waits/rollout.ts'
import { mistake, type Source } from './documents.ts'
import type { Difference } from './entry.ts'
import { changesSince, lossesSince, driftOf, saysTheSame } from './fleet-differences.ts'
import {
  blame,
  columnsOf,
  fleetDocument,
  headOf,
  render,
  renderHost,
  type Row,
  rowsOf,
} from './fleet-document.ts'
import { outlookOf } from './fleet-outlook.ts'
import { lackingGrants } from './lacking-grants.ts'
import {
  ANSWER_MS,
  differences,
  isAway,
  type Kind,
  needs,
  noSuchSite,
  type Plan,
  plain,
  unfinished,
  type World,
} from './kind.ts'
import { signed } from '../credentials/signing-key.ts'
import { kernelAdvice } from '../../vm/kernel-disc.ts'
import { isLasting } from '../../features/fleets/rules/local-changes.ts'
import { isUnder } from '../../vm/spec/spec-paths.ts'
import { forFleet, parseConfig } from '../../base/config/config.ts'
import { secretKeysIn } from '../config-secrets.ts'
import { isOfHosts, type RenderedHost, UNSIGNED } from '../../features/fleets/rules/host-terms.ts'
import { IMAGE_ID } from '../../rpc/operations/row.ts'

/** One site of the fleet with its rendered template: `rendered` in a fleet of VMs, or `host` in the fleet of hosts. */
type Site = Row &
  Pick<SiteRow, 'values'> & {
    readonly name: string
    readonly rendered?: Rendered
    readonly host?: RenderedHost
  }
type Written = {
  readonly source: Source
  readonly fleet: string
  readonly project: string
  readonly sites: readonly Site[]
}

export const FLEET: Kind = {
  schema: fleetDocument,
  read(source, io) {
    const { defaults, fleet, project } = headOf(source)
    const hasHost = valueAt(source.value, ['host']) !== undefined
    if (hasHost && valueAt(source.value, ['vm']) !== undefined)
      mistake(source, ['host'], 'a fleet has either vm or host: write two documents')
    const sites = rowsOf(source, io).map((row): Site => ({
      ...row,
      name: row.cells['name'] ?? '',
      values: withDefaults(defaults, row.cells),
      ...(hasHost ? { host: renderHost(source, row) } : { rendered: render(source, row) }),
    }))
    const { update } = sites[0]?.rendered ?? sites[0]?.host ?? {}
    const wrong = update && mistakeIn(update, sites)
    if (wrong !== undefined) mistake(source, wrong.path, wrong.why)
    return { name: fleet, plan: (world) => plan(world, { source, fleet, project, sites }) }
  },
}

async function plan(world: World, all: Written): Promise<Plan> {
  const { session } = world
  const name = all.fleet
  const published = await readFleet(session, name)
  const { base, candidate, stable } = published
  const current = candidate ?? stable
  const status = base.newest === 0 ? undefined : await session.get('fleet.status', { name })
  if (all.project !== (status?.project ?? all.project))
    mistake(all.source, ['project'], `is ${status?.project}, and cannot be changed`)
  if (current && isOfHosts(current) !== (valueAt(all.source.value, ['host']) !== undefined))
    mistake(
      all.source,
      ['fleet'],
      `${name} is a fleet of ${isOfHosts(current) ? 'hosts' : 'VMs'}: choose another name`,
    )
  const members = status?.sites ?? []
  const rows = new Set(all.sites.map((site) => site.name))
  const newest = published.files.at(-1)
  const isForeign = newest !== undefined && (await isUnvouched(session, newest))
  // If no known signer has signed the newest revision, its pruned sites are not carried into a signed revision. --prune
  // must ask for them again.
  const pruned = isForeign ? {} : (current?.pruned ?? {})
  const leaving = [
    ...new Set([
      ...Object.keys({ ...stable?.sites, ...candidate?.sites }),
      ...members.map(({ site }) => site),
    ]),
  ].filter((site) => !rows.has(site) && !Object.hasOwn(pruned, site))
  const prune = session.has('prune') ? leaving : []
  const absent = absentSites(world, all, prune)
  const written = { ...all, sites: all.sites.filter((site) => !absent.includes(site.name)) }
  const draft = { ...(await draftOf(world, written, published)), prune }
  const { drift, notes } = await driftOf(
    session,
    members.filter(({ site }) => rows.has(site)),
  )
  const demands = all.sites.flatMap(({ name: site, rendered }) =>
    rendered ? { site, spec: rendered.spec } : [],
  )
  notes.push(...(await lackingGrants(world, demands)))
  if (leaving.length > prune.length)
    notes.push(`without a row, and left as they are until apply --prune: ${listed(leaving)}`)
  const changed = members.flatMap(({ changes, site }) => (changes > 0 && prune.includes(site) ? site : []))
  if (changed.length > 0)
    notes.push(`VMs that were changed there are released, and run on: ${listed(changed)}`)
  const edits = changesSince(current, draft)
  const changes = [...edits, ...ofSites(prune, 'change', 'state', 'pruned')]
  const isRespelled = edits.length > 0 && !session.has('republish') && saysTheSame(current, draft, all.source)
  const found: Difference[] = [
    ...drift.map((each) => withOutlook(each, written, isRespelled ? prune.length > 0 : changes.length > 0)),
    ...ofSites(absent, 'skipped', 'not in the mesh yet'),
  ]
  changes.push(
    ...ofSites(await sitesWithNewHosts(session, current), 'change', 'secrets', 'sealed for its new hosts'),
  )
  if (isForeign) changes.push(...differences(null, 'yours', 'signature'))
  if (base.ahead.some((site) => rows.has(site)) && candidate === undefined)
    changes.push(...ofSites(base.ahead, 'change', 'revision', 'one that the log has'))
  const read = [base.newest, current?.number, draft.images, drift, absent]
  const wait = (number: number): Pick<Plan, 'settle'> => ({
    async settle() {
      const exit = session.has('wait') ? await awaitRollout(session, name, number) : 0
      if (exit !== 0) unfinished(`not all sites of ${name} run revision ${number}`, exit)
    },
  })
  if (!session.has('republish')) {
    if (changes.length === (isRespelled ? edits.length : 0)) {
      if (isRespelled)
        notes.push(
          `the VMs have another spelling of ${listed(edits.map(({ key }) => key))}: to roll out the file's, put the value in quotes`,
        )
      if (candidate !== undefined)
        notes.push(`revision ${candidate.number} is ${status?.state}: godwit fleet status ${name}`)
      return { read, differences: found, notes, apply: undefined, ...(candidate && wait(candidate.number)) }
    }
    const undone = base.newest === 0 ? undefined : await undoneRevision(world, draft, current, all.source)
    if (undone !== undefined) {
      notes.push(
        `revision ${undone} was withdrawn or rolled back: change the files, or try it again with apply --republish`,
      )
      return {
        read,
        differences: [...differences(current?.number, undone, 'revision', 'conflict'), ...found],
        notes,
        apply: undefined,
      }
    }
  }
  // A missing column is noted even though it has a default, because its header may be misspelt.
  const [first] = all.sites
  for (const column of first && typeof valueAt(all.source.value, ['sites']) === 'string'
    ? Object.keys(first.values)
    : [])
    if (!Object.hasOwn(first?.cells ?? {}, column) && columnsOf(all.source).has(column))
      notes.push(`the table has no column ${column}, so all sites have its default`)
  // Three-letter time zones get a note because they mislead: EST has no summer time, and CST is not China's zone.
  for (const zone of new Set(all.sites.map(({ host, rendered }) => (rendered ?? host)?.timeZone ?? '')))
    if (/^[a-z]{3}$/i.test(zone) && zone.toUpperCase() !== 'UTC')
      notes.push(`the zone ${zone} means ${zoneNamed(zone)}`)
  const prospects = written.sites.flatMap(({ name: site, rendered }) => {
    const member = members.find((each) => each.site === site)
    return rendered && (member?.contact ?? 'reachable') === 'reachable'
      ? { site, spec: rendered.spec, hasVms: member !== undefined }
      : []
  })
  notes.push(...(await outlookOf(session, name, prospects)))
  const next = planRevision(published, draft)
  const sites = await sealedRows(world, written)
  if (
    current === undefined &&
    written.sites[0]?.rendered?.vm.runtime === undefined &&
    written.sites[0]?.rendered?.vm.disks.every(({ replace }) => replace === undefined)
  )
    notes.push('no disk has `replace: true`, so these VMs can never get another image')
  return {
    read,
    isNew: base.newest === 0,
    differences: [...changes, ...found],
    notes: [
      ...notes,
      ...wavesOf(next),
      ...(await signatureNotes(world, next)),
      // At a terminal, the last line of `apply` has this command.
      ...(world.isApply && !session.has('wait') && !session.isForPerson
        ? [`follow it with: godwit fleet status ${name}`]
        : []),
    ],
    losses: () => lossesSince(current, written.sites),
    apply: () => publishRevision(session, published, { ...draft, sites }),
    ...wait(next.number),
  }
}

const ofSites = (
  sites: readonly string[],
  kind: Difference['kind'],
  key: string,
  file: unknown = null,
): Difference[] => (sites.length === 0 ? [] : [{ kind, key, live: null, file, sites }])

/**
 * Returns the sites whose hosts all joined after the site's secrets were sealed. A rollback reuses the sealed secrets
 * of the revision that it restores, so that revision's time counts.
 */
async function sitesWithNewHosts(
  session: World['session'],
  current: Revision | undefined,
): Promise<string[]> {
  const sealed = Object.entries(current?.sites ?? {}).flatMap(([site, row]) => (row.sealed ? site : []))
  if (current === undefined || sealed.length === 0) return []
  const history = await session.get('fleet.history', { name: current.fleet })
  const { publishedAt } =
    history.find(({ revision }) => revision === (current.restores ?? current.number)) ?? {}
  const bySite = Map.groupBy(await session.get('peer.list', { fresh: false }), ({ site }) => site)
  return sealed.filter(
    (site) => publishedAt && bySite.get(site)?.every(({ joinedAt = '' }) => joinedAt > publishedAt),
  )
}

/**
 * Returns the sites that have a row in the fleet's table but have not joined the mesh yet. A name that resembles a site
 * without a row is refused as a likely typo, because pruning would stop that site.
 */
function absentSites(world: World, { sites }: Written, prune: readonly string[]): string[] {
  const known = new Set(world.sites.map(({ name }) => name))
  const unlisted = [...known.difference(new Set(sites.map(({ name }) => name)))]
  const absent = sites.filter(({ name }) => !known.has(name))
  const digits = (name: string): number => Number(name.replaceAll(/\D/g, ''))
  for (const { name, refuse } of absent) {
    // Only names with the same number are compared: shop-41 is not a misspelt shop-40.
    const others = unlisted.filter((other) => digits(other) === digits(name))
    if (absent.length === sites.length || prune.length > 0 || nearest(name, others) !== undefined)
      refuse('name', noSuchSite(name, unlisted))
  }
  return absent.map(({ name }) => name)
}

async function draftOf(
  world: World,
  { fleet, project, sites, source }: Written,
  { candidate, stable }: ReadFleet,
): Promise<Draft> {
  await needs(world, source, ['project'], 'project', project)
  const images = new Map<string, FleetImage>()
  const earlier = new Map(Object.entries({ ...stable?.images, ...candidate?.images }))
  for (const site of sites) {
    if (site.host !== undefined) await checkConfig(source, site, site.host.config)
    for (const { name } of site.host?.releases ?? []) {
      const refuse = (why: string): never => blame(source, site, { path: ['host', 'release'], why })
      images.set(name, images.get(name) ?? (await findImage(world, name, earlier.get(name), refuse)))
    }
    const { disks = [], nics = [] } = site.rendered?.spec ?? {}
    for (const [at, { network }] of nics.entries())
      await needs(world, source, ['vm', 'nics', at, 'network'], 'network', network)
    for (const [at, { image: name, sizeMiB = Infinity }] of disks.entries()) {
      if (name === undefined) continue
      const refuse = (key: string, why: string): never =>
        blame(source, site, { path: ['vm', 'disks', at, key], why })
      const image =
        images.get(name) ?? (await findImage(world, name, earlier.get(name), (why) => refuse('image', why)))
      images.set(name, image)
      if (sizeMiB * MIB < image.bytes)
        refuse('sizeMiB', `is less than the ${Math.ceil(image.bytes / MIB)} MiB of image ${name}`)
    }
  }
  const { sites: _, ...template } = plain(source.value as Record<string, unknown>)
  const draft = {
    fleet,
    project,
    template,
    images: Object.fromEntries(images),
    sites: Object.fromEntries(sites.map(({ name, values }) => [name, { values }])),
  }
  for (const site of sites.filter(({ rendered }) => rendered))
    for (const revision of [stable ?? [], candidate ?? []].flat()) {
      const before = termsOf(revision, site.name)
      const harm = before.ok ? harmToDisks(before.value, must(termsOf(draft, site.name))) : undefined
      if (harm !== undefined) blame(source, site, harm)
    }
  return draft
}

async function checkConfig(source: Source, site: Site, config: string): Promise<void> {
  const read = forFleet(await parseConfig(Buffer.from(config), ''))
  if (read.ok) {
    const why = "every peer of the mesh could read this secret: set it in each host's own configuration"
    for (const key of secretKeysIn(read.value))
      blame(source, site, { path: ['host', 'config', ...key.split('.')], why })
    return
  }
  const { failure } = read
  if (failure.code !== 'CONFIG_INVALID')
    blame(source, site, { path: ['host', 'config'], why: describeFailure(failure) })
  blame(source, site, { path: ['host', 'config', ...failure.key.split('.')], why: failure.why })
}

/**
 * Resolves an image name by searching the mesh.
 * @param earlier The image that the name meant in the last revision. The fleet keeps that image even if the image's
 * site is cut off or has removed the name.
 */
async function findImage(
  { session }: World,
  name: string,
  earlier: FleetImage | undefined,
  refuse: (why: string) => never,
): Promise<FleetImage> {
  try {
    const { bytes, container, dataBytes, image } = await session.get('image.search', { name }, ANSWER_MS)
    if (IMAGE_ID.test(name) && image !== name)
      return refuse(`a peer has answered with another image for ${name}`)
    // The container's digest is left out, because it differs between sites that have the same image.
    const kind = container && { arch: container.arch, ...(container.system && { system: true }) }
    return { image, bytes, dataBytes, ...(kind && { container: kind }) }
  } catch (error) {
    const { code } = failureOf(error)
    if (code === 'AMBIGUOUS') return refuse((error as Error).message)
    if (code !== 'NOT_FOUND' && !isAway(error)) throw error
    const why = `no site ${isAway(error) ? 'that answers ' : ''}has the image ${name}`
    return earlier ?? refuse([why, kernelAdvice(name).check ?? []].flat().join('; this makes it: '))
  }
}

/**
 * Returns the number of the last revision published from files, if that revision was withdrawn or rolled back and
 * equals the draft. A nightly `apply` must not bring such a revision back.
 */
async function undoneRevision(
  { session }: World,
  draft: Draft,
  current: Revision | undefined,
  source: Source,
): Promise<number | undefined> {
  const history = await session.get('fleet.history', { name: draft.fleet })
  const last = Math.max(
    0,
    ...history.flatMap(({ restores, revision }) => (restores === null ? revision : [])),
  )
  if (last === 0 || last === current?.number || saysTheSame(current, draft, source)) return undefined
  return saysTheSame((await fetchRevision(session, draft.fleet, last)).revision, draft, source)
    ? last
    : undefined
}

async function sealedRows({ seal }: World, { project, sites, source }: Written): Promise<Draft['sites']> {
  const rows = new Map<string, SiteRow>()
  for (const { name, rendered, values } of sites) {
    const sealed =
      rendered &&
      (await seal({
        site: name,
        project,
        escrow: rendered.escrow,
        secrets: rendered.secrets,
        folder: source.folder,
        userData: rendered.spec.cloudInit?.userData ?? '',
      }).catch((error: Error) => {
        if (failureOf(error).code !== 'USAGE') throw error
        return mistake(source, ['secrets'], error.message)
      }))
    rows.set(name, { values, ...(sealed !== undefined && { sealed }) })
  }
  return Object.fromEntries(rows)
}

async function signatureNotes({ isApply, session }: World, revision: Revision): Promise<string[]> {
  const { mesh, pruned, sites } = revision
  if ((await signed(session, 'revision', { mesh })) !== undefined) return []
  if (isOfHosts(revision)) return isApply ? refuse(UNSIGNED) : ['apply needs --sign-with for it']
  const signers = await session.get('signer.list').catch(() => [])
  const closed = Object.keys({ ...sites, ...pruned }).filter((name) =>
    signers.some(({ site }) => site === name),
  )
  return closed.length === 0
    ? []
    : [`without --sign-with these sites refuse it, because they name signers: ${listed(closed)}`]
}

function wavesOf({ number, pruned, sites, waves }: Revision): string[] {
  if (waves === 0) return [`revision ${number} needs no waves`]
  const all = Object.entries({ ...sites, ...pruned })
  return Array.from(
    { length: waves },
    (_, at) =>
      `revision ${number}, wave ${at + 1}: ${listed(all.flatMap(([site, { wave }]) => (wave === at + 1 ? site : [])))}`,
  )
}

/**
 * Sets `isOfRevision` and `isReplaced` on a drift, which is a local difference of a fleet's VM. A site compares its VM
 * with its revision of the fleet, not with the operator's files. The next update overwrites drift of system disks and
 * locked keys.
 */
function withOutlook(drift: Difference, { sites }: Written, haveFilesChanged: boolean): Difference {
  const rendered = sites.find(({ name }) => name === drift.sites?.[0])?.rendered
  if (rendered === undefined || drift.key === 'state') return drift
  // If a fleet has several VMs at a site, the drifted keys of all VMs but the first start with the VM's name, such as
  // till-2. That prefix is removed.
  const key = drift.key.replace(/^[^.]+-\d+\./, '')
  const isSystem = systemSlots(rendered.vm.disks, rendered.spec).some((slot) => key === `disks.${slot}.image`)
  const isReplaced = isSystem || (isUnder(lockedKeys(rendered.locked), key) && !isLasting(key))
  return { ...drift, ...(isReplaced && { isReplaced }), ...(haveFilesChanged && { isOfRevision: true }) }
}
