/**
 * Handles the steps of `site restore`, which brings a saved set-up and its VMs to this peer's site. The command drives
 * them, because it alone has the owner's key.
 *
 *   plan ─▶ the parts before the VMs ─▶ each VM, barred ─▶ its secrets, sealed anew ─▶ fleets ─▶ the VMs start, and the other parts
 *
 * Invariants: each step does only what the mesh lacks, so the command can be repeated. No VM starts before its network
 * has its rules.
 */
import { PROTECTED_SITES } from '../../../protocols/features.ts'
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import { type Routine, routineOf } from '../../base/routine.ts'
import type { Params } from '../../rpc/operations.ts'
import { askHere } from '../../toolkit/ask.ts'
import { catchUp, changeSite, proposeSite, tryToCatchUp } from '../../toolkit/logs.ts'
import { barAtEnd, isRestoreBar, UNFINISHED, wantedAtRelease } from '../../vm/restore-bars.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { repositoryAt } from '../backups/repository.ts'
import { reclaimed } from '../networks/former-addresses.ts'
import { readPoint } from '../points/catalog.ts'
import type { Context, Handlers } from './context.ts'
import { byHand, carryOut, lost, type Part, type Restoring, type Step, toRestore } from './part.ts'
import { PARTS } from './parts.ts'
import { unbar } from './release.ts'
import { fleetRecord, hostRecord, vmRecord } from './shapes.ts'
import { type SavedSetup, savedSetup } from './saved-setup.ts'
import { type SavedVm, savedVms, shouldRun, specHere, stepOf } from './vms.ts'

export const SITE_RESTORE = {
  *'setup.plan'(context, { params }) {
    const restoring = yield* begin(context, params)
    const { isNewMesh, setup } = restoring
    const { deleted, vms } = yield* savedVms(context, restoring)
    const steps = [
      ...(yield* stepsOfParts(context, restoring, 'before')),
      ...vms.map((vm) => unbarring(context, vm) ?? stepOf(vm, restoring)),
      ...(yield* stepsOfParts(context, restoring, 'after')),
      ...deleted,
    ]
    return {
      site: setup.site,
      siteId: setup.siteId,
      at: new Date(setup.atMs).toISOString(),
      otherSites: isNewMesh ? setup.otherSites : [],
      hosts: formerHosts(context, setup),
      steps: steps.map(({ run: _run, ...step }) => step),
      vms: vms.flatMap((vm) => {
        const live = specHereOf(context, vm)
        const isMissing = vm.live === undefined && vm.backup !== undefined
        if (!isMissing && !isRestoreBar(live?.barred)) return []
        return { id: vm.id, name: vm.name, isMissing, hasSecrets: vm.record?.secrets !== undefined }
      }),
    }
  },

  *'setup.sealed'(context, { params }) {
    const setup = yield* savedSetup(context, params)
    const { subject } = params
    if (subject.startsWith('fleet-')) return { sealed: (yield* setup.read(subject, fleetRecord))?.revision }
    if (subject.startsWith('host-')) return { sealed: (yield* setup.read(subject, hostRecord))?.sealed }
    return { sealed: (yield* setup.read(subject, vmRecord))?.secrets }
  },

  *'setup.restore'(context, { params }) {
    const { failed, failedFleets, phase } = params
    const restoring = yield* begin(context, params)
    if (phase === 'before') yield* proposeSite(context, { kind: 'site-restore', restore: 'unfinished' })
    const { vms } = phase === 'after' ? yield* savedVms(context, restoring) : { vms: [] }
    const steps = [
      ...vms.flatMap((vm) => (failed.includes(vm.id) ? [] : (unbarring(context, vm) ?? []))),
      ...(yield* stepsOfParts(context, restoring, phase)).filter(
        ({ kind, name }) => kind !== 'fleet' || !failedFleets.includes(name),
      ),
    ]
    const results = yield* carryOut(steps)
    if (params.isComplete && results.every(({ action }) => action === 'restored')) {
      yield* proposeSite(context, { kind: 'site-restore', restore: 'unconfirmed' })
      context.ports.events.record('site-restored', {
        site: context.config.identity.siteName,
        place: params.path,
      })
    }
    return results
  },

  *'setup.restore-vm'(context, { params }) {
    const { force, path } = params
    const restoring = yield* begin(context, params)
    const [vm] = (yield* savedVms(context, restoring, params.vm)).vms
    const backup = vm?.backup
    if (vm === undefined || backup === undefined)
      refuse({ code: 'NOT_FOUND', what: 'backup of a VM', name: params.vm })
    const former = { site: restoring.setup.siteId, vm: vm.id }
    const setup = {
      spec: specHere(
        context,
        vm,
        vm.replica ? yield* readPoint(context, vm.replica) : backup.point,
        restoring,
        params,
      ),
      ...(vm.replica && { replica: { vm: vm.id, point: vm.replica.id } }),
      addresses: (vm.record?.addresses ?? []).flatMap((held) => reclaimed(context, held, former) ?? []),
    }
    const chosen = {
      path,
      name: backup.point.vm,
      point: backup.point.id,
      to: context.config.identity.siteName,
    }
    return yield* askHere(context, 'backup.restore', { ...chosen, setup, force, ifGone: true, start: false })
  },

  *'site.confirm'(context, { params: { dryRun } }) {
    const { siteName: site } = context.config.identity
    yield* catchUp(context, 'site')
    const { restore } = context.agreement.site.state
    if (restore !== undefined) yield* changeSite(context, { kind: 'site-restore' }, dryRun)
    return { site, wasRestored: restore !== undefined }
  },
} satisfies Handlers

