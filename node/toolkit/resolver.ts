/**
 * Decides which VM a name means. This peer's copies (lookup.ts) answer where they can; otherwise one peer of each site is asked.
 *
 *   found       one VM has the name. Without a site in it: a VM of this site, or else the only one in the mesh
 *   gone        every site that could have it has read its current log, and has none
 *   unknown     a site that could have it is cut off, or has no majority
 *   ambiguous   several VMs have it
 *
 * Invariant: silence never makes a VM gone, and never makes a name unique.
 */
import { compareHomes, type Epoch } from '../../protocols/epoch.ts'
import type { Failure } from '../../protocols/errors.ts'
import type { VmId } from '../../protocols/ids.ts'
import { refuse } from '../../protocols/outcome.ts'
import { attempt, parallel, type Routine, within } from '../base/routine.ts'
import type { FoundVm } from '../rpc/call.ts'
import type { Answer } from '../rpc/operations.ts'
import { siteGroupOf } from '../state/genesis.ts'
import { homeOf } from '../state/mesh.ts'
import { isSameMachine } from '../vm/twins.ts'
import { movesHome } from './arriving-vms.ts'
import { askSite, type Site, sitesWithPeers } from './ask-site.ts'
import type { Context } from './context.ts'
import { catchUp } from './logs.ts'
import { find, findVm, fullNameOf, isHostLost, reportedVms, splitName } from './lookup.ts'

export type Resolution =
  | { readonly kind: 'found'; readonly vm: FoundVm }
  | { readonly kind: 'gone' | 'unknown' | 'ambiguous'; readonly failure: Failure }

/**
 * The timeout for asking a site about a name, which allows a few round trips over a slow link. A command with a
 * mistyped name waits this long for a site that does not answer.
 */
export const SEARCH_MS = 2_000
/**
 * The timeout for asking a site about a VM's twins. A host of the site has often just died, so this leaves time to ask
 * a second peer.
 */
const MACHINE_MS = 2 * SEARCH_MS
/** The timeout for a read from a group's leader. It leaves the answer time to arrive within SEARCH_MS. */
const READ_MS = 1_500
/** The most sites that one message lists as not answering. */
const SILENT_MAX = 8

/** Returns the VM that the name means, and fails unless there is exactly one. */
export function* requireVm(context: Context, typed: string): Routine<FoundVm> {
  const resolution = yield* resolveVm(context, typed)
  return resolution.kind === 'found' ? resolution.vm : refuse(resolution.failure)
}

export function* resolveVm(context: Context, typed: string): Routine<Resolution> {
  const known = findVm(context, typed)
  if (!known.ok) {
    if (known.failure.code === 'NOT_FOUND') return yield* searchVm(context, typed)
    return { kind: 'ambiguous', failure: known.failure }
  }
  const vm = known.value
  if (vm.name !== typed || vm.siteId === context.config.identity.site) return { kind: 'found', vm }
  // This peer's own site is asked too: a VM there takes precedence, and this peer's log may lag, for example on a full
  // disk.
  const doubtful = sitesWithPeers(context).filter(
    (site) => isOwn(context, site) || (site.id !== vm.siteId && !isReported(context, site)),
  )
  return decide(context, typed, yield* askSites(context, doubtful, typed, SEARCH_MS), [vm])
}

/** Asks the sites for a VM's name that this peer's copies of the state lack, regardless of what the sites have reported. */
export function* searchVm(context: Context, typed: string): Routine<Resolution> {
  const { site } = splitName(typed)
  const meant = sitesWithPeers(context).filter(({ name }) => name === (site ?? name))
  return decide(context, typed, yield* askSites(context, meant, typed, SEARCH_MS), [])
}

