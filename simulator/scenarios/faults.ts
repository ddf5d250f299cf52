/** Faults that several scenarios share. Each returns a function that ends the fault. */
import type { Cluster } from '../cluster.ts'
import type { SimHost } from '../host.ts'
import type { Random } from '../random.ts'

const JUMPS_MS = [-400, -2, 2, 400].map((days) => days * 86_400_000)

type Fault = (host: SimHost, cluster: Cluster, dice: Random) => () => void

export const FAULTS: Readonly<Record<string, Fault>> = {
  'peer killed': kill,
  'host without power': cutPower,
  'site cut off'({ terms }, { network }) {
    network.cutSite(terms.site)
    return () => network.heal(terms.site)
  },
  'clock jumped'({ peer }, _, dice) {
    const ms = dice.pick(JUMPS_MS)
    peer?.life.jump(ms)
    return () => peer?.life.jump(-ms)
  },
}

export function kill(host: SimHost): () => void {
  host.kill()
  return () => host.start()
}

export function cutPower(host: SimHost): () => void {
  host.cutPower()
  return () => host.start()
}
