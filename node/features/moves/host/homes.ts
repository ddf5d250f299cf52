/**
 * Carries changes of a VM's home from the mesh's log, which decides them, into the logs of the two sites:
 *
 *   old home    its record is marked ──the mesh names another home──▶ later commands go into the mesh's log ──▶ `vm-left`
 *   new home    the mesh names this host, which runs the VM by that alone ──▶ `vm-adopt` ──▶ applies those commands
 *   forced      a forced cancel makes the old home the home again, after its log let the VM go ──▶ `vm-adopt` by the host that holds it
 *   recovered   `site recover` is a move that was taken without an offer
 *   deleted     the mesh's log forgets the move, and keeps the home as a tombstone
 *
 * Each command is proposed again until its target log contains it.
 */
import { isPostdated } from '../../../../protocols/dates.ts'
import { compareEpochs, compareHomes } from '../../../../protocols/epoch.ts'
import { PROTECTED_SITES } from '../../../../protocols/features.ts'
import { mayAdopt } from './invited.ts'
import { recordOf } from '../../../../protocols/vm-record.ts'
import { SingleFlight } from '../../../base/single-flight.ts'
import { homeOf, isRemoved, type MeshMove, takenEpoch } from '../../../state/mesh.ts'
import { deletedUnder, type SiteVm } from '../../../state/site.ts'
import type { SiteCommand } from '../../../state/site-machine.ts'
import type { Dependencies } from './outcome.ts'
import { newGrant } from '../../../vm/record.ts'
import { ulidOfVm } from '../../../../protocols/ids.ts'
import { transition } from '../../../state/site-commands/transitions.ts'
import { specOf, writeSpec } from '../../../vm/spec/stored-spec.ts'
import { movesHome } from '../../../toolkit/arriving-vms.ts'
import type { Loop } from '../../../toolkit/loops.ts'
import { parallel, type Routine } from '../../../base/routine.ts'
import { proposeMesh, proposeSite } from '../../../toolkit/logs.ts'
import type { MeshCommand } from '../../../state/mesh-machine.ts'
import type { Context } from '../../../toolkit/context.ts'

/**
 * The loop that applies, at a VM's new home, a start or stop that the old home has forwarded. A later command for the
 * VM takes precedence over the forwarded command.
 */
export const FORWARDED_COMMANDS = proposing(
  'forwarded-commands',
  proposeSite,
  ({ agreement, border, config, observation }) =>
    Object.values(agreement.mesh.state.moves).flatMap(({ m, vm, wish }): SiteCommand[] => {
      const record = agreement.site.state.vms[vm]
      // A site with signers ignores forwarded commands (`wish`), because any peer can write them and they are not
      // signed.
      if (wish === undefined || record === undefined || border.isClosed) return []
      if (homeOf(agreement.mesh.state, vm).site !== config.identity.site) return []
      if (record.settled === m || record.move !== undefined || record.deleting) return []
      // A command that is dated in the future has an unknown age, so it overrides no command of this site.
      const atMs = isPostdated(wish.atMs, observation.time().earliestMs) ? 0 : wish.atMs
      return [{ kind: 'vm-want', vm, wanted: wish.wanted, kill: wish.kill, carried: { m, atMs } }]
    }),
)

/**
 * The loop that lets the mesh's log forget the move and the arming of a VM that was deleted at this site. It also tells
 * the former homes of a purged VM.
 */
export const DELETED_MOVES = proposing('deleted-moves', proposeMesh, ({ agreement }) =>
  (agreement.site.state.tombstones ?? []).flatMap(({ vm, epoch, isPurged }): MeshCommand[] => {
    const home = agreement.mesh.state.homes[vm]
    const isUntold = isPurged && home && !home.isPurged && compareHomes(epoch, home.epoch) >= 0
    const move = agreement.mesh.state.moves[vm]
    const arming = agreement.mesh.state.armings?.[vm]
    const isArming = arming !== undefined && compareHomes(epoch, homeOf(agreement.mesh.state, vm).epoch) >= 0
    if (isUntold && move?.state !== 'intended' && agreement.mesh.level >= PROTECTED_SITES)
      return [{ kind: 'vm-deleted', vm, epoch, isPurged }]
    const isKnown = move === undefined ? isArming : move.state !== 'intended'
    return isKnown ? [{ kind: 'vm-deleted', vm, epoch }] : []
  }),
)

