/**
 * The state machine of a site's group; total and deterministic like the mesh's (mesh-machine.ts).
 *
 * Long: one case for each command.
 */
import {
  compareEpochs,
  compareHomes,
  type Epoch,
  firstEpoch,
  nextHome,
  nextPlacement,
} from '../../protocols/epoch.ts'
import type { Failure } from '../../protocols/errors.ts'
import { FEATURE_LEVEL, MOVES_ACROSS_RECOVERIES, RENAMED_DEPENDENCIES } from '../../protocols/features.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { SITE_PEERS_MAX, SITE_VMS_MAX, TOMBSTONES_MAX } from '../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import type { Words } from '../../protocols/phrases.ts'
import type { Machine } from '../../protocols/raft/envelope.ts'
import { place } from '../placement/place.ts'
import { withheldText } from '../vm/withheld-user-data.ts'
import { missingDependency, renamedInDependents } from './dependencies.ts'
import { nameImage, renameImage } from './image-names.ts'
import { staleOffer } from './move-offers.ts'
import { generationOf, heard, isUncertain, isUnheard } from './recovery.ts'
import { answeredAt, reasonAt } from './refusals.ts'
import {
  deletedUnder,
  emptySite,
  hostsForPlacement,
  requestOf,
  siteCommand,
  type SiteCommand,
  siteState,
  type SiteState,
  type SiteVm,
} from './site.ts'

/** Carries out one command. The value is the VM's epoch where the command gives one. */
export const applySite = (
  state: SiteState,
  command: SiteCommand,
  level: number = FEATURE_LEVEL,
  nowMs = 0,
): Outcome<Epoch | undefined> => answeredAt(apply(state, command, level, nowMs), level)

export const SITE: Machine<SiteState, SiteCommand> = {
  empty: emptySite,
  state: siteState,
  command: siteCommand,
  apply: applySite,
}

function apply(
  state: SiteState,
  command: SiteCommand,
  level: number,
  nowMs: number,
): Outcome<Epoch | undefined> {
  const outdated = level >= RENAMED_DEPENDENCIES ? outdatedDependency(state, command) : undefined
  if (outdated !== undefined) return failed(outdated)
  switch (command.kind) {
    case 'host-commit': {
      const { kind: _, ...host } = command
      if (state.hosts[host.id] === undefined && Object.keys(state.hosts).length >= SITE_PEERS_MAX) {
        return failed({ code: 'RATE_LIMITED', what: { say: 'hosts-of-site' }, retryAfterMs: 0 })
      }
      state.hosts[host.id] = host
      return ok(undefined)
    }
    case 'image-name':
      return nameImage(state, command)
    case 'image-rename':
      return renameImage(state, command)
    case 'vm-create':
      return create(state, command)
    case 'reserve':
      return reserve(state, command)
    case 'unreserve': {
      const reservation = state.reservations[command.vm]
      if (reservation?.m !== command.m) return ok(undefined)
      if (command.keepsName === true) reservation.lapsed = true
      else delete state.reservations[command.vm]
      return ok(undefined)
    }
    case 'vm-adopt':
      return adopt(state, command)
    case 'host-leave':
      delete state.hosts[command.host]
      // It keeps its grants, and still has to present those that it has not presented.
      return ok(undefined)
    case 'present-grant':
      return present(state, command, level)
    case 'presented':
      heard(state, command.host, command.generation)
      return ok(undefined)
    case 'copies':
      state.copies = command.peers
      return ok(undefined)
    default:
      return change(state, command, level, nowMs)
  }
}

/** A command with a spec that was written before a rename. A repeated `vm-create` or `vm-move` keeps its answer. */
function outdatedDependency(state: SiteState, command: SiteCommand): Failure | undefined {
  if (command.kind !== 'vm-create' && command.kind !== 'vm-spec' && command.kind !== 'vm-move')
    return undefined
  const { kind, spec } = command
  const vm = state.vms[command.vm]
  const isFirst = kind === 'vm-create' ? vm === undefined : vm !== undefined && vm.move === undefined
  const name = spec !== undefined && isFirst ? missingDependency(state, { spec }, vm) : undefined
  if (name === undefined) return undefined
  return kind === 'vm-move'
    ? { code: 'MOVE_REFUSED', vm: vm?.name ?? '', why: { say: 'dependency-renamed', name } }
    : { code: 'NOT_FOUND', what: 'vm', name }
}

