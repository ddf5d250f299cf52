/**
 * Manages the VXLAN device `vx` of one router. A host with a tunnel is a permanent neighbour. For any other host the
 * kernel queues the packets and reports a miss, so the packet that opens a tunnel is not lost.
 */
import { IPV4 } from '../../../../protocols/ipv4.ts'
import { NETWORK_MTU } from '../../../../protocols/networks.ts'
import { Listener } from './listener.ts'
import type { Namespace } from './namespace.ts'
import { hashed, macOf, VXLAN } from './tunnel-layout.ts'

/** With these neighbour settings the kernel queues packets for 15 s, which outlasts a restart of the peer. */
const MISSES = { mcast_solicit: 0, ucast_solicit: 0, app_solicit: 60, retrans_time_ms: 250 }

export class Vxlan {
  readonly router: Namespace
  readonly #network: string
  readonly #misses: Listener
  /** The addresses of the device's permanent neighbours, or undefined if the device must be set up and read first. */
  #neighbours: ReadonlySet<string> | undefined

  constructor(network: string, router: Namespace, missed: (address: string) => void) {
    this.#network = network
    this.router = router
    this.#misses = new Listener(
      router,
      'ip',
      ['-4', 'monitor', 'neigh'],
      ([what, address = '', , device]) => {
        if (what === 'miss' && device === 'vx') missed(address)
      },
    )
  }

  /**
   * Creates the router's VXLAN device if needed, and makes `hosts` its neighbours. `own` and `hosts` are tunnel
   * addresses. Resolves with whether the device is new.
   */
  async apply(tunnels: Namespace, own: string, hosts: ReadonlySet<string>): Promise<boolean> {
    const { router } = this
    const isNew = router.packetsOf('vx') === undefined
    const known = isNew ? undefined : this.#neighbours
    this.#neighbours = undefined
    this.#misses.ensure()
    const kind = `vxlan id ${hashed(this.#network)} local ${own} dstport ${VXLAN.port} nolearning`
    if (isNew)
      await tunnels.batch('ip', [
        `link add vx address ${macOf(own)} mtu ${NETWORK_MTU} netns ${router.pid} type ${kind}`,
      ])
    const before = known ?? (await this.#setUp())
    const added = [...hosts.difference(before)]
    const gone = [...before.difference(hosts)]
    await router.batch(
      'bridge',
      added.map((host) => `fdb replace ${macOf(host)} dev vx dst ${host} self permanent`),
    )
    await router.batch('ip', [
      ...added.map((host) => `neigh replace ${host} lladdr ${macOf(host)} dev vx nud permanent`),
      ...gone.map((host) => `neigh del ${host} dev vx`),
    ])
    await router.batch(
      'bridge',
      gone.map((host) => `fdb del ${macOf(host)} dev vx self`),
    )
    this.#neighbours = hosts
    return isNew
  }

  async remove(): Promise<void> {
    // A failure is ignored, because the device disappears with the router's or the tunnels' namespace.
    await this.router.batch('ip', ['link del vx']).catch(() => {})
  }

  close(): void {
    this.#misses.stop()
  }

  async #setUp(): Promise<Set<string>> {
    const settings = Object.entries(MISSES).map(([key, value]) => [`ipv4/neigh/vx/${key}`, value] as const)
    await this.router.sysctl(Object.fromEntries(settings))
    const shown = await this.router.run(
      'ip',
      ['-batch', '-'],
      'link set vx up\nneigh show dev vx nud permanent\n',
    )
    return new Set(shown.split(/\s/).filter((word) => IPV4.test(word)))
  }
}
