/** Loads the adapter of tunnels at its first use, or if an earlier process has left devices, and runs one of its calls at a time. */
import { existsSync } from 'node:fs'
import { failureOf, GodwitError } from '../../../../protocols/errors.ts'
import { type Done, failed, ok } from '../../../../protocols/outcome.ts'
import type { TunnelDevices } from '../tunnel-devices.ts'
import type { LinuxTunnels } from './linux-tunnels.ts'
import type { SpaceOptions } from './tunnel-space.ts'
import type { Underlay } from './underlay.ts'

export function tunnelsOnDemand(
  options: SpaceOptions,
): TunnelDevices & Underlay & { close(): Promise<void> } {
  let watching: Parameters<TunnelDevices['watch']> | undefined
  let loaded: LinuxTunnels | undefined
  let last: Promise<unknown> | undefined
  const load = async (): Promise<LinuxTunnels> => {
    if (watching === undefined) throw new GodwitError({ code: 'STOPPING', peer: options.self })
    if (loaded !== undefined) return loaded
    const [watcher, adopt] = watching
    const { LinuxTunnels } = await import('./linux-tunnels.ts')
    loaded = new LinuxTunnels(options, watcher)
    if (existsSync(options.folder)) adopt(await loaded.adopt())
    return loaded
  }
  const inTurn = <T>(run: (tunnels: LinuxTunnels) => Promise<T>): Promise<T> => {
    const result = Promise.resolve(last).then(load).then(run)
    last = result.catch(() => {})
    return result
  }
  const answer = <T>(done: Done<T>, run: (tunnels: LinuxTunnels) => Promise<T>): void =>
    void inTurn(run).then(
      (value) => done(ok(value)),
      (error: unknown) => done(failed(failureOf(error))),
    )
  return {
    watch(...given) {
      watching = given
      if (existsSync(options.folder)) void inTurn(() => Promise.resolve())
    },
    hasRouters: () => loaded?.hasRouters() ?? false,
    apply: (plans, done) => answer(done, (tunnels) => tunnels.apply(plans())),
    probe: (peer, probe) => loaded?.probe(peer, probe),
    deliver: (peer, data) => loaded?.deliver(peer, data),
    guestBytes: (done) => answer(done, (tunnels) => tunnels.guestBytes()),
    wires: (done) => answer(done, (tunnels) => tunnels.wires()),
    attach: (...router) => inTurn((tunnels) => tunnels.attach(...router)),
    detach: (network) => inTurn((tunnels) => tunnels.detach(network)),
    addressOf(host) {
      if (loaded === undefined) throw new Error('no router is attached')
      return loaded.addressOf(host)
    },
    async close() {
      await last
      watching = undefined
      await last
      loaded?.close()
    },
  }
}