/** Commands for a VM of this site. Long: one case for each command. */
function change(
  state: SiteState,
  command: ChangeCommand,
  level: number,
  nowMs: number,
): Outcome<Epoch | undefined> {
  const vm = state.vms[command.vm]
  // Repeated commands: the VM has gone already.
  const repeated =
    command.kind === 'vm-gone' ||
    command.kind === 'vm-left' ||
    command.kind === 'vm-move-cancel' ||
    command.kind === 'vm-raise'
  if (vm === undefined && repeated) return ok(undefined)
  if (vm === undefined) return failed({ code: 'NOT_FOUND', what: 'vm', name: command.vm })

  switch (command.kind) {
    case 'vm-want':
      if (vm.deleting)
        return failed({
          code: 'ILLEGAL_STATE',
          vm: vm.name,
          state: { say: 'being-deleted' },
          wanted: command.wanted,
        })
      if (vm.move !== undefined && vm.move.m !== command.cancelling) return failed(busy(vm))
      want(vm, command, level, nowMs)
      return ok(vm.epoch)

    case 'vm-delete':
      if (command.force === true) return deleteLost(state, vm)
      if (vm.move !== undefined) return failed(busy(vm))
      vm.deleting = true
      vm.wanted = 'stopped'
      return ok(vm.epoch)

    case 'vm-spec':
      return respecify(state, vm, command)

    case 'vm-withhold':
      vm.spec = withheldText(vm.spec)
      return ok(vm.epoch)

    case 'vm-gone':
      if (!vm.deleting || !same(vm.epoch, command.epoch)) {
        return failed({
          code: 'STALE',
          what: { say: 'epoch-of', name: vm.name },
          expected: command.epoch.join('.'),
          found: vm.epoch.join('.'),
        })
      }
      remember(state, { vm: vm.id, epoch: vm.epoch })
      return ok(undefined)

    case 'vm-move':
      return startMove(state, vm, command, nowMs)

    case 'vm-take':
      if (vm.ended?.m === command.m && vm.ended.how === 'taken' && vm.host === command.host)
        return ok(vm.epoch)
      if (vm.move?.m !== command.m || vm.move.host !== command.host) return failed(notMoving(vm, command.m))
      {
        const stale = staleOffer(state, { ...vm.move, name: vm.name }, command)
        if (stale !== undefined) return failed(stale)
      }
      vm.host = command.host
      vm.epoch = nextPlacement(vm.epoch, generationOf(state))
      vm.disks = command.disks
      vm.spec = vm.move.spec ?? vm.spec
      endMove(vm, 'taken', '')
      return ok(vm.epoch)

    case 'vm-move-cancel':
      // Ok: the move is not taken, and never will be under that epoch. MOVE_TAKEN: the take came first.
      if (vm.ended?.m === command.m && vm.ended.how === 'taken') return failed(takenBy(vm))
      if (vm.move?.m !== command.m && compareEpochs(vm.epoch, command.epoch) > 0) return failed(takenBy(vm))
      if (vm.ended?.m !== command.m && uncertain(state, vm, command)) {
        if (command.force === true) return forceHere(state, vm, command)
        const host = vm.move?.m === command.m ? vm.move.host : (command.host ?? '')
        return failed({ code: 'UNCERTAIN', vm: vm.name, group: 'site', host })
      }
      if (vm.move?.m === command.m) endMove(vm, 'cancelled', command.why)
      return ok(vm.epoch)

    case 'vm-raise':
      if (compareEpochs(command.epoch, vm.epoch) <= 0) return ok(vm.epoch)
      vm.epoch = command.epoch
      endMove(vm, 'cancelled', reasonAt({ say: 'by-force' }, level))
      return ok(vm.epoch)

    case 'vm-left':
      if (vm.move?.m !== command.m && !isHomeAbove(command.home, vm)) return failed(notMoving(vm, command.m))
      delete state.vms[vm.id]
      return ok(undefined)
  }
}