function* begin(
  context: Context,
  params: Params<'setup.plan'> & Pick<Params<'setup.restore'>, 'laptopKeys'>,
): Routine<Restoring> {
  const { mesh, site } = context.agreement
  yield* tryToCatchUp(context, 'mesh', 'site')
  refuseIf(site.lacks(PROTECTED_SITES) ?? mesh.lacks(PROTECTED_SITES))
  const setup = yield* savedSetup(context, params)
  const { backups } = yield* repositoryAt(context, params.path).list()
  return {
    backups: backups.filter(({ point }) => point.atMs <= (params.atMs ?? Infinity)),
    atMs: params.atMs,
    path: params.path,
    laptopKeys: params.laptopKeys,
    setup,
    isNewMesh: setup.mesh !== mesh.state.mesh,
  }
}

function* stepsOfParts(context: Context, restoring: Restoring, phase: Part['phase']): Routine<Step[]> {
  const { parts } = restoring.setup
  const unread = (name: string): Step => lost('part', name, 'it needs a later release')
  const known: Step[] = []
  for (const [name, part] of Object.entries(PARTS)) {
    if (part.phase !== phase || !Object.hasOwn(parts, name)) continue
    const { data, success } = part.shape.safeParse(parts[name])
    known.push(...(success ? yield* routineOf(() => part.steps(context, data, restoring)) : [unread(name)]))
  }
  const unknown = phase === 'after' ? Object.keys(parts).filter((name) => !Object.hasOwn(PARTS, name)) : []
  return [...known, ...unknown.map(unread)]
}

/**
 * Returns the hosts whose records the command opens. A spare saves the site's set-up as soon as it can open the
 * repository, so the host that it has replaced stands in its place.
 */
function formerHosts({ agreement }: Context, { hosts, siteId }: SavedSetup): SavedSetup['hosts'] {
  const { peers, removed = {} } = agreement.mesh.state
  const replaced = Object.values(removed)
    .filter(({ isReplaced, site }) => isReplaced === true && site === siteId)
    .toSorted((a, b) => b.atMs - a.atMs)
  return hosts.map(({ id, name }) => {
    const former = id in peers ? replaced.find((each) => each.name === name) : undefined
    return { id: former?.id ?? id, name }
  })
}

function specHereOf({ agreement }: Context, { live }: SavedVm) {
  const record = agreement.site.state.vms[live?.id ?? '']
  return record && specOf(record)
}

/** Returns the last step of a VM that a restore has created, and that is still barred from starting. */
function unbarring(context: Context, vm: SavedVm): Step | undefined {
  const { barred = '' } = specHereOf(context, vm) ?? {}
  if (vm.live === undefined || !isRestoreBar(barred)) return undefined
  const { id: name } = vm.live
  if (barred === UNFINISHED) return toRestore('vm', vm.name, '', () => unbar(context, name, shouldRun(vm)))
  const rest = barAtEnd(barred)
  if (rest !== barred)
    return toRestore('vm', vm.name, '', function* () {
      yield* askHere(context, 'vm.set', { name, changes: { barred: rest }, dryRun: false })
    })
  const release = wantedAtRelease(barred) ? 'site release' : `vm set ${vm.name} --no-barred`
  return byHand('vm', vm.name, `${barred}; to release it: godwit ${release}`)
}
