/** Two sites whose operators move twelve VMs all the time, as the background of a scenario's faults. */
import { Cluster } from '../cluster.ts'
import { baseImages } from '../guest.ts'
import { Operators } from '../operators.ts'
import type { Random } from '../random.ts'
import type { World } from '../world.ts'

/** The first site, whose first `FOUNDERS` peers are the voters of the mesh's group and of their site's group. */
export const HARBOUR = 'harbour'
export const FOUNDERS = 3
/** The virtual time at which the moves begin. */
export const MOVES_AT_MS = 16_000
const IMAGES_AT_MS = 8_500
const VMS_AT_MS = 9_500
const VMS = 12

type Moves = {
  readonly dice: Random
  readonly gapMs: { readonly least: number; readonly range: number }
  readonly untilMs: number
}

export function movingVms(
  world: World,
  peers: number,
  moment: (name: string) => void,
  { dice, gapMs, untilMs }: Moves,
): { cluster: Cluster; operators: Operators } {
  const sites = [
    { name: HARBOUR, peers: Math.max(FOUNDERS + 1, peers - 3) },
    { name: 'hill', peers: 3 },
  ]
  const images = baseImages(world.seed, { chunks: 64, dataChunks: 24 })
  const cluster = new Cluster(world, { sites, memoryMiB: 16_384, images, founders: FOUNDERS })
  const operators = new Operators(cluster, moment)
  cluster.form(() => moment('formed'))
  world.after(IMAGES_AT_MS, () => sites.forEach(({ name }) => operators.importImage(name)))
  for (let n = 0; n < VMS; n++) world.after(VMS_AT_MS + 50 * n, () => operators.createVm(`vm-${n}`))
  for (let at = MOVES_AT_MS; at < untilMs; at += dice.within(gapMs)) {
    world.after(at, () => {
      if (dice.chance(0.4)) operators.moveBetweenSites(sites.map(({ name }) => name))
      else operators.moveInside(HARBOUR)
    })
  }
  return { cluster, operators }
}