type ChangeCommand = Extract<
  SiteCommand,
  {
    kind:
      | 'vm-want'
      | 'vm-spec'
      | 'vm-delete'
      | 'vm-withhold'
      | 'vm-gone'
      | 'vm-move'
      | 'vm-take'
      | 'vm-move-cancel'
      | 'vm-raise'
      | 'vm-left'
  }
>

/**
 * Its host is gone for good. If that host returns, the higher epoch ends its grant: the guest is stopped, and its disks stay as a
 * kept copy. A move inside the site ends, too, because its take finds no VM. One to another site may be taken already.
 */
function deleteLost(state: SiteState, vm: SiteVm): Outcome<Epoch> {
  if (vm.move !== undefined && state.hosts[vm.move.host] === undefined) return failed(busy(vm))
  const last = nextPlacement(vm.epoch, generationOf(state))
  remember(state, { vm: vm.id, epoch: last, name: vm.name })
  return ok(last)
}

type Tombstone = NonNullable<SiteState['tombstones']>[number]

/** Deletes the VM's record. The oldest tombstones make room, last those of VMs that a lost host may still have. */
function remember(state: SiteState, tombstone: Tombstone): void {
  delete state.vms[tombstone.vm]
  const all = [...(state.tombstones ?? []), tombstone]
  const oldest = all.findIndex(({ name }) => name === undefined)
  state.tombstones = all.length > TOMBSTONES_MAX ? all.toSpliced(Math.max(0, oldest), 1) : all
}

function create(state: SiteState, command: SiteCommand & { kind: 'vm-create' }): Outcome<Epoch> {
  const { kind: _, vm, host, ...rest } = command
  if (state.vms[vm] !== undefined) return ok(state.vms[vm].epoch)
  if (deletedUnder(state, vm) !== undefined)
    return failed({
      code: 'STALE',
      what: { say: 'id-of', name: rest.name },
      expected: { say: 'new-one' },
      found: { say: 'deleted-one' },
    })
  const refused =
    nameTaken(state, vm, rest.name) ?? full(state) ?? noRoom(state, host, { ...rest, vm: rest.name })
  if (refused !== undefined) return failed(refused)
  const first = firstEpoch(generationOf(state))
  state.vms[vm] = { id: vm, ...rest, kill: false, host, epoch: first, deleting: false }
  return ok(first)
}

function respecify(
  state: SiteState,
  vm: SiteVm,
  { name, spec, dependents }: SiteCommand & { kind: 'vm-spec' },
): Outcome<Epoch> {
  if (vm.move !== undefined) return failed(busy(vm))
  const { [vm.id]: _, ...vms } = state.vms
  const others = { ...state, vms }
  const refused =
    nameTaken(others, vm.id, name) ?? noRoom(others, vm.host, { vm: name, spec, disks: vm.disks })
  if (refused !== undefined) return failed(refused)
  const renamed = dependents === true && name !== vm.name ? renamedInDependents(state, vm, name) : ok([])
  if (!renamed.ok) return renamed
  for (const [dependent, text] of renamed.value) dependent.spec = text
  vm.name = name
  vm.spec = spec
  return ok(vm.epoch)
}

function reserve(state: SiteState, command: SiteCommand & { kind: 'reserve' }): Outcome<Epoch> {
  const { kind: _, ...reservation } = command
  const known = state.reservations[reservation.vm]
  const isSame = known?.m === reservation.m && known.host === reservation.host
  if (isSame && known.lapsed !== true) return ok(nextHome(known.epoch))
  // A newer move of the VM replaces the reservation of an older one.
  const others = { ...state, reservations: { ...state.reservations } }
  delete others.reservations[reservation.vm]
  const refused =
    nameTaken(others, reservation.vm, reservation.name) ??
    full(others) ??
    noRoom(others, reservation.host, { ...reservation, vm: reservation.name, disks: [] })
  if (refused !== undefined) return failed(refused)
  state.reservations[reservation.vm] = reservation
  return ok(nextHome(reservation.epoch))
}