function decide(
  context: Context,
  typed: string,
  replies: readonly Reply[],
  known: readonly FoundVm[],
): Resolution {
  const told = replies.flatMap(({ answer, site }) => (answer?.vm ? [locatedAt(site, answer.vm)] : []))
  // Both sites of a move may report the VM, so duplicates are removed by id.
  const vms = new Map([...known, ...told].map((vm) => [vm.id, vm]))
  const found = find('vm', typed, [...vms.values()], context.config.identity.siteName)
  const silent = replies.filter(isInconclusive).map(({ site }) => site)
  if (!found.ok) {
    if (found.failure.code !== 'NOT_FOUND') return { kind: 'ambiguous', failure: found.failure }
    const failure = { ...found.failure, ...hintAfterMove(context, typed) }
    if (silent.length === 0) return { kind: 'gone', failure }
    return { kind: 'unknown', failure: { ...failure, silent: namesOf(silent).map((name) => `site ${name}`) } }
  }
  const vm = found.value
  if (vm.siteId === context.config.identity.site) return { kind: 'found', vm }
  const rivals = silent.filter(
    (site) => vm.name === typed && mayHave(context, site, ({ id, name }) => name === typed && id !== vm.id),
  )
  if (rivals.length === 0) return { kind: 'found', vm }
  const next = `the same command with ${fullNameOf(vm)}, if you mean that one`
  return { kind: 'unknown', failure: { code: 'VM_UNKNOWN', vm: typed, sites: namesOf(rivals), next } }
}

/**
 * Suggests the new name of a VM that has moved away. `OLDSITE/name` does not resolve to that VM, because another VM may
 * get the name at any time.
 */
function hintAfterMove(context: Context, typed: string): { check: string } | undefined {
  const { state } = context.agreement.mesh
  const move = movesHome(state).findLast(({ from, name }) => `${state.sites[from]?.name}/${name}` === typed)
  const moved = move && findVm(context, move.vm)
  return moved?.ok === true ? { check: `godwit vm show ${fullNameOf(moved.value)}` } : undefined
}

/** A VM with the identity that was searched for. `isActive` means that the VM should run, and is not lost at its host. */
type Twin = FoundVm & { readonly isActive: boolean }
/**
 * The result of a search for a VM and its twins, which count as one machine. The machine is gone only if all lists are
 * empty.
 */
export type Machine = {
  readonly vms: readonly Twin[]
  /** The names of the sites that gave no conclusive answer and may have another VM with the same machine identity. */
  readonly silent: string[]
  /** The hosts, as `site/name`, that may run the machine although their site's recovered log does not say so. */
  readonly unheard: string[]
}

/**
 * Asks every site for a VM and its twins, the VMs with the same machine identity (node/vm/twins.ts), before a command
 * starts that machine again.
 * @param others The ids that twins of the VM are known to have had.
 */
export function* resolveMachine(context: Context, vm: VmId, others: readonly VmId[]): Routine<Machine> {
  const replies = yield* askSites(context, sitesWithPeers(context), vm, MACHINE_MS)
  // The mesh's log is read last, so that it shows a VM that moved between the answers of two sites.
  yield* catchUpBriefly(context, 'mesh')
  const { state } = context.agreement.mesh
  const told = replies.flatMap((reply) => twinsIn(context, reply, vm))
  // A site that has lost a VM may not know it yet, so two sites can report one id. The answer that says that the VM runs
  // counts, and between equal answers that of the VM's home.
  const weightOf = ({ id, isActive, siteId }: Twin): number =>
    2 * Number(isActive) + Number(siteId === homeOf(state, id).site)
  const vms = new Map(told.toSorted((a, b) => weightOf(a) - weightOf(b)).map((each) => [each.id, each]))
  const homes = new Set([vm, ...others].map((id) => homeOf(state, id).site))
  const arriving = movesHome(state).filter((move) => isSameMachine(move.vm, vm) && !vms.has(move.vm))
  const isInDoubt = (reply: Reply): boolean => {
    const { answer, site } = reply
    if (arriving.some((move) => move.to === site.id && !answer?.deleted?.includes(move.vm))) return true
    if (!isInconclusive(reply)) return false
    return homes.has(site.id) || mayHave(context, site, ({ id }) => isSameMachine(id, vm))
  }
  return {
    vms: [...vms.values()],
    silent: namesOf(replies.filter(isInDoubt).map(({ site }) => site)),
    unheard: replies.flatMap(({ answer, site }) =>
      answer?.unheard !== undefined && homes.has(site.id) ? `${site.name}/${answer.unheard}` : [],
    ),
  }
}

/**
 * Fails while a twin of the VM (a VM with the same machine identity) runs. With `epoch` the VM itself counts too, if it
 * has moved to another site since that epoch. Set `getsNewId` for a fork or a restored backup. The VM itself then
 * counts wherever it runs, because creating another VM does not stop it.
 */
