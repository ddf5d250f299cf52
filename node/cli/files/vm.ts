/**
 * The document of a VM: a spec, and where the VM is created. node/vm/spec/applied-spec.ts decides which keys are applied to
 * an existing VM.
 */
import { isAbsolute, join } from 'node:path'
import { mapAtOnce } from '../../../storage/files/system/at-once.ts'
import { z } from 'zod'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { checkValue } from '../../base/config/yaml.ts'
import type { Answer } from '../../rpc/operations.ts'
import {
  appliedOf,
  appliedSecrets,
  compareSpecs,
  isAppliedFor,
  isRenamed,
  keepingMacs,
  leavesOutDisk,
  markOf,
  refusedAsRenamed,
  wasRenamedFrom,
} from '../../vm/spec/applied-spec.ts'
import { patchOf } from '../commands/vms/vm-edit.ts'
import { secretNamesIn, splitSealed, withSealed } from '../../vm/user-data/sealed-user-data.ts'
import { fillSecrets } from '../../vm/user-data/secret-filling.ts'
import { secretSources } from '../../vm/user-data/secret-sources.ts'
import { digestOf } from '../../vm/spec/spec-digest.ts'
import { withSizeAlias } from '../../vm/spec/spec-size.ts'
import { writtenSpec } from '../../vm/spec/spec-text.ts'
import { type NewSpec, unplaced, vmName } from '../../vm/spec/spec.ts'
import { isWithheld } from '../../vm/user-data/withheld-user-data.ts'
import { causeOfError } from '../failures.ts'
import { withImages } from '../missing-images.ts'
import { askDry, type Rehearsal } from '../rehearsal.ts'
import { untilRunning } from '../waits/start.ts'
import { readText } from '../input/text-input.ts'
import { checked, mistake, type Source } from './documents.ts'
import { fleetAt } from './fleet-differences.ts'
import {
  ANSWER_MS,
  differences,
  exists,
  isAway,
  isDenied,
  type Kind,
  needs,
  needsSite,
  type Plan,
  plain,
  rehearse,
  unfinished,
  type World,
} from './kind.ts'
import { lackingGrants } from './lacking-grants.ts'
import { keepingKernel } from '../../vm/kernel-disc.ts'
import { withStoredKeys } from '../../vm/spec/spec-checks.ts'
import { suffixedNames } from '../../vm/free-names.ts'
import { keepsIdentity } from '../../vm/user-data/meta-data.ts'
import { lossesOfChanges } from '../losses.ts'

const keys = z.strictObject({
  vm: vmName.optional().describe('its name; a spec for `vm create -f` has it under `name`'),
  site: z
    .string()
    .optional()
    .describe("when absent it is looked for at all sites, and created at this peer's"),
  host: z.string().optional().describe('the host on which it is created'),
  start: z.boolean().default(true).describe('whether it starts when it is created'),
  secrets: secretSources.default({}),
  userDataFile: z
    .string()
    .min(1)
    .optional()
    .describe(
      'a file with `cloudInit.userData`, to keep it out of git; the path starts at the folder of this file',
    ),
  ...unplaced.omit({ removedDisks: true }).partial({ name: true }).shape,
})
const schema = withSizeAlias('memory', keys, withStoredKeys)

type Written = Pick<z.output<typeof keys>, 'host' | 'secrets' | 'site' | 'start'> & {
  readonly source: Source
  readonly spec: NewSpec
}
type Shown = Answer<'vm.show'>

export const VM: Kind = {
  schema,
  read(source, io) {
    const {
      applied: _,
      host,
      name,
      secrets,
      site,
      start,
      userDataFile,
      vm = name,
      ...rest
    } = checked(source, schema)
    if (vm === undefined || vm !== (name ?? vm))
      mistake(source, ['vm'], vm === undefined ? 'is missing' : `differs from the name ${name}`)
    if (userDataFile !== undefined) {
      if (rest.cloudInit !== undefined) mistake(source, ['userDataFile'], 'excludes cloudInit')
      const path = isAbsolute(userDataFile) ? userDataFile : join(source.folder, userDataFile)
      Object.assign(rest, { cloudInit: { userData: readText(io, path) } })
    }
    const read = checkValue(writtenSpec, { ...rest, name: vm })
    const spec = 'why' in read ? mistake(source, read.path, read.why) : plain(read.value)
    const userData = spec.cloudInit?.userData ?? ''
    const filled =
      secretNamesIn(userData).length > 0 &&
      fillSecrets(userData, new Map(Object.keys(secrets).map((each) => [each, ''])))
    if (filled && 'why' in filled) mistake(source, ['cloudInit', 'userData'], filled.why)
    const after = spec.dependsOn.flatMap((other) => [other, inSite(site, other)])
    return {
      name: inSite(site, vm),
      after,
      plan: (world) => plan(world, { host, secrets, site, source, spec, start }),
    }
  },
}

