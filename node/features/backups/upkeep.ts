/** Implements the commands on a whole backup repository: opening and disconnecting it, `backup list` and `backup prune`. */
import { misdated } from '../../../protocols/dates.ts'
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Backup, Listing, Named } from '../../../storage/backup/backups.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import { listed } from '../../base/text.ts'
import type { Params } from '../../rpc/operations.ts'
import type { BackupView } from '../../rpc/operations/backups.ts'
import { projectOf } from '../../state/access/projects.ts'
import { askHere } from '../../toolkit/ask.ts'
import { startJob } from '../../toolkit/jobs/runner.ts'
import { findPeer, homeNameOf, namesOfVm } from '../../toolkit/lookup.ts'
import { whyMisread } from '../../vm/protection/protection.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { unkept } from './backup-expiry.ts'
import { taskOf } from './backup-jobs.ts'
import { nameOfBackup } from './free-volumes.ts'
import { offerAgain } from './offers.ts'
import { dropPings, listPings } from './pings.ts'
import { repositoryAt } from './repository.ts'
import { chooseBackup, matching, ofOneVm, siteOfBackup } from './selection.ts'
import { stopSharing } from './sharing.ts'
import type { Context, Handlers } from './context.ts'
import { many } from '../../../protocols/wording/plural.ts'
import { whyNotExact, whyNotWholePoint } from '../../rpc/exact-names.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { VM_ID } from '../../rpc/operations/row.ts'

const KEPT_VERSIONS =
  'the bucket keeps old versions of what is deleted: its room is free only when a lifecycle rule expires noncurrent versions'

export const BACKUP_UPKEEP = {
  *'backup.open'(context, { params: { path, ...opening } }) {
    const { peerName, siteName } = context.config.identity
    const repository = repositoryAt(context, path)
    const opened = yield* attempt(repository.open(opening))
    if (opening.writes || opening.key !== undefined || !opened.ok) context.backupTurns.retry(path)
    const { key = '', ...state } = must(opened)
    const refusesSecrets = key === '' && !(yield* repository.access()).allowsSecrets
    const answer = {
      key,
      ...state,
      via: `${siteName}/${peerName}`,
      ...(refusesSecrets && { refusesSecrets }),
    }
    if (!opening.writes) return answer
    offerAgain(context, path)
    if (key === '') return answer
    // A repository that can only be read still opens. Its next backup then fails, and says why.
    const renewed = yield* attempt(repository.renewKey())
    const sealing = yield* attempt(repository.sealKeyForOwner())
    const isSealed = sealing.ok && sealing.value
    return { ...answer, key: (renewed.ok && renewed.value) || key, ...(isSealed && { isSealed }) }
  },

  *'backup.sealed-key'(context, { params: { login, owner, path } }) {
    return { sealed: yield* repositoryAt(context, path).sealedKey(owner, login) }
  },

  *'backup.places'(context) {
    const { backups } = context.ports
    const places = backups === undefined ? [] : yield* waitFor<string[]>((done) => backups.places(done))
    const pings = listPings(context)
    return { places, ...(pings.length > 0 && { pings }) }
  },

  *'backup.disconnect'(context, { params: { path } }) {
    const { places } = yield* askHere(context, 'backup.places', {})
    if (!places.includes(path))
      refuse({ code: 'NOT_FOUND', what: 'repository', name: path, check: 'godwit backup list' })
    yield* refuseIfScheduled(context, path)
    yield* repositoryAt(context, path).disconnect()
    context.findings.dropPlace(path)
    yield* dropPings(context, path)
    yield* stopSharing(context, path)
    return { place: path }
  },

  *'backup.list'(context, { params: { name, path } }) {
    const { backups, isReplaced, unreadable } = yield* repositoryAt(context, path).list()
    const found = matching(context, backups, path, name)
    const { vms = [], volumes } = Object.groupBy(found, ({ volume }) => (volume ? 'volumes' : 'vms'))
    const views = (all: Backup[]) => all.map((each) => viewOf(each, siteOfBackup(context, each)))
    return {
      backups: views(vms),
      ...(volumes && { volumes: views(volumes) }),
      unreadable: [...unreadable],
      ...(isReplaced && { isReplaced }),
    }
  },

  *'backup.prune'(context, { params }) {
    const { dryRun, path } = params
    const repository = repositoryAt(context, path)
    const listing = yield* repository.list()
    const { chosen, spared = [] } = yield* unwanted(context, listing, params)
    const doubts = spared.length > 0 && {
      misdated: `a clock was wrong, so these backups stay longer: ${listed(spared.map(describe))}; --point deletes one`,
    }
    const deleted = chosen.length === 0 ? 'none' : `${chosen.length}: ${listed(chosen.map(describe))}`
    const left = String(listing.backups.length + listing.unreadable.length - chosen.length)
    return yield* startJob(context, { kind: 'backup-prune', subject: path }, function* (job) {
      if (dryRun) return { wouldDelete: deleted, left, ...doubts }
      yield* repository.forget(chosen)
      context.backupTurns.retry(path)
      const swept = yield* repository.sweep(taskOf(job))
      const note = swept?.areVersionsKept === true && { note: KEPT_VERSIONS }
      if (swept !== undefined)
        return { deleted, left, freedBytes: String(Math.max(0, swept.bytes)), ...note, ...doubts }
      const why = `another job uses it, so no space was freed; the prune has deleted ${many(chosen.length, 'backup')}`
      refuse({ code: 'BACKUP_PLACE', place: path, why, next: `godwit backup prune ${path}, later` })
    })
  },
} satisfies Handlers

