/**
 * Checks that no machine runs twice unless an operator has forced that. A VM that came back under a new id is the same
 * machine, with its MAC address.
 *
 * `vm failover` without `--as` excuses only a guest whose VM it has taken away.
 */
import { macOf } from '../../../node/vm/mac.ts'
import { isSameMachine } from '../../../node/vm/twins.ts'
import { TWIN_BOOT_MS } from '../../../protocols/limits.ts'
import type { Flag, Order, Orders } from '../orders.ts'
import type { Guest, Shops } from '../shops.ts'

/**
 * The time for which the old guest of a VM that was taken over may still run after its host wakes from suspend. No
 * write is lost in that time.
 */
const WAKING_MS = 1_000

const MOVES: ReadonlySet<string> = new Set(['vm move', 'peer drain', 'site evacuate'])

/** Notes a VM whose host has just booted, if a twin of it is among the VMs `active`. */
export function noteBootBesideTwin(
  shops: Shops,
  host: Guest['host'],
  vm: string,
  active: readonly string[],
): void {
  const peer = host.node?.context
  const hasBooted = peer !== undefined && peer.ports.clock.nowMs() - peer.startedMs < TWIN_BOOT_MS
  if (hasBooted && active.some((other) => other !== vm && isSameMachine(other, vm)))
    shops.bootedBesideTwin.set(vm, shops.world.nowMs)
}

export function checkTwins(shops: Shops, orders: Orders, flag: Flag): void {
  const isWaking = ({ host }: Guest): boolean =>
    shops.world.nowMs - (shops.wokeMs.get(host) ?? -Infinity) <= WAKING_MS
  const guests = shops.guests().filter((guest) => !isWaking(guest))
  for (const { host, spec } of guests)
    if (spec.barred !== undefined)
      flag('runs barred', `${host.terms.site}/${spec.name}`, `on ${host.terms.name}`)
  const ids = guests.map(({ vm }) => vm)
  for (const { host, vm } of guests) noteBootBesideTwin(shops, host, vm, ids)
  for (const identityOf of [({ vm }: Guest): string => vm, machineOf])
    for (const twins of Map.groupBy(guests, identityOf).values()) {
      if (twins.length < 2) continue
      const isExcused = (guest: Guest): boolean => isGivenUp(orders, guest, isReplaced(shops, guest, twins))
      if (twins.filter((guest) => !isExcused(guest)).length < 2) continue
      const where = twins.map(({ host, spec }) => `${spec.name} on ${host.terms.name}`)
      flag('runs twice', `${twins[0]?.host.terms.site}/${twins[0]?.spec.name}`, where.join(' and '))
    }
}

const machineOf = ({ spec: { nics }, vm }: Guest): string =>
  nics.length === 0 ? vm : (nics[0]?.mac ?? macOf(vm, 0))

/** Whether a guest's VM has been taken from its host, which therefore ends the guest once it learns of that. */
const isReplaced = (shops: Shops, guest: Guest, twins: readonly Guest[]): boolean =>
  shops.vms().get(guest.vm)?.host !== guest.host ||
  twins.some((other) => other !== guest && other.vm === guest.vm)

/**
 * Whether an operator has given up the VM at this site, or has moved it here from a site at which it was given up. A
 * failover without `--as` gives up only a guest that it has replaced.
 */
function isGivenUp(orders: Orders, { host, vm }: Guest, isTaken: boolean): boolean {
  const about = orders.about(vm)
  const givesUp = ({ command, flag, forces }: Order): boolean =>
    forces === true && (isTaken || command !== 'vm failover' || flag('as') !== undefined)
  const givenUpAt = about.filter(givesUp).map(({ vms }) => vms.get(vm)?.site)
  const isMoved = ({ command, text, vms }: Order): boolean =>
    givenUpAt.includes(vms.get(vm)?.site) &&
    (MOVES.has(command) || text.includes(`site return ${host.terms.site}`))
  return givenUpAt.includes(host.terms.site) || about.some(isMoved)
}