const inSite = (site: string | undefined, name: string): string =>
  site === undefined ? name : `${site}/${name}`

async function plan(world: World, written: Written): Promise<Plan> {
  const { site, source, spec } = written
  if (site !== undefined) needsSite(world, source, ['site'], site)
  await needs(world, source, ['project'], 'project', spec.project)
  for (const [at, { network }] of spec.nics.entries())
    await needs(world, source, ['nics', at, 'network'], 'network', network)
  const shown = (await show(world, site, spec.name)) ?? (await movedAway(world, written))
  const own = world.sites.find(({ self }) => self)?.name ?? ''
  const home = shown?.vm.site ?? site ?? own
  if (site === undefined && home !== own && shown?.spec.applied === undefined)
    mistake(
      source,
      ['site'],
      `is missing, and ${home} has a VM ${spec.name} that no file has made: write ${home} for that one, or ${own} for a new one`,
    )
  if (site === undefined && world.declares('vm', inSite(home, spec.name)))
    mistake(source, ['site'], `is missing, and another document describes ${home}/${spec.name}`)
  const fleet = shown && (await fleetOf(world, shown))
  if (fleet !== undefined)
    mistake(source, ['vm'], `belongs to a fleet, until godwit fleet release ${fleet} --site ${home}`)
  const unchecked = shown === undefined ? await checkNotRenamedAway(world, home, spec.name) : []
  const lacking = await lackingGrants(world, [{ site: home, spec }])
  const applied = { ...appliedOf(spec, site), ...appliedSecrets(written.secrets) }
  const found = await (shown === undefined
    ? create(world, written, home, applied)
    : update(world, written, shown))
  return { ...found, notes: [...(found.notes ?? []), ...unchecked, ...lacking] }
}

export async function show(world: World, site: string | undefined, name: string): Promise<Shown | undefined> {
  try {
    const named = await world.show(inSite(site, name))
    // A moving VM is looked up again by id, because the site that it has left shows only what the move recorded.
    const shown = named.vm.state === 'moving' ? await world.show(named.vm.id) : named
    // The name is compared, because `vm.show` also matches the prefix of an id.
    return shown.vm.name === name && shown.vm.site === (site ?? shown.vm.site) ? shown : undefined
  } catch (error) {
    const failure = failureOf(error)
    if (failure.code !== 'NOT_FOUND') throw error
    if (site === undefined || failure.silent === undefined) return undefined
    throw new GodwitError({ code: 'PEER_UNREACHABLE', peer: `site ${site}`, afterMs: 0 })
  }
}

async function fleetOf(world: World, { vm }: Shown): Promise<string | undefined> {
  for (const { name } of await world.list('fleet.list')) {
    if (name !== vm.name && name !== vm.name.replace(/-\d+$/, '')) continue
    const there = await fleetAt(world.session, name, vm.site)
    if (there?.vms.some(({ id }) => id === vm.id)) return name
  }
  return undefined
}

/** Finds the document's VM if it was moved to another site, so that `apply` does not create it a second time. */
export async function movedAway(
  world: World,
  { site, spec: { name } }: Pick<Written, 'site' | 'spec'>,
): Promise<Shown | undefined> {
  if (site === undefined) return undefined
  for (const vm of await world.list('vm.list')) {
    // An evacuation or a recovery renames a VM whose name is taken.
    const isMeant =
      vm.name === name || (vm.site !== site && suffixedNames(vm.id, name, site).includes(vm.name))
    if (!isMeant || world.declares('vm', inSite(vm.site, vm.name))) continue
    const shown = await show(world, vm.site, vm.name).catch((error: unknown) => {
      if (isMadeAt(world, site, vm.id) || !isAway(error)) throw error
    })
    if (shown === undefined) continue
    // The record of a renamed VM has its old name until the file with its new name is applied.
    if (
      isAppliedFor({ ...shown.spec, name }, site) ||
      (isRenamed(shown.spec) && isMadeAt(world, site, vm.id))
    )
      return shown
  }
  return undefined
}

