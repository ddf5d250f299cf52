/** Issues addresses from the pool of this peer's site (node/state/networks.ts). It needs no other site while the pool has some. */
import type { Failure } from '../../../protocols/errors.ts'
import { NETWORKS } from '../../../protocols/features.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { ADDRESSES_OF_VM_MAX } from '../../../protocols/limits.ts'
import type { IssuedAddress } from '../../../protocols/networks.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { inOrder, until } from '../../base/tasks.ts'
import type { MeshState } from '../../state/mesh.ts'
import { freeAddresses, freeBlocks, networkNamed, openPool, unreported } from '../../state/networks.ts'
import type { SiteCommand } from '../../state/site-machine.ts'
import type { SiteState } from '../../state/site.ts'
import { specOf } from '../../vm/stored-spec.ts'
import type { Context } from '../../toolkit/context.ts'
import { waitFor, type Routine } from '../../base/routine.ts'
import { waitingFor, runForCallback } from '../../toolkit/old/bridge.ts'

type Issue = Omit<Extract<SiteCommand, { kind: 'address-issue' }>, 'holder'>
type Vm = { readonly id: VmId; readonly spec: string; readonly addresses?: IssuedAddress[] | undefined }

/** For a network that was just created, or a block that is on its way. A follower waits 2 s for the whole request. */
const ARRIVAL_MS = 1_000
/** Another peer of the site may choose the same address at the same moment. */
const ATTEMPTS_MAX = 5
/** After these no log has the VM. After any other failure its addresses stay taken. */
const REFUSALS: ReadonlySet<Failure['code']> = new Set([
  'NAME_TAKEN',
  'NO_HOST',
  'NOT_FOUND',
  'BUSY',
  'VOLUME_REFUSED',
])

/** The addresses that each peer is proposing. */
const proposed = new WeakMap<object, Set<string>>()

/** @param holder The id of a VM, or of whatever else gets the address. */
export function issueAddress(
  context: Context,
  network: string,
  holder: string,
  done: Done<IssuedAddress>,
  attempt = 1,
): void {
  const { agreement, ports } = context
  const taken = proposed.get(context.config) ?? new Set()
  proposed.set(context.config, taken)
  until(
    ports.clock,
    ARRIVAL_MS,
    () => nextIssue(context, network).ok,
    () => {
      const next = nextIssue(context, network)
      if (!next.ok) return done(next)
      const { held } = next.value
      taken.add(held.address)
      agreement.proposeSite({ ...next.value, holder }, (outcome) => {
        if (outcome.ok || outcome.failure.code !== 'STALE' || attempt === ATTEMPTS_MAX)
          done(outcome.ok ? ok(held) : outcome)
        else issueAddress(context, network, holder, done, attempt + 1)
        taken.delete(held.address)
      })
    },
  )
}

/** Runs `commit` with the VM's addresses once each card has one; with undefined if it needs no new one. */
export function withAddressesCb(
  context: Context,
  vm: Vm,
  commit: (addresses: IssuedAddress[] | undefined, done: Done<unknown>) => void,
  done: Done<unknown>,
): void {
  const { agreement } = context
  const names = unaddressed(agreement.mesh.state, agreement.site.state, vm)
  if (names.length === 0) return commit(undefined, done)
  const addresses: IssuedAddress[] = []
  const undo: Done<unknown> = (outcome) =>
    addresses.length === 0
      ? done(outcome)
      : agreement.proposeSite({ kind: 'addresses-release', addresses }, () => done(outcome))
  const issue = (name: string, issued: Done<unknown>): void =>
    issueAddress(context, name, vm.id, (one) => issued(one.ok ? ok(addresses.push(one.value)) : one))
  inOrder(names, issue, (issued) => {
    if (!issued.ok) return undo(issued)
    const used = networksIn(vm)
    // The address of a removed card stays: the guest may still have the card, and gets the same address with a new one.
    const kept = (vm.addresses ?? [])
      .filter(({ name }) => !names.includes(name))
      .sort((a, b) => Number(used.includes(a.name)) - Number(used.includes(b.name)))
    commit([...kept, ...addresses].slice(-ADDRESSES_OF_VM_MAX), (outcome) =>
      !outcome.ok && REFUSALS.has(outcome.failure.code) ? undo(outcome) : done(outcome),
    )
  })
}

/** For a VM of the site's log, whose `spec` may be its next one. */
export const completeAddressesCb = (context: Context, vm: Vm, done: Done<unknown>): void =>
  withAddressesCb(
    context,
    vm,
    (addresses, committed) =>
      addresses === undefined
        ? committed(ok(undefined))
        : context.agreement.proposeSite({ kind: 'vm-addresses', vm: vm.id, addresses }, committed),
    done,
  )

/** For a dry run. */
export function whyNoAddresses(context: Context, vm: Vm): Outcome<never> | undefined {
  const { mesh, site } = context.agreement
  return unaddressed(mesh.state, site.state, vm)
    .map((name) => nextIssue(context, name))
    .find((next) => !next.ok)
}

export const networksIn = (vm: { readonly spec: string }): string[] =>
  specOf(vm).nics.flatMap(({ network }) => network ?? [])

/** The networks on which the VM has a card, but no address, or one that was released: a restored log can bring back a deleted VM. */
export const unaddressed = (mesh: MeshState, site: SiteState, vm: Vm): string[] =>
  networksIn(vm).filter((name) => {
    const [held, network] = [vm.addresses?.find((each) => each.name === name), networkNamed(mesh, name)]
    if (held === undefined || network === undefined) return held === undefined
    const { address, serial } = held
    const own = site.pool?.issued[network.id]?.[address]
    const released = own === undefined ? 0 : own.serial - Number(own.holder !== '')
    return held.network !== network.id || Math.max(released, network.returned[address] ?? 0) >= serial
  })

function nextIssue({ agreement, config }: Context, name: string): Outcome<Issue> {
  const mesh = agreement.mesh.state
  const [network, pool] = [networkNamed(mesh, name), openPool(agreement.site.state, mesh)]
  if (network === undefined)
    return failed(agreement.mesh.lacks(NETWORKS) ?? { code: 'NOT_FOUND', what: 'network', name })
  const held = pool && freeAddresses(network, pool).find(({ address }) => !proposed.get(config)?.has(address))
  if (held) return ok({ kind: 'address-issue', pool: pool.id, meshGeneration: pool.meshGeneration, held })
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

export const completeAddresses = waitingFor(completeAddressesCb)

export const withAddresses = (
  context: Context,
  vm: Vm,
  commit: (addresses: IssuedAddress[] | undefined) => Routine<unknown>,
) =>
  waitFor((done) =>
    withAddressesCb(context, vm, (addresses, end) => runForCallback(context, commit(addresses), end), done),
  )