/** The mesh's log has named a host of this site as the VM's new host; its room was reserved before. */
function adopt(state: SiteState, command: SiteCommand & { kind: 'vm-adopt' }): Outcome<Epoch> {
  const { kind: _, m, vm, renames = false, ...rest } = command
  if (state.reservations[vm]?.m === m) delete state.reservations[vm]
  const known = state.vms[vm]?.epoch ?? deletedUnder(state, vm)
  // An older epoch is from an earlier stay of the VM here, even when this log has lost its departure.
  if (known !== undefined && compareEpochs(known, rest.epoch) >= 0) return ok(known)
  const free = renames ? freeName(state, vm, rest.name) : rest.name
  state.vms[vm] = { id: vm, ...rest, name: free, kill: false, deleting: false }
  return ok(rest.epoch)
}

/** After a recovery a host presents its grants: the highest epoch wins, and VMs that the log has lost return. */
function present(
  state: SiteState,
  command: SiteCommand & { kind: 'present-grant' },
  level: number,
): Outcome<Epoch> {
  const { kind: _, generation: said, vm, ...rest } = command
  const known = state.vms[vm]
  if (said !== generationOf(state)) return ok(known?.epoch ?? rest.epoch)
  // A log that was never recovered has lost nothing, whatever another generation gave before it gave way.
  const isComplete = generationOf(state) === 0 && level >= MOVES_ACROSS_RECOVERIES
  // The grant was presented before the host deleted the VM, and applied after.
  const gone = deletedUnder(state, vm)
  if (gone !== undefined && (isComplete || compareEpochs(gone, rest.epoch) >= 0)) return ok(gone)
  if (known !== undefined && (isComplete || compareEpochs(known.epoch, rest.epoch) >= 0))
    return ok(known.epoch)
  state.vms[vm] = {
    id: vm,
    ...rest,
    name: freeName(state, vm, rest.name),
    kill: false,
    deleting: rest.deleting || (known?.deleting ?? false),
  }
  return ok(rest.epoch)
}

/** A VM that runs here already needs no room, but its name may be taken; then it gets another one. */
const freeName = (state: SiteState, vm: string, wanted: string): string =>
  nameTaken(state, vm, wanted) === undefined ? wanted : `${wanted.slice(0, 52)}-${suffix(vm)}`

/** Ten letters of the VM's ULID, which no two VMs of a site share. */
const suffix = (vm: string): string => vm.slice(-10).toLowerCase()

/**
 * Whether the destination may have taken the move in a generation whose log is lost. For a move to another site the
 * mesh's log decides that: its destination is no host of this site, and the mark here proves nothing.
 */
function uncertain(
  state: SiteState,
  vm: SiteVm,
  { m, host, ...said }: SiteCommand & { kind: 'vm-move-cancel' },
): boolean {
  const marked = vm.move?.m === m ? vm.move : undefined
  if (marked !== undefined && state.hosts[marked.host] === undefined && !isUnheard(state, marked.host))
    return false
  return isUncertain(state, said, marked?.host ?? host)
}

/**
 * The new epoch is above any that a lost take gave, so that copy of the VM ends as soon as its host hears of this one.
 */
function forceHere(
  state: SiteState,
  vm: SiteVm,
  { m, why }: SiteCommand & { kind: 'vm-move-cancel' },
): Outcome<Epoch> {
  vm.epoch = nextPlacement(vm.epoch, generationOf(state))
  delete vm.move
  vm.ended = { m, how: 'cancelled', why, unsafe: true }
  return ok(vm.epoch)
}

