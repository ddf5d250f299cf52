/** The faults that strike random hosts in the scenarios with armed VMs. */
import type { SimHost } from '../../host.ts'
import { cutPower, kill } from '../faults.ts'
import type { Desk } from './desk.ts'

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
