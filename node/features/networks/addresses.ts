/**
 * Issues addresses from the pool of this peer's site (node/state/networks.ts). It needs no other site while the pool
 * has free addresses.
 */
import { type Failure, failureOf } from '../../../protocols/errors.ts'
import { newUlid, type VmId } from '../../../protocols/ids.ts'
import { ADDRESSES_OF_VM_MAX } from '../../../protocols/limits.ts'
import type { IssuedAddress } from '../../../protocols/networks.ts'
import { HOMELABS } from '../../../protocols/features.ts'
import { failed, must, ok, type Outcome, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { firstDefined } from '../../base/collections.ts'
import { attempt, poll, type Routine } from '../../base/routine.ts'
import type { MeshState } from '../../state/mesh.ts'
import {
  blockCount,
  blockOf,
  freeAddresses,
  freeBlocks,
  isReleased,
  networkNamed,
  openPool,
  reservedFor,
  unreported,
} from '../../state/networks.ts'
import type { SiteCommand } from '../../state/site-machine.ts'
import type { SiteState } from '../../state/site.ts'
import { memory } from '../../toolkit/feature.ts'
import { proposeMesh, proposeSite, retryOutdated } from '../../toolkit/logs.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { isOnNetwork } from '../../state/access/site-rights.ts'
import type { Context } from './context.ts'
import { bridgeAdvice } from '../../placement/needs.ts'

type Issue = Omit<Extract<SiteCommand, { kind: 'address-issue' }>, 'holder'>
type Vm = {
  readonly id: VmId
  readonly spec: string
  readonly addresses?: IssuedAddress[] | undefined
  /** The addresses that the VM had before its deletion. It gets those again that are still free. */
  readonly former?: readonly IssuedAddress[] | undefined
  /** The fixed addresses without which the change is refused. The other ones in the spec are only preferred. */
  readonly fixed?: readonly Fixed[]
}
type Fixed = Pick<IssuedAddress, 'address' | 'name'>

export const fixedAddressesOf = (vm: { readonly spec: string }): Fixed[] =>
  specOf(vm).nics.flatMap(({ fixedAddress: address, network: name }) =>
    address && name ? { address, name } : [],
  )

/**
 * The time to wait for a network that was just created, or for an address block that is being granted. A follower waits
 * only 2 s for the whole request.
 */
const ARRIVAL_MS = 1_000
/**
 * The failures that prove that no log has the VM, so that its addresses can be released at once.
 */
const REFUSALS: ReadonlySet<Failure['code']> = new Set([
  'NAME_TAKEN',
  'NO_ADDRESS',
  'NO_HOST',
  'NOT_FOUND',
  'BUSY',
  'SITE_LIMITED',
  'USAGE',
  'VOLUME_REFUSED',
])

/** The IP addresses whose allocation this peer is proposing to the site's log. */
const proposedBy = memory(() => new Set<string>())

/**
 * @param holder The id of a VM, or of whatever else gets the address.
 * @param origin The id of the pending work that the address is reserved for.
 * @param preferred The address to issue if it is free.
 */
export function issueAddress(
  context: Context,
  network: string,
  holder: string,
  origin?: string,
  preferred?: string,
): Routine<IssuedAddress> {
  const proposed = proposedBy(context)
  // The proposal is retried, because another peer of the site may choose the same address at the same moment.
  return retryOutdated(function* () {
    yield* poll(ARRIVAL_MS, () => nextIssue(context, network).ok)
    const issue = must(nextIssue(context, network, preferred))
    proposed.add(issue.held.address)
    try {
      yield* proposeSite(context, { ...issue, holder, ...(origin && { origin: { id: origin } }) })
      return issue.held
    } finally {
      // The address is excluded until the next turn of the event loop, so that an immediate retry skips it too. This
      // peer may not have applied the entry that has taken the address.
      context.ports.clock.after(0, () => proposed.delete(issue.held.address))
    }
  })
}

/** Gives unused addresses back to the pool. If that fails, they stay taken. */
export function* releaseAddresses(context: Context, addresses: IssuedAddress[]): Routine {
  if (addresses.length > 0) yield* attempt(proposeSite(context, { kind: 'addresses-release', addresses }))
}

/**
 * Issues an address for each NIC that lacks one, and runs `commit` with all the VM's addresses. `commit` gets
 * `undefined` if no new address was needed. The issue is recorded as pending work, so addresses that the VM does not get
 * return to the pool, even after a crash of this peer.
 */
export function* withAddresses(
  context: Context,
  vm: Vm,
  commit: (addresses: IssuedAddress[] | undefined) => Routine<unknown>,
): Routine<unknown> {
  const { mesh, site } = context.agreement
  const fixed = (vm.fixed ?? []).filter(
    ({ address }) => !vm.addresses?.some((held) => held.address === address),
  )
  const names = [...new Set([...unaddressed(mesh.state, site.state, vm), ...fixed.map(({ name }) => name)])]
  if (names.length === 0) return yield* commit(undefined)
  for (const each of fixed) yield* obtain(context, each)
  const issued: IssuedAddress[] = []
  const used = networksIn(vm)
  // The address of a removed NIC is kept. The running guest may still have the NIC, and a new NIC on that network gets
  // the same address.
  const kept = (vm.addresses ?? [])
    .filter(({ name }) => !names.includes(name))
    .sort((a, b) => Number(used.includes(a.name)) - Number(used.includes(b.name)))
  const { pendingWork } = context.vms
  const origin = newUlid(context.ports.clock.wallMs(), context.ports.dice)
  const work = { kind: 'addresses', origin } as const
  let isDecided = false
  try {
    yield* pendingWork.beginProposal(work)
    for (const name of names) {
      const wanted = [...fixedAddressesOf(vm), ...(vm.former ?? [])].find((each) => each.name === name)
      issued.push(yield* issueAddress(context, name, vm.id, origin, wanted?.address))
    }
    const missed = fixed.find(({ address }) => !issued.some((held) => held.address === address))
    if (missed !== undefined) refuse(notFree(missed))
    const answer = yield* commit([...kept, ...issued].slice(-ADDRESSES_OF_VM_MAX))
    yield* releaseAddresses(
      context,
      (vm.addresses ?? []).filter((held) => fixed.some(({ name }) => name === held.name)),
    )
    // A repeated creation of the same VM succeeds without taking its new addresses, which then are still reserved.
    isDecided = reservedFor(site.state.pool, origin).length === 0
    return answer
  } catch (error) {
    const isRefused = REFUSALS.has(failureOf(error).code)
    isDecided = isRefused && issued.length === 0
    if (isRefused || issued.length < names.length) yield* releaseAddresses(context, issued)
    throw error
  } finally {
    if (isDecided) pendingWork.end(work)
    pendingWork.release(origin)
  }
}

const notFree = ({ address, name }: Fixed): Failure => ({
  code: 'USAGE',
  why: `this site cannot give out ${address} on network ${name}: it is taken, reserved, or not in the subnet`,
  next: `godwit network show ${name}`,
})

/** Gets the block with a fixed address into the site's pool, and fails unless the address is then free. */
function* obtain(context: Context, fixed: Fixed): Routine {
  const { mesh, site } = context.agreement
  const isFree = (): boolean => {
    const next = nextIssue(context, fixed.name, fixed.address)
    return next.ok && next.value.held.address === fixed.address
  }
  yield* poll(ARRIVAL_MS, () => nextIssue(context, fixed.name).ok)
  if (isFree()) return
  const network = networkNamed(mesh.state, fixed.name)
  const pool = openPool(site.state, mesh.state)
  const block = network && blockOf(network, fixed.address)
  if (
    network &&
    pool &&
    block !== undefined &&
    block >= 0 &&
    block < blockCount(network) &&
    !network.blocks[block]
  ) {
    refuseIf(mesh.lacks(HOMELABS))
    const owner = { network: network.id, site: context.config.identity.site, pool: pool.id }
    yield* proposeMesh(context, { kind: 'blocks-grant', ...owner, total: 1, isEmpty: false, block })
    if (yield* poll(ARRIVAL_MS, isFree)) return
  }
  refuse(whyNoAddress(context, fixed.name) ?? notFree(fixed))
}

/**
 * Issues and commits the missing addresses of a VM that is in the site's log. `vm.spec` may be a spec that is not
 * committed yet.
 */
export const completeAddresses = (context: Context, vm: Vm): Routine<unknown> =>
  withAddresses(context, vm, function* (addresses) {
    if (addresses !== undefined) yield* proposeSite(context, { kind: 'vm-addresses', vm: vm.id, addresses })
  })

/** Returns why the VM's NICs could not get addresses, without issuing any. */
export function whyNoAddresses(context: Context, vm: Vm): Failure | undefined {
  const { mesh, site } = context.agreement
  return firstDefined(unaddressed(mesh.state, site.state, vm), (name) => whyNoAddress(context, name))
}

export const networksIn = (vm: { readonly spec: string }): string[] =>
  specOf(vm).nics.flatMap(({ network }) => network ?? [])

/**
 * Returns the networks on which the VM has a NIC without a valid address. An address is invalid if it was released,
 * which happens when a restored log brings back a deleted VM.
 */
export const unaddressed = (mesh: MeshState, site: SiteState, vm: Vm): string[] =>
  networksIn(vm).filter((name) => {
    const held = vm.addresses?.find((each) => each.name === name)
    const network = networkNamed(mesh, name)
    if (held === undefined || network === undefined) return held === undefined
    const isReturned = (network.returned[held.address] ?? 0) >= held.serial
    return held.network !== network.id || isReturned || isReleased(site.pool, held)
  })

/** Returns why this site cannot issue an address of a network now. */
export function whyNoAddress(context: Context, network: string): Failure | undefined {
  const next = nextIssue(context, network)
  return next.ok ? undefined : next.failure
}

function nextIssue(context: Context, name: string, preferred?: string): Outcome<Issue> {
  const { agreement, config } = context
  const mesh = agreement.mesh.state
  const network = networkNamed(mesh, name)
  const pool = openPool(agreement.site.state, mesh)
  const check = `godwit network list; ${bridgeAdvice(name)}`
  if (network === undefined) return failed({ code: 'NOT_FOUND', what: 'network', name, check })
  if (!isOnNetwork(mesh, config.identity.site, network.id))
    return failed({ code: 'SITE_LIMITED', what: 'a card', site: config.identity.siteName, network: name })
  const free = pool
    ? freeAddresses(network, pool).filter(({ address }) => !proposedBy(context).has(address))
    : []
  const held = free.find(({ address }) => address === preferred) ?? free[0]
  if (pool && held)
    return ok({ kind: 'address-issue', pool: pool.id, meshGeneration: pool.meshGeneration, held })
  return failed({
    code: 'NO_ADDRESS',
    network: name,
    site: config.identity.siteName,
    isFull: freeBlocks(network) === 0,
    awaited: unreported(mesh, network)
      .slice(0, 8)
      .map((id) => mesh.sites[id]?.name ?? id),
  })
}
