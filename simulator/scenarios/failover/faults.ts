/** The faults that strike random hosts in the scenarios with armed VMs. */
import { siteCommand } from '../../../node/state/site-machine.ts'
import type { SimHost } from '../../host.ts'
import { cutPower, kill } from '../faults.ts'
import { ask, type Desk, recordsOf } from './desk.ts'

/** The longest delay of a late message, which outlasts a lease and a takeover. */
const LATE_MS = 20_000

/**
 * Injects a fault into a host.
 * @returns A function that ends the fault.
 */
export type Fault = (host: SimHost, desk: Desk) => () => void

export const FAULTS: Readonly<Record<string, Fault>> = {
  'power lost': cutPower,
  'booted alone'(host, desk) {
    host.cutPower()
    desk.cluster.world.after(desk.dice.below(3_000), () => host.start())
    return desk.cluster.cutOff(host)
  },
  suspended: (host) => host.suspend(),
  'peer killed': kill,
  'peer restarted'(host) {
    host.stop(() => {})
    return () => host.start()
  },
  'peer stalled'({ peer }) {
    peer?.life.pause()
    return () => peer?.life.resume()
  },
  unplugged: (host, { cluster }) => cluster.cutOff(host),
  'link cut one way'({ terms }, { cluster: { hosts, network }, dice }) {
    const { id } = dice.pick(hosts.filter((each) => each.terms !== terms)).terms
    network.cutOneWay(terms.id, id)
    return () => network.healPair(terms.id, id)
  },
  'disk of copies full'({ pairing }) {
    pairing.isFull = true
    return () => (pairing.isFull = false)
  },
  'wall clock jumped'({ peer }, { dice }) {
    const ms = dice.pick([-2, 2]) * 86_400_000
    peer?.life.jump(ms)
    return () => peer?.life.jump(-ms)
  },
}

/** Further faults, of a guest, of its rule, and of the messages between a VM's host and its standby. */
export const PAIR_FAULTS: Readonly<Record<string, Fault>> = {
  'guest crashed'({ hypervisor }) {
    for (const { vm } of hypervisor.runningGuests().slice(0, 1)) hypervisor.crashGuest(vm)
    return () => {}
  },
  'failover turned off'(_, desk) {
    const setAll = (failover: string): void => {
      for (const { name } of recordsOf(desk.cluster)) ask(desk, 'vm.protect', { name, failover }, () => {})
    }
    setAll('manual')
    return () => setAll('automatic')
  },
  'driver slow'({ pairing }, { dice }) {
    pairing.slowUnpairMs = dice.below(8_000)
    return () => (pairing.slowUnpairMs = 0)
  },
  'messages of pairs late or repeated': scrambleMessages,
}

/** Delays some of the requests and proposals of a peer's pairs, and sends each of the others a second time later. */
function scrambleMessages({ node, peer }: SimHost, { dice }: Desk): () => void {
  if (node === undefined || peer === undefined) return () => {}
  const { agreement, rpc } = node.context
  const call = rpc.call.bind(rpc)
  const propose = agreement.site.propose.bind(agreement.site)
  const scramble = (send: () => void, sendAgain: () => void): void => {
    const isLate = dice.chance(0.2)
    if (!isLate) send()
    peer.life.clock.after(dice.below(LATE_MS), isLate ? send : sendAgain)
  }
  let isActive = true
  rpc.call = (to, method, params, done, options) => {
    const send = (): void => call(to, method, params, done, options)
    if (!isActive || !method.startsWith('pair.')) return send()
    scramble(send, () => call(to, method, params, () => {}, options))
  }
  agreement.site.propose = (command, done) => {
    const send = (): void => propose(command, done)
    if (!isActive || siteCommand.decode(command).kind !== 'pair-set') return send()
    scramble(send, () => propose(command, () => {}))
  }
  return () => (isActive = false)
}
