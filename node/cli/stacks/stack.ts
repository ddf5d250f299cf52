/**
 * A Compose file as a document of `diff` and `apply`. Its containers are a *stack*, which belongs to the site of the peer
 * that the command talks to. members.ts compares each container, and rollout.ts changes them.
 */
import { basename, join, resolve } from 'node:path'
import { z } from 'zod'
import { failureOf } from '../../../protocols/errors.ts'
import { DEFAULT_PROJECT } from '../../state/access/projects.ts'
import { foldersOf, sharedDevicesOf } from '../../vm/host-offers.ts'
import {
  type ComposeTerms,
  configLine,
  openCompose,
  translate,
  type Translation,
} from '../../vm/imports/compose.ts'
import { userDataOf } from '../../vm/imports/compose-private.ts'
import { checkedSpec } from '../../vm/imports/foreign-vm.ts'
import { digestOf } from '../../vm/spec/spec-digest.ts'
import { inStartOrder } from '../../vm/start-order.ts'
import { whyTooLong } from '../../vm/user-data/envelope.ts'
import { withSealed } from '../../vm/user-data/sealed-user-data.ts'
import { sealFor } from '../credentials/secrets.ts'
import { usage } from '../failures.ts'
import { mistake, type Source } from '../files/documents.ts'
import {
  ANSWER_MS,
  differences,
  type Kind,
  needs,
  type Plan,
  plain,
  rehearse,
  type World,
} from '../files/kind.ts'
import { movedAway, show } from '../files/vm.ts'
import { filesIn, NO_FILES, overridesOf, variablesOf } from '../imports/compose-files.ts'
import { withName } from '../imports/report.ts'
import { Rehearsal } from '../rehearsal.ts'
import { fetchImage, findImages, type Found, nameOfImage } from './images.ts'
import { type Member, memberOf, type Shown } from './members.ts'
import { planNetwork } from './networks.ts'
import { isDown, rollOut } from './rollout.ts'

/** A Compose file with the settings under its key `x-godwit`. */
type Written = {
  readonly source: Source
  readonly file: string
  readonly terms: ComposeTerms
  readonly project: string
  readonly host: string | undefined
}

const VOLUME_SIZE = '10GiB'

export const STACK: Kind = {
  schema: z.looseObject({}),
  read(source, io) {
    const { file } = source.failure({ path: [], why: '' })
    const cwd = resolve(io.cwd, source.folder)
    const files = io.namesNoFiles ? NO_FILES : filesIn(cwd, io.env['HOME'])
    const dotEnv = files.kindOf('.env') === 'file' ? join(source.folder, '.env') : undefined
    const variables = variablesOf(io.namesNoFiles ? { ...io, env: {} } : io, dotEnv)
    const named = {
      folder: io.namesNoFiles ? '' : basename(cwd),
      name: variables.get('COMPOSE_PROJECT_NAME'),
      variables,
    }
    const { name, root } = openCompose(source, named)
    const own = root.at('x-godwit')
    const [project = DEFAULT_PROJECT, host, volumeSize = VOLUME_SIZE] = ['project', 'host', 'volumeSize'].map(
      (key) => own.at(key).text(),
    )
    const [unknown] = own.unread()
    if (unknown !== undefined)
      mistake(source, unknown.split('.'), 'unknown key; write project, host or volumeSize')
    const written = { source, file, project, host, terms: { ...named, files, hostFolders: [], volumeSize } }
    return {
      name,
      plan: (world) => plan(world, written).catch((error: unknown) => Promise.reject(withName(error, file))),
    }
  },
}