/** A VM's id begins with the id of the site that created the VM. */
const isMadeAt = ({ sites }: World, site: string, vm: string): boolean =>
  vm.startsWith(sites.find(({ name }) => name === site)?.id ?? '')

/**
 * Refuses to create a VM that was renamed and has left its site. The site refuses that only for the VMs that it has.
 * @returns Notes about VMs that could not be looked at. They do not block the creation, because a site may be off for weeks.
 */
async function checkNotRenamedAway(world: World, site: string, name: string): Promise<string[]> {
  const away = (await world.list('vm.list')).filter(
    (vm) =>
      (vm.site !== site || vm.state === 'moving') &&
      !vm.deleting &&
      isMadeAt(world, site, vm.id) &&
      !world.declares('vm', inSite(vm.site, vm.name)),
  )
  const notes = await mapAtOnce(away, async (vm) => {
    try {
      // The id finds a VM that the list still shows at the site that it has just left.
      const shown = await world.show(vm.id)
      if (wasRenamedFrom(vm.id, shown.spec, name)) refuse(refusedAsRenamed(name, shown.vm))
      return []
    } catch (error) {
      if (!isAway(error) && !isDenied(error) && failureOf(error).code !== 'NOT_FOUND') throw error
      return `${vm.site}/${vm.name} cannot be read now, so it was not checked for being this VM under a new name`
    }
  })
  return notes.flat()
}

async function create(
  world: World,
  written: Written,
  site: string,
  applied: NewSpec['applied'],
): Promise<Plan> {
  const { session } = world
  const {
    host,
    secrets,
    source,
    spec: { cloudInit, ...rest },
  } = written
  const start = written.start && session.values['start'] !== false
  const { name, project = 'default' } = rest
  const sealed =
    cloudInit &&
    (await world.seal({ site, project, secrets, folder: source.folder, userData: cloudInit.userData }))
  const spec = {
    ...rest,
    applied,
    cloudInit:
      sealed === undefined
        ? cloudInit
        : { ...cloudInit, userData: withSealed(cloudInit?.userData ?? '', sealed) },
  }
  const order = { site, host, start }
  const tried = { ...order, spec: { ...spec, ...(await withoutFuture(world, written)) }, dryRun: true }
  const tryOut = (rehearsal?: Rehearsal) =>
    dryRun(world, written, () =>
      askDry(session, 'vm.create', tried, ANSWER_MS, rehearsal).catch(async (error: unknown) => {
        const failure = failureOf(error)
        if (failure.code !== 'NOT_FOUND' || failure.what !== 'image') throw error
        // A missing image is no error if another site has it, because `apply` downloads it.
        await session.get('image.search', { name: failure.name }, ANSWER_MS)
      }),
    )
  await tryOut()
  let id = ''
  return {
    read: null,
    isNew: true,
    differences: differences({}, { site, cpus: rest.cpus, memoryMiB: rest.memoryMiB, disks: rest.disks }),
    async apply() {
      const created = await withImages(session, spec, (wanted) =>
        session.get('vm.create', { ...order, spec: wanted }, ANSWER_MS),
      )
      id = typeof created === 'number' ? unfinished('its image was not downloaded') : created.id
    },
    async rehearse(rehearsal) {
      const earlier = world.rehearsed.get(inSite(site, project)) ?? []
      await checkFutureQuota(world, written, earlier)
      await tryOut(rehearsal)
      world.rehearsed.set(inSite(site, project), [...earlier, written.spec])
    },
    settle: async () => start && untilRunning(session, inSite(site, id), name),
  }
}