/** Refuses a repository to which this peer writes scheduled backups, because those would go on without being listed. */
function* refuseIfScheduled(context: Context, place: string): Routine {
  const isOwn = ({ to, via }: { to: string; via: string }): boolean => {
    const writer = findPeer(context, via)
    return to === place && writer.ok && writer.value.id === context.config.identity.peer
  }
  const subjects = context.backupTurns.vmsAt(place)
  const sites = [context.config.identity.siteName, ...subjects.flatMap((vm) => homeNameOf(context, vm) ?? [])]
  for (const site of new Set(sites)) {
    const covered = yield* attempt(askHere(context, 'backup.coverage', { site }))
    if (!covered.ok || covered.value.rule.backups?.some(isOwn) !== true) continue
    const why = `backups of site ${site} to ${place} are still scheduled`
    refuse({ code: 'USAGE', why, next: `godwit site protect --site ${site} --backup ${place} --off` })
  }
  for (const name of subjects) {
    const shown = yield* attempt(askHere(context, 'vm.show', { name }))
    if (!shown.ok || shown.value.protect?.backups?.some(isOwn) !== true) continue
    const vm = `${shown.value.vm.site}/${shown.value.vm.name}`
    const why = `backups of ${vm} to ${place} are still scheduled`
    refuse({ code: 'USAGE', why, next: `godwit vm backup ${vm} --to ${place} --off` })
  }
}

/** Returns the backups that a prune deletes, and in `spared` the remaining backups whose dates are in doubt. */
function* unwanted(
  context: Context,
  { backups, postdated, unreadable }: Listing,
  { keep, name, path, point }: Params<'backup.prune'>,
): Routine<{ chosen: Described[]; spared?: Backup[] }> {
  const misread = whyMisread({ keep })
  if (misread !== undefined) refuse({ code: 'USAGE', why: misread })
  if (point !== undefined) {
    if (name === undefined || keep !== undefined)
      refuse({ code: 'USAGE', why: '--point needs a VM, and takes no --keep' })
    const [, vm, id] = unreadable.find((record) => record.endsWith(`/${point}`))?.split('/') ?? []
    if (vm !== undefined && id !== undefined) return { chosen: [{ point: { vm, id, name } }] }
    const backup = yield* chooseBackup(context, backups, { name, path, point })
    refuseIf(whyNotOwn(context, name, backup) ?? whyNotWholePoint(point, backup.point))
    return { chosen: [backup] }
  }
  const found = name === undefined ? backups : yield* ofOneVm(context, backups, { name, path })
  if (keep === undefined) return { chosen: [] }
  const newest = found.at(-1)
  if (name !== undefined && newest !== undefined) refuseIf(whyNotOwn(context, name, newest))
  const { earliestMs } = context.observation.time()
  const byVm = [...Map.groupBy(found, (each) => each.point.vm).values()]
  const doubted = new Set(postdated)
  for (const own of byVm) {
    const points = own.map((each) => each.point).filter(({ id }) => !doubted.has(id))
    for (const { id } of misdated(points, earliestMs)) doubted.add(id)
  }
  const chosen = byVm.flatMap((own) => unkept(own, keep, doubted))
  return { chosen, spared: found.filter((each) => doubted.has(each.point.id) && !chosen.includes(each)) }
}

/** Refuses a bare name that has led to the backup of another site's VM. */
function whyNotOwn(context: Context, typed: string, backup: Backup): Failure | undefined {
  const { point, site } = backup
  if (VM_ID.test(typed)) return undefined
  const owner = namesOfVm(context, { id: point.vm, name: nameOfBackup(backup), site })
  return whyNotExact('backup of a VM', typed, owner, context.config.identity.siteName)
}

type Described = Named & Pick<Backup, 'site' | 'volume'> & { readonly point: { readonly name: string } }

export const describe = (backup: Described): string =>
  `${backup.site === undefined ? '' : `${backup.site}/`}${nameOfBackup(backup)} ${backup.point.id}`

const viewOf = ({ addedBytes, point, schedule, volume }: Backup, site: string): BackupView => ({
  id: point.id,
  vm: point.vm,
  name: nameOfBackup({ point, ...(volume && { volume }) }),
  site,
  project: projectOf(point),
  dependsOn: [...specOf(point).dependsOn],
  at: new Date(point.atMs).toISOString(),
  snapshot: point.snapshot ?? '',
  guest: point.guest,
  isScheduled: schedule !== undefined,
  bytes: point.disks.reduce((sum, disk) => sum + disk.bytes, 0),
  addedBytes,
})