export function* checkNoTwinRuns(
  context: Context,
  vm: { readonly id: VmId; readonly name: string; readonly epoch?: Epoch; readonly getsNewId?: boolean },
): Routine {
  const { vms } = yield* resolveMachine(context, vm.id, [])
  const home = homeOf(context.agreement.mesh.state, vm.id)
  const hasLeft = vm.epoch !== undefined && compareHomes(home.epoch, vm.epoch) > 0
  const twin = vms.find(
    ({ id, isActive, siteId }) =>
      isActive && (id !== vm.id || vm.getsNewId === true || (hasLeft && siteId === home.site)),
  )
  if (twin !== undefined) refuse({ code: 'TWIN_RUNS', vm: vm.name, twin: fullNameOf(twin) })
}

function twinsIn(context: Context, { answer, site }: Reply, vm: VmId): Twin[] {
  if (answer === undefined) return []
  if (answer.twins !== undefined) return answer.twins.map((each) => locatedAt(site, each))
  // A peer of release 0.3.0 answers only for the exact VM id, so the VM's twins come from the last report of that
  // peer's site.
  const reported = reportedVms(context).filter(
    ({ id, siteId }) => siteId === site.id && id !== vm && isSameMachine(id, vm),
  )
  const wanted =
    context.observation.digest(site.id)?.digest.vms.filter((each) => each.wanted === 'running') ?? []
  return [...reported, ...(answer.vm ? [answer.vm] : [])].map((each) => ({
    ...locatedAt(site, each),
    isActive: wanted.some(({ id }) => id === each.id) && !isHostLost(context, each.host),
  }))
}

type Reply = { readonly site: Site; readonly answer: Answer<'vm.find'> | undefined }

const askSites = (context: Context, sites: readonly Site[], name: string, waitMs: number): Routine<Reply[]> =>
  parallel(sites, function* (site) {
    return { site, answer: yield* within(waitMs, askForVm(context, site, name)) }
  })

function* askForVm(context: Context, site: Site, name: string): Routine<Reply['answer']> {
  const outcome = yield* attempt(askSite(context, site, 'vm.find', { name }, { timeoutMs: SEARCH_MS }))
  return outcome.ok ? outcome.value : undefined
}

const isInconclusive = ({ answer }: Reply): boolean =>
  answer === undefined || (answer.vm === undefined && answer.isStale === true)

/**
 * Whether a site that does not answer may have a matching VM, judged by what this peer last heard of the site. After a
 * restart the only source is a copy of the site's log, if this peer keeps one.
 */
function mayHave(
  context: Context,
  site: Site,
  isMeant: (vm: { id: VmId; name: string }) => boolean,
): boolean {
  // The site has a leader with which this peer cannot catch up, so the site may have VMs that this peer does not know.
  if (isOwn(context, site) && context.agreement.site.leader !== '') return true
  if (isOwn(context, site)) return context.observation.digest(site.id)?.digest.vms.some(isMeant) === true
  if (isReported(context, site))
    return reportedVms(context).some((vm) => vm.siteId === site.id && isMeant(vm))
  const copy = context.copies.get(siteGroupOf({ siteName: site.name }))
  return copy === undefined || copy.appliedIndex === 0 || Object.values(copy.state.vms).some(isMeant)
}

/** Whether this peer has a digest that names all VMs of the site. */
function isReported({ observation }: Context, site: Site): boolean {
  const digest = observation.digest(site.id)?.digest
  return digest !== undefined && digest.vmsTotal <= digest.vms.length
}

const isOwn = ({ config }: Context, { id }: Site): boolean => id === config.identity.site

const locatedAt = <T>(site: Site, vm: T) => ({ ...vm, site: site.name, siteId: site.id })

const namesOf = (sites: readonly Site[]): string[] => sites.slice(0, SILENT_MAX).map(({ name }) => name)

/**
 * Tries for READ_MS to catch up with a group's log.
 * @returns Whether this peer's copy of the log is current.
 */
export function* catchUpBriefly(context: Context, group: 'mesh' | 'site'): Routine<boolean> {
  const read = yield* within(READ_MS, attempt(catchUp(context, group)))
  return read?.ok === true
}