async function update(world: World, written: Written, shown: Shown): Promise<Plan> {
  const { session } = world
  const { site, source, spec, start } = written
  const { spec: live, vm } = shown
  const wanted = keepingMacs(live, spec)
  const notes = await compareCloudInit(world, written, shown)
  const { applied, keys: differing } = compareSpecs(live, spec, site, session.has('overwrite'))
  const taken = differing.filter(({ kind }) => kind === 'change').map(({ key }) => key)
  if (taken.includes('disks') && leavesOutDisk(live, keepingKernel(live, spec)))
    mistake(
      source,
      ['disks'],
      `${vm.name} has a disk that is not listed, and apply removes none: list it, or use godwit vm set --remove-disk`,
    )
  const next = {
    ...live,
    ...Object.fromEntries(taken.map((key) => [key, wanted[key]])),
    applied: { ...applied, ...appliedSecrets(written.secrets) },
  }
  const seal = await resealing(world, written, shown, next.applied)
  const changes = patchOf(live, next)
  if (differing.some(({ key, kind }) => kind !== 'change' && key !== 'disks'))
    notes.push("apply --overwrite takes the file's values")
  const isStopped = start && vm.wanted === 'stopped'
  const found = {
    read: [vm.id, vm.site, live, isStopped],
    notes,
    differences: [
      ...differing.flatMap(({ key, kind }) =>
        differences(live[key], key === 'disks' ? withSizesOf(live, spec) : wanted[key], key, kind),
      ),
      ...differences(vm.site, site ?? vm.site, 'site', 'drift'),
      ...(seal ? differences('an earlier version', 'the version of the file', 'secrets', 'change') : []),
      ...(isStopped ? differences('stopped', 'running', 'state', 'drift') : []),
    ],
  }
  if (Object.keys(changes).length === 0) return { ...found, apply: undefined }
  const order = { name: inSite(vm.site, vm.id), changes, ifDigest: digestOf(live) }
  const tryOut = (rehearsal?: Rehearsal) =>
    dryRun(world, written, () => askDry(session, 'vm.set', { ...order, dryRun: true }, ANSWER_MS, rehearsal))
  const tried = await tryOut()
  if (seal) notes.push('its secrets are sealed again; the guest gets them at its next start')
  else if (taken.length === 0) notes.push('only its record of what the file says is written')
  if (vm.state !== 'stopped' && tried?.atNextStart.length)
    notes.push(
      `${tried.atNextStart.join(', ')}: from its next start on; godwit vm restart ${vm.site}/${vm.name}`,
    )
  const losses = () => lossesOfChanges(session, shown, changes)
  // A document without a site follows its VM to another site, but takes nothing away from a VM there.
  if (
    site === undefined &&
    !world.sites.some(({ name, self }) => self && name === vm.site) &&
    world.isApply &&
    (await losses()).length > 0
  )
    mistake(
      source,
      ['site'],
      `is missing, and the file takes protection from ${vm.site}/${vm.name}: write ${vm.site}`,
    )
  const set = () => session.get('vm.set', order, ANSWER_MS)
  if (seal === undefined) return { ...found, losses, apply: set, rehearse: tryOut }
  // The versions are recorded last, so that the next apply repeats a seal that has failed. A seal changes the spec's digest.
  return {
    ...found,
    losses,
    apply: () => seal(false).then(() => session.get('vm.set', { name: order.name, changes }, ANSWER_MS)),
    rehearse: (rehearsal) => seal(true).then(() => tryOut(rehearsal)),
  }
}

/**
 * Returns the step that gives a VM the present values of its secrets, if their versions have changed since the last
 * apply. It reads the secrets at once, so that a missing secret stops `apply` before anything has changed.
 */
async function resealing(
  world: World,
  { secrets, source, spec }: Written,
  { spec: live, vm }: Shown,
  applied: NonNullable<NewSpec['applied']>,
): Promise<((isDry: boolean) => Promise<unknown>) | undefined> {
  const userData = spec.cloudInit?.userData ?? ''
  const names = secretNamesIn(userData)
  if (names.length === 0 || applied['secrets'] === live.applied?.['secrets']) return undefined
  const to = { site: vm.site, project: live.project ?? 'default' }
  const envelope = await world.seal({ ...to, secrets, folder: source.folder, userData })
  const order = { name: inSite(vm.site, vm.id), secrets: names, envelope }
  return (isDry) => world.session.get('vm.seal', { ...order, dryRun: isDry }, ANSWER_MS)
}

/** Returns the file's disks, with the live size for each volume whose size the file omits. */
const withSizesOf = (live: NewSpec, { disks }: NewSpec): NewSpec['disks'] =>
  disks.map((disk) => ({
    sizeMiB: live.disks.find(({ volume }) => volume && volume === disk.volume)?.sizeMiB,
    ...disk,
  }))

/**
 * Throws if the file's cloud-init data differs from the existing VM's.
 * @returns Notes for the operator.
 */