async function plan(world: World, written: Written): Promise<Plan> {
  const { session } = world
  const { project, source } = written
  await needs(world, source, ['x-godwit', 'project'], 'project', project)
  const site = world.sites.find(({ self }) => self)?.name ?? ''
  const hosts = (await session.get('host.offers')).filter(({ host }) => host === (written.host ?? host))
  const quota =
    world.quotas.get(project) ??
    (await world.list('project.list')).find(({ name }) => name === project)?.quota
  const known = {
    site,
    offers: hosts.flatMap(({ offers }) => offers),
    networks: await world.list('network.list'),
    quota: quota ?? { cpus: null, memoryMiB: null },
  }
  const read = (images: ReadonlyMap<string, Found>): Translation =>
    translate(source, {
      ...written.terms,
      stack: { ...known, nameOf: nameOfImage, healthOf: (name) => images.get(name)?.health },
    })
  const first = read(new Map())
  checkOffered(first)
  const networks: Plan[] = []
  for (const network of first.networks) networks.push(await planNetwork(world, source, network, project))
  const future = first.networks.filter((_, at) => networks[at]?.isNew).map(({ name }) => name)
  const { sites: escrow } = await session.get('escrow.show').catch(() => ({ sites: [] }))
  const strays = await straysOf(world, site, first)
  const pruned = session.has('prune') ? strays : []
  const compare = async () => {
    const images = await findImages(session, first.images)
    const members = await membersOf(world, written, read(images), { site, images, escrow })
    const awaited = first.images.filter(({ name }) => !images.has(name))
    const host = await checkedHost(world, written, members, {
      site,
      hosts,
      future,
      awaited,
      isFreeing: pruned.length > 0,
    })
    return { images, members, awaited, host }
  }
  // The plan is checked before the images are fetched, which may take long, and made again with them.
  let found = await compare()
  const fetched = first.images.filter(
    ({ build, name }) => build === undefined && (session.has('pull') || !found.images.has(name)),
  )
  if (world.isApply && !session.has('dryRun') && fetched.length > 0) {
    for (const image of fetched)
      await fetchImage(
        session,
        image,
        found.images.get(image.name),
        project === DEFAULT_PROJECT ? undefined : project,
      )
    found = await compare()
  }
  const { awaited, host, members } = found
  const userData = new Map<Member, string>()
  for (const member of members)
    userData.set(member, await sealedUserData(world, member, project, [site, ...escrow]))
  const changes = [
    ...networks.flatMap((each) => each.differences),
    ...members.flatMap((member) => [...member.differences, ...startOf(world, member)]),
    ...pruned.flatMap(({ vm }) => differences(vm.state, 'deleted', vm.name)),
  ]
  const isNew = members.every(({ live }) => live === undefined)
  const overrides = overridesOf(written.terms.files, written.file)
  const apply = async (): Promise<void> => {
    for (const each of networks) await each.apply?.()
    await rollOut({ session, site, members, pruned, host, userData })
  }
  return {
    read: [members.map(({ live }) => live?.spec), strays.map(({ vm }) => vm.id)],
    isNew,
    differences: changes,
    leftOut: [
      ...first.remarks.flatMap(({ isLost, key, why }) => (isLost ? { key, why } : [])),
      ...overrides.map((key) => ({ key, why: 'docker compose config | godwit apply -f - merges it' })),
    ],
    notes: [
      ...(members.some(({ live }) => live === undefined)
        ? first.remarks.flatMap(({ isLost, key, why }) => (isLost ? [] : `${key}: ${why}`))
        : []),
      ...awaited.map(({ reference }) => `${reference} would be fetched`),
      ...[...networks, ...members].flatMap(({ notes = [] }) => notes),
      ...strays.flatMap((each) =>
        pruned.includes(each) ? [] : `${each.vm.name} is not in the file, and stays until --prune`,
      ),
    ],
    losses: () => pruned.map(({ vm }) => `the container ${vm.name}, whose volumes stay`),
    apply: changes.length > 0 ? apply : undefined,
  }
}

const startOf = ({ session }: World, { isReplaced, live, name }: Member) =>
  live && !isReplaced && isDown(live) && session.values['start'] !== false
    ? differences(live.vm.state, 'running', name)
    : []

/** Refuses a file with folders or devices that no host offers, and prints the lines for a host's configuration. */
function checkOffered({ lacking }: Translation): void {
  const lines = [...Map.groupBy(lacking, ({ key }) => key)].map(([key, all]) =>
    configLine(
      key,
      all.map(({ name, path }) => [name, path] as const),
    ),
  )
  lacking[0]?.item.fail(
    `no host offers ${lacking[0].path}. Add this to the configuration of one, and restart its peer: ${lines.join(' and ')}`,
  )
}

/** Returns the members in the order of their starts. */
async function membersOf(
  world: World,
  { project, source }: Written,
  { name: stack, vms }: Translation,
  { escrow, images, site }: { site: string; images: ReadonlyMap<string, Found>; escrow: readonly string[] },
): Promise<Member[]> {
  const { session } = world
  const listed = await session.get('volume.list', { site }, ANSWER_MS)
  const volumes = new Set(listed.volumes.flatMap((each) => (each.site === site ? each.name : [])))
  const around = {
    session,
    site,
    images,
    volumes,
    sealedFor: digestOf([site, ...escrow.toSorted()]).slice(0, 10),
  }
  const members: Member[] = []
  for (const vm of vms) {
    const spec = plain(checkedSpec({ ...vm.spec, stack, project }))
    const refuse = (why: string): never =>
      mistake(source, ['services', vm.services[0] ?? ''], `${spec.name} ${why}`)
    const live = (await show(world, site, spec.name)) ?? (await movedAway(world, { site, spec }))
    if (live && live.vm.site !== site)
      refuse(`is at ${live.vm.site} now; apply this file once godwit site return has brought it back`)
    if (
      live &&
      live.spec.stack !== stack &&
      !(session.has('overwrite') && live.spec.runtime === spec.runtime)
    )
      refuse('exists, and belongs to no stack of this name; --overwrite takes a container over')
    if (live && live.spec.project !== spec.project)
      refuse(`is in another project: godwit vm set ${spec.name} --project ${project}`)
    // The container is read again, because a fetch changes the names under which the peer shows its images.
    const fresh = live && (await session.get('vm.show', { name: live.vm.id }, ANSWER_MS))
    members.push(await memberOf(around, vm, spec, fresh))
  }
  const ordered = inStartOrder(
    members.map((member) => ({ member, name: member.name, spec: JSON.stringify(member.spec) })),
  )
  return ordered.map(({ member }) => member)
}