/**
 * The loop that records an arrived VM whose new host was removed. Normally the new host adds the VM to its site's log.
 * If the host is removed first, the VM is in no site's log and no command finds it. So the site's leader adds the VM,
 * which can then be failed over or deleted like the other VMs of the removed host.
 */
export const UNRECORDED_ARRIVALS = proposing('unrecorded-arrivals', proposeSite, (context) => {
  const { agreement, border, config } = context
  const { mesh, site } = agreement
  return movesHome(mesh.state).flatMap((move): SiteCommand[] => {
    const { host, to, vm } = move
    if (to !== config.identity.site || !isRemoved(mesh.state, host) || border.isClosed) return []
    const epoch = takenEpoch(move)
    const known = site.state.vms[vm]?.epoch ?? deletedUnder(site.state, vm)
    const isNewest = compareEpochs(homeOf(mesh.state, vm).epoch, epoch) === 0
    if (!isNewest || (known !== undefined && compareEpochs(known, epoch) >= 0)) return []
    return [adoption(site, arrivalOf(move))]
  })
})

/** Builds a loop in which the site's leader proposes the commands that `missing` returns, until none is left. */
function proposing<C>(
  name: string,
  propose: (context: Context, command: C) => Routine<unknown>,
  missing: (context: Context) => C[],
): Loop<Context> {
  return {
    name,
    on: 'site-leader',
    due: (context) => context.unconfirmedGrants.whyCatchingUp() === undefined && missing(context).length > 0,
    delayMs: 1_000,
    *run(context) {
      yield* parallel(missing(context), (command) => propose(context, command))
    },
  }
}

/**
 * Records the arrivals and departures of VMs in the site's log. The tick of the moves drives it instead of a `Loop`,
 * because a guest that has arrived must start before this peer is ready.
 */
export class Homes {
  readonly #deps: Dependencies
  readonly #proposals = new SingleFlight()
  /** The ids of the moves whose VM was deleted at its new home, so that a command for the VM cannot be forwarded. */
  readonly #undeliverable = new Set<string>()

  constructor(deps: Dependencies) {
    this.#deps = deps
  }

  tick(): void {
    this.adoptNamed()
    this.#adoptReturned()
  }

  /**
   * Returns whether the mesh's log says that a VM has left this site. If so, it also proposes `vm-left` to the site's
   * log.
   */
  recordDeparture(vm: SiteVm): boolean {
    const { agreement, self, site } = this.#deps
    const { id, epoch, host, move } = vm
    const home = agreement.mesh.state.homes[id]
    const isElsewhere = home !== undefined && home.site !== site && compareHomes(home.epoch, epoch) > 0
    if (!isElsewhere) return false
    if (this.#forwardCommand(vm) || (host !== self && agreement.site.role !== 'leader')) return true
    // The mesh forgets the move of a VM that was deleted at its new home. Any move id will do then, because the entry
    // carries `home`.
    const m = move?.m ?? agreement.mesh.state.moves[id]?.m ?? ulidOfVm(id)
    const left = { kind: 'vm-left', m, vm: id, home: home.epoch } as const
    // `spec` tells which volumes have left this site with the VM. A move takes every volume along, and a recovery of
    // the VM takes the volumes of its recovery point. No volume is known to have left once the mesh's log has forgotten
    // the recovery, or has a cancelled move in its place.
    const isMoved = move !== undefined && home.unsafe !== true
    const spec = isMoved
      ? undefined
      : agreement.mesh.state.moves[id]?.spec || writeSpec({ ...specOf(vm), disks: [], removedDisks: [] })
    this.#proposals.run(`left ${id}`, (done) =>
      agreement.proposeSite(transition(agreement.site, left, { spec }), done),
    )
    return true
  }