async function compareCloudInit(
  { session }: World,
  { source, spec }: Written,
  { spec: live, vm }: Shown,
): Promise<string[]> {
  if (spec.cloudInit === undefined) return []
  const { userData: wanted } = spec.cloudInit
  // Only the VM's own site may read the user data. A sleeping host is not asked, because the request would wake it.
  const stored =
    live.cloudInit && vm.hostState !== 'asleep'
      ? await session
          .get('vm.user-data', { name: inSite(vm.site, vm.id) }, ANSWER_MS)
          .catch((error: unknown) => {
            if (!isAway(error) && !isDenied(error)) throw error
          })
      : undefined
  const mark = live.applied?.['userData']
  const isSame =
    isWithheld(spec) ||
    (stored ? splitSealed(stored.userData).text === wanted : (mark ?? markOf(wanted)) === markOf(wanted))
  const [first] = differences(
    {
      ...live.cloudInit,
      userData: live.cloudInit && isSame,
      isClone: undefined,
      revokedKeys: undefined,
      run: undefined,
    },
    {
      ...spec.cloudInit,
      userData: true,
      ...(keepsIdentity(live, spec) && { metaData: live.cloudInit?.metaData }),
    },
  )
  if (first === undefined)
    return stored || mark ? [] : ['its user data cannot be read from here, and was not compared']
  return mistake(
    source,
    ['cloudInit', first.key],
    `differs from that of ${vm.name}, which read it at its first boot: change it with godwit vm set --user-data, or use a fleet`,
  )
}

/**
 * Returns spec keys for a dry run that omit the dependencies and the project that these files have yet to create.
 * Otherwise the site would refuse the VM before looking for a host.
 */
async function withoutFuture(world: World, { site, spec }: Written): Promise<object> {
  return {
    dependsOn: spec.dependsOn.filter(
      (name) => !world.declares('vm', inSite(site, name)) && !world.declares('vm', name),
    ),
    project: (await exists(world, 'project', spec.project)) ? spec.project : undefined,
  }
}

/**
 * Runs a dry run, and ignores a refusal that applying an earlier document will resolve. Other refusals are reported at
 * the key that caused them.
 */
async function dryRun<T>(world: World, written: Written, ask: () => Promise<T>): Promise<T | undefined> {
  const { site, source, spec } = written
  const quota = world.quotas.get(spec.project ?? 'default')
  await checkFutureQuota(world, written, [])
  try {
    return await rehearse(world, ask())
  } catch (error) {
    const failure = failureOf(error)
    const { message } = error as Error
    if (
      failure.code === 'OVER_QUOTA' &&
      quota !== undefined &&
      failure.used + failure.more <= (quota[failure.resource as keyof typeof quota] ?? Infinity)
    )
      return undefined
    if (failure.code === 'USAGE' && causeOfError(error).code === 'bad-disk')
      mistake(source, ['disks'], message)
    if (failure.code !== 'NOT_FOUND') throw error
    const { name, what } = failure
    if (world.declares(what, name) || world.declares(what, inSite(site, name))) return undefined
    const disk = spec.disks.findIndex(({ image }) => image === name)
    if (what === 'image' && disk >= 0) mistake(source, ['disks', disk, 'image'], message)
    if (what === 'vm' && spec.dependsOn.includes(name)) mistake(source, ['dependsOn'], message)
    throw error
  }
}

/**
 * Checks a VM against the quota of a project that these files have yet to create, and that no site can check.
 * @param earlier The project's VMs that would be created at the same site before.
 */
async function checkFutureQuota(
  world: World,
  { source, spec }: Written,
  earlier: readonly NewSpec[],
): Promise<void> {
  const project = spec.project ?? 'default'
  const quota = world.quotas.get(project)
  if (quota === undefined || (await exists(world, 'project', project))) return
  const needed = { cpus: 0, memoryMiB: 0, diskMiB: 0 }
  for (const { cpus, disks, memoryMiB } of [...earlier, spec]) {
    needed.cpus += cpus
    needed.memoryMiB += memoryMiB
    for (const { sizeMiB = 0 } of disks) needed.diskMiB += sizeMiB
  }
  const why = `is more than ${earlier.length > 0 ? 'the other VMs leave of ' : ''}the quota of project ${project}`
  for (const key of ['cpus', 'memoryMiB', 'diskMiB'] as const)
    if (needed[key] > (quota[key] ?? Infinity)) mistake(source, [key === 'diskMiB' ? 'disks' : key], why)
}
