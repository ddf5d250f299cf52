/**
 * Resolves a VM name to its backups. An existing VM is known by its present name and site. Any other VM is known by the
 * name and site in its newest backup. VMs that held the same name in succession, in the same site and project, count as
 * one VM. `volume:NAME` means the backups of a free volume, which no name of a VM selects.
 *
 * Invariant: `site/name` never means a backup of another site's VM, nor one whose site is unknown. The name of an
 * existing VM never means a backup of a fork that was made from it.
 */
import { CLOCK_SET_MS, CLOCK_SLACK_MS, isPostdated } from '../../../protocols/dates.ts'
import { siteIdOfVm, type VmId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { comparePoints } from '../../../protocols/points.ts'
import type { Backup, Listing } from '../../../storage/backup/backups.ts'
import type { Routine } from '../../base/routine.ts'
import { listed } from '../../base/text.ts'
import { msOfUlid } from '../../base/ulid.ts'
import type { FoundVm, Named } from '../../rpc/call.ts'
import type { Choice } from '../../rpc/operations/points.ts'
import { projectOf } from '../../state/access/projects.ts'
import { CHOICES_MAX, findVm, fullNameOf, homeNameOf, reportedVms, splitName } from '../../toolkit/lookup.ts'
import { searchVm } from '../../toolkit/resolver.ts'
import { createdMsOf, isCreatedAfter, isSameMachine, machineOf } from '../../vm/twins.ts'
import { choose } from '../points/catalog.ts'
import { ambiguousDates } from '../points/choice-by-date.ts'
import { IMAGE_PREFIX, VOLUME_PREFIX } from '../../vm/backup-labels.ts'
import { nameOfBackup } from './free-volumes.ts'
import { mayBeRehearsal } from './rehearsals.ts'
import { repositoryAt } from './repository.ts'
import type { Context } from './context.ts'

/** A VM with its backups, oldest first. `site` is empty if the VM's site is unknown. */
type Saved = Named & {
  readonly backups: readonly Backup[]
  readonly newest: Backup
  readonly exists: boolean
}
type Asked = Choice & { readonly name: string; readonly path: string }

const WHAT = 'backup of a VM'

/**
 * Returns the site of a backup's VM. Backups from older releases record no site, so the mesh's log supplies it, unless
 * the backup is from another mesh.
 */
export const siteOfBackup = (context: Context, { point, site }: Backup): string =>
  site ?? homeNameOf(context, point.vm) ?? ''

/**
 * Returns the backups of every VM that has or had the name `typed`, or all backups if no name is given. Only read-only
 * commands use this loose match.
 */
export function matching(
  context: Context,
  all: readonly Backup[],
  path: string,
  typed: string | undefined,
): Backup[] {
  if (typed === undefined) return [...all]
  if (isOfVolume(typed)) return ofVolume(context, all, path, typed)
  const { name, site } = splitName(typed)
  const isThere = (vm: Saved): boolean =>
    site === undefined || [site, ''].includes(vm.site) || vm.backups.some((each) => each.site === site)
  const vms = savedVms(context, all).filter((vm) => isThere(vm) && wasNamed(vm, name))
  if (vms.length > 0) return backupsIn(all, vms)
  refuse({ code: 'NOT_FOUND', what: WHAT, name: typed, check: `godwit backup list ${path}` })
}

/** Returns the backups of the single VM that a name means. Commands that change something use this strict match. */
export function* ofOneVm(context: Context, all: readonly Backup[], asked: Asked): Routine<Backup[]> {
  if (isOfVolume(asked.name)) return ofVolume(context, all, asked.path, asked.name)
  const own = atOwnSite(context, all, asked)
  return ofNamedVm(context, all, own, yield* presentVm(context, all, own.name))
}

const isOfVolume = (typed: string): boolean =>
  [VOLUME_PREFIX, IMAGE_PREFIX].some((prefix) => splitName(typed).name.startsWith(prefix))

/** Returns the backups of one free volume. A name without a site means this site's volume, or else the only one. */
function ofVolume(context: Context, all: readonly Backup[], path: string, typed: string): Backup[] {
  const { name, site } = splitName(typed)
  const named = all.filter((each) => nameOfBackup(each) === name && each.site === (site ?? each.site))
  const sites = new Set(named.map((each) => each.site))
  const own = named.filter((each) => sites.size === 1 || each.site === context.config.identity.siteName)
  if (own.length > 0) return own
  const what = 'backup of a volume'
  const choices = [...sites].slice(0, CHOICES_MAX).map((each) => `${each}/${name}`)
  if (choices.length > 0) refuse({ code: 'AMBIGUOUS', what, name: typed, choices })
  refuse({
    code: 'NOT_FOUND',
    what,
    name: typed.replace(VOLUME_PREFIX, ''),
    check: `godwit backup list ${path}`,
  })
}

/** Lets a bare name mean this site's VM that has backups, even if it is deleted and another site has the name too. */
function atOwnSite(context: Context, all: readonly Backup[], asked: Asked): Asked {
  const { siteName } = context.config.identity
  const isNamed = ({ name }: Named): boolean => name === asked.name
  const named = savedVms(context, all).filter(isNamed)
  const own = named.findLast(({ site }) => site === siteName)
  if (own === undefined || named.some(({ site }) => site === '')) return asked
  // A twin at another site is no namesake, but the VM itself or its fork.
  const hasNamesake = [...named, ...reportedVms(context).filter(isNamed)].some(
    ({ id, site }) => site !== siteName && !isSameMachine(id, own.id),
  )
  return hasNamesake ? { ...asked, name: fullNameOf(own) } : asked
}

/**
 * Returns the VM that currently has the name `typed`. This peer's view may lag, so the sites are asked before the name
 * is treated as another VM's former name.
 */
function* presentVm(context: Context, all: readonly Backup[], typed: string): Routine<FoundVm | undefined> {
  const known = findVm(context, typed)
  if (known.ok) return known.value
  const { name } = splitName(typed)
  if (!savedVms(context, all).some((vm) => vm.name !== name && wasNamedAtItsSite(vm, name))) return undefined
  const resolution = yield* searchVm(context, typed)
  return resolution.kind === 'found' ? resolution.vm : undefined
}

function ofNamedVm(
  context: Context,
  all: readonly Backup[],
  { name: typed, path, point }: Asked,
  present: FoundVm | undefined,
): Backup[] {
  const { name, site: typedSite } = splitName(typed)
  const isOwn = present?.name === typed && present.siteId === context.config.identity.site
  const site = isOwn ? present.site : typedSite
  const saved = savedVms(context, all)
  const near = saved.filter(
    (vm) => vm.site === (site ?? vm.site) || (vm.site === '' && typedSite === undefined),
  )
  const own = saved.filter((vm) => present !== undefined && isEarlierSelf(vm, present))
  const tries = [
    near.filter((vm) => vm.id === name),
    saved.filter((vm) => own.includes(vm) || (vm.name === name && near.includes(vm))),
    // A VM's former name selects its backups only while no other VM has it.
    present === undefined ? near.filter((vm) => wasNamedAtItsSite(vm, name)) : [],
  ]
  const vms = tries.find((each) => each.length > 0) ?? []
  // A full backup id identifies its VM, which may also be a twin of the named VM: the same machine under another VM id.
  const withPoint = saved
    .filter((vm) => vms.includes(vm) || (present !== undefined && isSameMachine(vm.id, present.id)))
    .filter(({ backups }) => backups.some((each) => each.point.id === point?.toUpperCase()))
  if (withPoint.length === 1) return backupsIn(all, withPoint)
  if (vms.length === 0) {
    const namesakes = saved.filter((vm) => wasNamed(vm, name))
    const siteless = namesakes.filter((vm) => vm.site === '')
    if (siteless.length > 0) refuseIndistinct(typed, path, siteless)
    const moved = namesakes.findLast(
      (vm) => vm.site !== site && vm.backups.some((each) => each.site === site),
    )
    if (moved !== undefined && present === undefined) {
      const check = `the same command with ${moved.exists ? fullNameOf(moved) : moved.id}: it has moved to ${moved.site}, and its backups go with it`
      refuse({ code: 'NOT_FOUND', what: 'vm', name: typed, check })
    }
    const others = `; those named ${name} are of ${listed(namesakes.map(fullNameOf))}`
    const check = `godwit backup list ${path}${namesakes.length > 0 ? others : ''}`
    refuse({ code: 'NOT_FOUND', what: WHAT, name: typed, check })
  }
  const renamed = site === undefined ? saved.filter((vm) => wasNamesakeElsewhere(vm, name, vms)) : []
  if (renamed.length === 0 && (vms.every((vm) => own.includes(vm)) || isSuccession(all, vms)))
    return backupsIn(all, vms)
  if (own.length > 0 && site !== undefined) return backupsIn(all, own)
  // This site's VMs are listed first, because the error for an ambiguous name suggests its first choice, which must not
  // lead an operator to another site's VM.
  const isFar = ({ backups }: Saved): number =>
    Number(backups.every((each) => each.site !== context.config.identity.siteName))
  const meant = [...vms, ...renamed].toSorted((a, b) => isFar(a) - isFar(b))
  const choices = [...new Set(meant.map(fullNameOf))].slice(0, CHOICES_MAX)
  if (choices.length === 1 || vms.some((vm) => vm.site === '')) refuseIndistinct(typed, path, vms)
  refuse({ code: 'AMBIGUOUS', what: 'VM with backups', name: typed, choices })
}

/** Selects one backup of a VM by name, id or time. The default is the newest backup. */
export function* chooseBackup(context: Context, all: readonly Backup[], typed: Asked): Routine<Backup> {
  if (isOfVolume(typed.name))
    return chooseAmong(context, ofVolume(context, all, typed.path, typed.name), typed)
  const asked = atOwnSite(context, all, typed)
  const present = yield* presentVm(context, all, asked.name)
  const found = ofNamedVm(context, all, asked, present)
  const isOfPresent = present !== undefined && asked.point === undefined
  return chooseAmong(context, isOfPresent ? historyOf(context, all, found, present, asked) : found, asked)
}

function chooseAmong(context: Context, candidates: readonly Backup[], asked: Asked): Backup {
  const isNewest = asked.point === undefined && asked.atMs === undefined
  const points = candidates.map(({ point }) => ({ ...point, bytes: 0, role: 'backup', holders: [] }))
  const nowMs = context.observation.time().latestMs
  if (isNewest) checkNewest(candidates, nowMs)
  const chosen = choose({ name: asked.name, points, missing: [], nowMs }, asked)
  if (chosen.ok) return candidates.find(({ point }) => point.id === chosen.value.id) as Backup
  const { failure } = chosen
  refuse(failure.code === 'NO_POINT' ? { ...failure, place: asked.path } : failure)
}

/**
 * Returns those of the backups `found` that hold a state of the VM `present`. Without a time in the request, these are
 * its own if it has any: a deleted fork, or a deleted VM of the same name, may have newer ones.
 */
function historyOf(
  context: Context,
  all: readonly Backup[],
  found: readonly Backup[],
  present: FoundVm,
  { atMs, name, path }: Asked,
): readonly Backup[] {
  const own = found.filter(({ point }) => point.vm === present.id)
  if (atMs === undefined && own.length > 0) return own
  const twins = savedVms(context, all).filter(
    (vm) => isSameMachine(vm.id, present.id) && vm.id !== present.id && found.includes(vm.newest),
  )
  const earlier = twins.filter((vm) => isEarlierSelf(vm, present))
  const namesakes = earlier.filter((vm) => vm.name === present.name && vm.site === present.site)
  // A backup does not record from which twin its VM was made, so twins that differ in name or site are in doubt.
  if (own.length === 0 && namesakes.length === 0 && new Set(earlier.map(fullNameOf)).size > 1)
    refuseIndistinct(name, path, earlier)
  // An earlier twin may have run on after the VM was made from it.
  const inherited =
    namesakes.length > 0
      ? backupsIn(all, namesakes)
      : backupsIn(all, earlier).filter(({ point }) => point.atMs <= createdMsOf(present.id))
  // A time may also lie before the VM, when an unrelated VM had its name.
  const unrelated =
    atMs === undefined ? [] : found.filter(({ point }) => !isSameMachine(point.vm, present.id))
  const before = new Set([...inherited, ...unrelated])
  const end = own[0] === undefined ? found.length : found.indexOf(own[0])
  const history = [...found.slice(0, end).filter((each) => before.has(each)), ...own]
  if (history.length > 0) return history
  return twins.length > 0 ? refuseIndistinct(name, path, twins) : found
}

/** Fails if the last backup has no recorded position, and its date leaves open whether another backup is newer. */
function checkNewest(backups: readonly Backup[], nowMs: number): void {
  const { point: last, position } = backups.at(-1) as Backup
  if (position !== undefined) return
  const rival = backups.findLast(({ point }) =>
    point.vm === last.vm
      ? point.atMs > last.atMs + CLOCK_SLACK_MS || comparePoints(point, last) > 0
      : point.atMs < CLOCK_SET_MS || isPostdated(last.atMs, nowMs),
  )
  if (rival !== undefined) refuse(ambiguousDates([last, rival.point]))
}

/**
 * A selected backup. `site` is where its VM is or last was, or empty if that is unknown. `twins` lists the VM and those
 * of its twins that have backups.
 */
export type Chosen = { readonly backup: Backup; readonly site: string; readonly twins: readonly VmId[] }

/**
 * Lists the repository and selects a backup. If the operator has named no point or time, a damaged newer record is an
 * error, because the operator would unknowingly get an older state.
 */
export function* findBackup(
  context: Context,
  asked: Asked & { readonly ifGone?: boolean | undefined },
): Routine<Chosen> {
  if (isOfVolume(asked.name)) {
    const next = `godwit volume restore ${asked.name.replace(VOLUME_PREFIX, '')} --from ${asked.path}`
    refuse({ code: 'USAGE', why: `${asked.name} is no VM`, next })
  }
  const listing = yield* repositoryAt(context, asked.path).list()
  const backup = yield* chooseIntact(context, listing, asked)
  const { vm } = backup.point
  const twins = savedVms(context, listing.backups).filter((each) => isSameMachine(each.id, vm))
  const at = twins.findIndex((each) => each.id === vm)
  const { site } = twins[at] as Saved
  // `backup restore --all` names each VM by the id that it has chosen itself.
  const isGuessed = asked.point === undefined && (asked.name !== vm || asked.ifGone === true)
  const earlier = twins.slice(0, at).map(({ id }) => id)
  if (
    isGuessed &&
    !twins.some(({ exists }) => exists) &&
    (yield* mayBeRehearsal(context, asked.path, vm, earlier))
  )
    refuseIndistinct(backup.point.name, asked.path, twins)
  return { backup, site, twins: twins.map((each) => each.id) }
}

/** Works like `findBackup` for a free volume, whose name may lack the prefix. */
export function* findVolumeBackup(context: Context, asked: Asked) {
  const name = isOfVolume(asked.name) ? asked.name : asked.name.replace(/[^/]*$/, `${VOLUME_PREFIX}$&`)
  const listing = yield* repositoryAt(context, asked.path).list()
  const backup = yield* chooseIntact(context, listing, { ...asked, name })
  return { backup, volume: backup.volume as NonNullable<Backup['volume']> }
}

function* chooseIntact(context: Context, listing: Listing, asked: Asked): Routine<Backup> {
  const { backups, isReplaced, unreadable } = listing
  const place = asked.path
  const refuseUnread = (why: string): never =>
    refuse(isReplaced ? { code: 'BACKUP_KEY', place, isWrong: true } : { code: 'BACKUP_DAMAGED', place, why })
  if (onlyDamaged(context, listing, asked.name) !== undefined && asked.point === undefined)
    refuseUnread(`no backup of ${asked.name} can be read`)
  const backup = yield* chooseBackup(context, backups, asked)
  const { id, vm } = backup.point
  // Only the date in its id tells the age of a damaged backup record. If that date or the chosen backup's date is
  // wrong, the damaged record may be the newer one.
  const isAhead = isPostdated(backup.point.atMs, context.observation.time().latestMs)
  const newer = unreadable.find((record) => {
    const [, of = '', point = ''] = record.split('/')
    return isSameMachine(of, vm) && (point > id || isAhead || msOfUlid(point) < CLOCK_SET_MS)
  })
  if (newer !== undefined && asked.point === undefined && asked.atMs === undefined)
    refuseUnread(`${newer} has changed; --point ${id} names the one before it`)
  return backup
}

export const vmOfRecord = (record: string): VmId => record.split('/')[1] ?? ''

/** Returns the id of the VM with this name, if it has backups and the record of each is damaged. */
export function onlyDamaged(
  context: Context,
  { backups, unreadable }: Listing,
  typed: string,
): VmId | undefined {
  const found = findVm(context, typed)
  if (!found.ok || backups.some(({ point }) => point.vm === found.value.id)) return undefined
  return unreadable.map(vmOfRecord).find((vm) => vm === found.value.id)
}

/** Groups backups by VM. The VMs are in the order of their first backups. */
function savedVms(context: Context, all: readonly Backup[]): Saved[] {
  const present = new Map(reportedVms(context).map((vm) => [vm.id, vm]))
  const lastSites = new Map(all.flatMap(({ point, site }) => (site ? [[machineOf(point.vm), site]] : [])))
  const ofVms = all.filter(({ volume }) => volume === undefined)
  return [...Map.groupBy(ofVms, ({ point }) => point.vm)].map(([id, backups]) => {
    const newest = backups.at(-1) as Backup
    const vm = present.get(id)
    const site = vm?.site ?? homeNameOf(context, id) ?? newest.site ?? lastSites.get(machineOf(id)) ?? ''
    return { id, name: vm?.name ?? newest.point.name, site, backups, newest, exists: vm !== undefined }
  })
}

const wasNamed = (vm: Saved, name: string): boolean =>
  vm.id === name || vm.name === name || vm.backups.some(({ point }) => point.name === name)

/**
 * Returns whether a VM had this name at its present site. For example, if harbour/db has moved to hill and is named
 * books, hill/db does not refer to it.
 */
const wasNamedAtItsSite = (vm: Saved, name: string): boolean =>
  vm.backups.some(({ point, site = vm.site }) => point.name === name && site === vm.site)

/**
 * Returns whether `vm` is unrelated to `vms`, and has backups under `name` from a site that none of them is at. It may
 * have been renamed since, as in a recovery.
 */
const wasNamesakeElsewhere = (vm: Saved, name: string, vms: readonly Saved[]): boolean =>
  vms.every(({ id }) => !isSameMachine(id, vm.id)) &&
  vm.backups.some(
    ({ point, site }) => point.name === name && site !== undefined && vms.every((each) => each.site !== site),
  )

/**
 * Returns whether `vm` is the present VM, or a VM that the present VM has replaced as its fork (a new VM in place of a
 * lost one) or restored backup. A later twin does not count, because it is a fork of the present VM.
 */
const isEarlierSelf = (vm: Saved, present: FoundVm): boolean =>
  vm.id === present.id ||
  (!vm.exists && !isCreatedAfter(vm.id, present.id) && isSameMachine(vm.id, present.id))

function isSuccession(all: readonly Backup[], vms: readonly Saved[]): boolean {
  // If a VM's site is unknown, the id of the site that created it is used. The VM's id contains that id, but not the
  // site's name.
  const owners = new Set(
    vms.map(({ id, newest, site }) => `${site || siteIdOfVm(id)} ${projectOf(newest.point)}`),
  )
  const follows = (vm: Saved, before: Saved): boolean =>
    !before.exists && all.indexOf(vm.backups[0] as Backup) > all.indexOf(before.newest)
  return owners.size === 1 && vms.slice(1).every((vm, at) => follows(vm, vms[at] as Saved))
}

function backupsIn(all: readonly Backup[], vms: readonly Saved[]): Backup[] {
  const ids = new Set(vms.map(({ id }) => id))
  return all.filter(({ point }) => ids.has(point.vm))
}

function refuseIndistinct(typed: string, path: string, vms: readonly Saved[]): never {
  const lines = vms
    .slice(0, CHOICES_MAX)
    .map(
      ({ id, newest, site }) =>
        `${id} (${site || 'site not recorded'}, until ${new Date(newest.point.atMs).toISOString()})`,
    )
  const why = `the backups do not tell which VM ${typed} is; name one by its id: ${lines.join(', ')}`
  refuse({ code: 'USAGE', why, next: `godwit backup list ${path} ${splitName(typed).name} -o wide` })
}