  /**
   * Forwards a start or stop that this site accepted while the move was being cancelled, although the destination had
   * taken the VM. The command must reach the mesh's log before this site's log forgets the VM.
   * @returns Whether the command has yet to be committed.
   */
  #forwardCommand({ askedMs = 0, id, name, kill, move, wanted, wantedMs = 0 }: SiteVm): boolean {
    const { agreement, events } = this.#deps
    // A start or stop command with the same time as the move's start is forwarded to the mesh's log. Their order is
    // unknown, and forwarding a command needlessly changes nothing.
    if (move?.markedMs === undefined || wantedMs < move.markedMs) return false
    const { m } = move
    const isForwarded = agreement.mesh.state.moves[id]?.wish?.m === m || this.#undeliverable.has(m)
    if (isForwarded) return false
    this.#proposals.run(`wish ${m}`, (done) =>
      agreement.proposeMesh({ kind: 'move-wish', m, vm: id, wanted, kill, atMs: askedMs }, (outcome) => {
        done()
        if (outcome.ok || outcome.failure.code !== 'MOVE_CANCELLED') return
        this.#undeliverable.add(m)
        const text = `${name} was to be ${wanted}, but its new site has deleted it`
        events.record('command-dropped', { vm: id, text })
      }),
    )
    return true
  }

  /**
   * Adopts the VMs that the mesh's log assigns to this host. The host runs them on that record alone, even while its
   * site has no leader.
   */
  adoptNamed(): void {
    const { agreement, self, site, vms } = this.#deps
    for (const move of Object.values(agreement.mesh.state.moves)) {
      if (move.state !== 'taken' || move.host !== self || move.to !== site) continue
      const { vm } = move
      const epoch = takenEpoch(move)
      const origin = move.recovered && { origin: move.recovered.origin }
      const record = agreement.site.state.vms[vm]
      // Nothing is left to do if the site's log already has the VM, or if this host has given the VM up since.
      if (vms.hasGivenUp(vm, epoch) || (record !== undefined && compareEpochs(record.epoch, epoch) >= 0))
        continue
      if (compareEpochs(agreement.mesh.state.homes[vm]?.epoch ?? epoch, epoch) !== 0) continue
      if (!mayAdopt(this.#deps, move)) continue
      const grant = vms.grantOf(vm)
      if (grant === undefined || compareEpochs(grant.epoch, epoch) < 0)
        vms.take(newGrant(vm, { ...move, ...origin, epoch }))
      this.#adopt(arrivalOf(move))
    }
  }

  /**
   * Adopts the VMs that the forced cancellation of a move gave back to this site after the site's log had dropped them.
   * Without a record in that log, no command reaches such a VM.
   */
  #adoptReturned(): void {
    const { agreement, self, site, vms } = this.#deps
    const { homes, moves } = agreement.mesh.state
    for (const [vm, { epoch, site: home, unsafe }] of Object.entries(homes)) {
      if (unsafe !== true || home !== site || agreement.site.state.vms[vm] !== undefined) continue
      const grant = vms.grantOf(vm)
      const m = moves[vm]?.m
      if (moves[vm]?.recovered !== undefined) continue
      if (grant === undefined || m === undefined || vms.promisedTo(vm) !== undefined) continue
      if (compareHomes(epoch, grant.epoch) <= 0 || deletedUnder(agreement.site.state, vm) !== undefined)
        continue
      this.#adopt({ ...recordOf(grant), m, vm, disks: grant.disks, host: self, epoch })
    }
  }

  #adopt(record: Arrival): void {
    const { site } = this.#deps.agreement
    // Nothing is proposed while the log is empty and waits for a new generation. Such a log tells neither the group's
    // feature level nor whether the site has the VM.
    if (site.appliedIndex === 0) return
    this.#proposals.run(`adopt ${record.m}`, (done) =>
      this.#deps.agreement.proposeSite(adoption(site, record), done),
    )
  }
}

type Arrival = Omit<SiteCommand & { kind: 'vm-adopt' }, 'kind' | 'renames'>

function arrivalOf(move: MeshMove): Arrival {
  const { disks, host, m, recovered, vm } = move
  return {
    ...recordOf(move),
    ...(recovered && { origin: recovered.origin }),
    m,
    vm,
    disks,
    host,
    epoch: takenEpoch(move),
  }
}

function adoption(site: { readonly level: number }, record: Arrival): SiteCommand {
  return transition(site, { kind: 'vm-adopt', ...record, renames: true })
}