/** Returns the containers of the stack that the file no longer has. */
async function straysOf(world: World, site: string, { name: stack, vms }: Translation): Promise<Shown[]> {
  const others = (await world.list('vm.list')).filter(
    (vm) =>
      vm.site === site &&
      !vm.deleting &&
      vm.name.startsWith(`${stack}-`) &&
      !vms.some(({ spec }) => spec['name'] === vm.name),
  )
  return (await Promise.all(others.map(({ id }) => world.show(id)))).filter(
    ({ spec }) => spec.stack === stack,
  )
}

type Trial = {
  readonly site: string
  readonly hosts: readonly { readonly host: string; readonly offers: readonly { readonly name: string }[] }[]
  /** The networks and the images that do not exist yet. */
  readonly future: readonly string[]
  readonly awaited: readonly { readonly name: string }[]
  /** Whether containers are deleted, whose ports then become free. */
  readonly isFreeing: boolean
}

/**
 * Tries all changes in a dry run, and returns the host for new containers. As under Docker they all get one host: that of
 * the other members, or else this peer's. Only if no host takes them all does placement choose for each.
 */
async function checkedHost(
  world: World,
  written: Written,
  members: readonly Member[],
  trial: Trial,
): Promise<string | undefined> {
  const names = members.flatMap(({ spec }) => [...foldersOf(spec), ...sharedDevicesOf(spec)])
  const able = trial.hosts.filter(({ offers }) =>
    names.every((name) => offers.some((each) => each.name === name)),
  )
  const own = (await world.list('peer.list')).find(({ self }) => self)?.name
  const used = members.flatMap(({ live }) => live?.vm.host ?? [])
  const offered = able.map(({ host }) => host).toSorted((a, b) => Number(b === own) - Number(a === own))
  for (const host of written.host === undefined ? new Set([...used, ...offered]) : []) {
    try {
      await tryOut(world, members, trial, host)
      return host
    } catch (error) {
      if (failureOf(error).code !== 'NO_HOST') throw error
    }
  }
  await tryOut(world, members, trial, written.host)
  return written.host
}

async function tryOut(
  world: World,
  members: readonly Member[],
  trial: Trial,
  host: string | undefined,
): Promise<void> {
  const { session } = world
  const rehearsal = new Rehearsal()
  const common = { dryRun: true, awaited: trial.awaited.map(({ name }) => ({ name, bytes: 0 })) }
  const isAlone = !trial.isFreeing && members.every(({ isReplaced, live }) => !(isReplaced && live))
  const projects = await world.list('project.list')
  for (const { changes, live, spec } of members) {
    const { barred: _barred, ...rest } = spec
    const nics = spec.nics.filter(({ network = '' }) => !trial.future.includes(network))
    const awaited = common.awaited.filter(({ name }) => spec.disks.some(({ image }) => image === name))
    const project = projects.find(({ name }) => name === spec.project)?.name
    const { barred: _bar, dependsOn: _others, ...own } = changes
    const patch = { ...own, ...('nics' in own && { nics }) }
    const created = {
      site: trial.site,
      host,
      start: isAlone,
      spec: { ...rest, nics, project, dependsOn: [] },
    }
    if (live === undefined)
      await rehearse(
        world,
        rehearsal.next(session, 'vm.create', { ...common, ...created, awaited }, ANSWER_MS),
      )
    else if (Object.keys(patch).length > 0)
      await rehearse(
        world,
        rehearsal.next(
          session,
          'vm.set',
          { ...common, name: live.vm.id, changes: patch, awaited },
          ANSWER_MS,
        ),
      )
  }
}

/** Returns a member's user data in its stored form, with its passwords sealed for each of the sites. */
async function sealedUserData(
  world: World,
  { hidden, name }: Member,
  project: string,
  sites: readonly string[],
): Promise<string> {
  const { secrets, text } = userDataOf(hidden)
  let stored = text
  for (const site of secrets.size > 0 ? sites : [])
    stored = withSealed(
      stored,
      await sealFor(await world.list('peer.list'), { site, project }, secrets, world.session.io.newKey),
    )
  const why = whyTooLong(stored)
  return why === undefined ? stored : usage(`the variables and secrets of ${name} are too long: ${why}`)
}