function startMove(
  state: SiteState,
  vm: SiteVm,
  command: SiteCommand & { kind: 'vm-move' },
  nowMs: number,
): Outcome<Epoch> {
  if (vm.move?.m === command.m) return ok(vm.epoch)
  if (vm.move !== undefined) return failed(busy(vm))
  if (vm.deleting)
    return failed({
      code: 'ILLEGAL_STATE',
      vm: vm.name,
      state: { say: 'being-deleted' },
      wanted: { say: 'moved' },
    })
  if (!same(vm.epoch, command.epoch)) {
    return failed({
      code: 'STALE',
      what: { say: 'epoch-of', name: vm.name },
      expected: command.epoch.join('.'),
      found: vm.epoch.join('.'),
    })
  }
  if (vm.wanted !== command.wanted) {
    return failed({
      code: 'STALE',
      what: { say: 'wanted-state-of', name: vm.name },
      expected: command.wanted,
      found: vm.wanted,
    })
  }
  if (command.host === vm.host)
    return failed({ code: 'MOVE_REFUSED', vm: vm.name, why: { say: 'there-already' } })
  // Inside the site the move itself takes up the room; another site's group has reserved it.
  if (state.hosts[command.host] !== undefined) {
    const refused = noRoom(state, command.host, { vm: vm.name, spec: vm.spec, disks: vm.disks })
    if (refused !== undefined) return failed(refused)
  }
  vm.move = { m: command.m, to: command.to, host: command.host }
  if (command.spec !== undefined) vm.move.spec = command.spec
  if (command.named === true)
    Object.assign(vm.move, { named: true, generation: generationOf(state), markedMs: nowMs })
  return ok(vm.epoch)
}

function noRoom(
  state: SiteState,
  host: PeerId,
  vm: { vm: string; spec: string; disks: SiteVm['disks'] },
): Failure | undefined {
  const hosts = hostsForPlacement(state).filter(({ id }) => id === host)
  const placed = place({ ...requestOf(vm), vm: vm.vm }, hosts)
  if (placed.ok) return undefined
  const reasons = hosts.length === 0 ? [{ host, why: { say: 'no-capacity' } as const }] : placed.reasons
  return { code: 'NO_HOST', vm: vm.vm, reasons }
}

function nameTaken(state: SiteState, vm: string, vmName: string): Failure | undefined {
  const taken = (other: { name: string; id?: string; vm?: string }): boolean =>
    other.name === vmName && (other.id ?? other.vm) !== vm
  return Object.values(state.vms).some(taken) || Object.values(state.reservations).some(taken)
    ? { code: 'NAME_TAKEN', what: 'vm', name: vmName }
    : undefined
}

const full = (state: SiteState): Failure | undefined =>
  Object.keys(state.vms).length + Object.keys(state.reservations).length >= SITE_VMS_MAX
    ? { code: 'RATE_LIMITED', what: { say: 'vms-of-site' }, retryAfterMs: 0 }
    : undefined

/** The state that was asked last counts, at whichever home that was. */
function want(vm: SiteVm, command: SiteCommand & { kind: 'vm-want' }, level: number, nowMs: number): void {
  const { wanted: next, kill, carried } = command
  const atMs = carried?.atMs ?? nowMs
  if (carried !== undefined) {
    if (vm.settled === carried.m) return
    vm.settled = carried.m
    if (atMs < (vm.wantedMs ?? 0)) return
  }
  vm.wanted = next
  vm.kill = kill
  if (level >= MOVES_ACROSS_RECOVERIES) vm.wantedMs = atMs
}

const isHomeAbove = (home: Epoch | undefined, { epoch: held }: SiteVm): boolean =>
  home !== undefined && compareHomes(home, held) > 0

const same = (a: Epoch, b: Epoch): boolean => a.every((part, index) => part === b[index])
const takenBy = (vm: SiteVm): Failure => ({ code: 'MOVE_TAKEN', vm: vm.name, by: vm.host })
const busy = (vm: SiteVm): Failure => ({
  code: 'BUSY',
  vm: vm.name,
  by: { say: 'move', m: vm.move?.m ?? '' },
})
const notMoving = (vm: SiteVm, m: string): Failure => ({
  code: 'MOVE_CANCELLED',
  vm: vm.name,
  why: vm.ended?.m === m ? howEnded(vm.ended) : { say: 'not-under-move', m },
})

const howEnded = ({ how, why }: NonNullable<SiteVm['ended']>): Words =>
  how === 'taken' ? { say: 'taken' } : why === '' ? { say: 'cancelled' } : { say: 'cancelled-because', why }

function endMove(vm: SiteVm, how: 'taken' | 'cancelled', why: string): void {
  if (vm.move === undefined) return
  vm.ended = { m: vm.move.m, how, why }
  delete vm.move
}
