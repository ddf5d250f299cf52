/** The routers of one machine of the lab, without a peer. Each line of input is a call. Plain VXLAN on the LAN stands for the tunnels. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { networkInterfaces } from 'node:os'
import { createInterface } from 'node:readline'
import { setImmediate as turn } from 'node:timers/promises'
import { hostBatch } from '../../../../node/drivers/network/linux/host-network.ts'
import type { Namespace } from '../../../../node/drivers/network/linux/namespace.ts'
import { routersOnDemand } from '../../../../node/drivers/network/linux/routers-on-demand.ts'
import type { RouterPlan } from '../../../../node/drivers/network/router.ts'
import { type Done, must, type Outcome } from '../../../../protocols/outcome.ts'

/** A host's id is the last number of its address, and a network's id is that of its VXLAN. */
const [self = '', other = ''] = process.argv.slice(2)
assert(JSON.stringify(networkInterfaces()).includes(`"11.0.1.${self}"`), 'only on a machine of the lab')

const attached = new Map<string, Namespace>()
const routers = routersOnDemand({
  peer: self,
  seed: Buffer.from(self),
  keysFolder: '/run/laptop-keys',
  underlay: {
    async attach(network, router) {
      attached.set(network, router)
      if ((await router.run('ip', ['link'])).includes(' vx')) return
      await hostBatch([
        `link add vx netns ${router.pid} address 02:00:00:00:00:${self} mtu 1300 type vxlan id ${network} remote 11.0.1.${other} dstport 4789`,
      ])
      await router.batch('ip', [
        'link set vx up',
        `neighbour add 240.0.0.${other} lladdr 02:00:00:00:00:${other} dev vx`,
      ])
    },
    detach: async (network) => attached.get(network)?.batch('ip', ['link delete vx']),
    addressOf: (host) => `240.0.0.${host}`,
  },
})

const awaited = <T>(call: (done: Done<T>) => void): Promise<T> =>
  new Promise<Outcome<T>>((resolve) => call(resolve)).then(must)

const CALLS = {
  ...routers,
  apply: (plans: RouterPlan[]) => awaited<void>((done) => routers.apply(plans, done)),
  steer: (network: string, address: string, to?: string) => routers.steer(network, address, to),
  /** Starts a container of the plan `after` while the pass for the plan `before` is in progress. */
  async vethDuringPass(before: RouterPlan, after: RouterPlan, vm: string) {
    routers.apply([before], must)
    await turn()
    routers.apply([after], must)
    return routers.vethOf(vm, after.name)
  },
  async dial(vm: string, port: number) {
    const [path] = routers.pathsTo(vm)
    assert(path !== undefined, 'no card')
    const socket = connect({ host: path.address, localAddress: path.localAddress, port })
    return String(await once(socket.end('hello\n'), 'data')).trim()
  },
}
export type Calls = typeof CALLS

for await (const line of createInterface(process.stdin)) {
  const [name, ...args] = JSON.parse(line) as [keyof Calls, ...unknown[]]
  const answer = await Promise.resolve(Reflect.apply(CALLS[name], undefined, args)).then(
    (value: unknown) => ({ value }),
    (error: Error) => ({ error: error.message }),
  )
  process.stdout.write(`${JSON.stringify(answer)}\n`)
}
await routers.close()
