/** An office, a shop with the VM `till`, and a kiosk: one simulated host each. */
import { OPERATIONS } from '../../../../node/rpc/operations.ts'
import type { Node } from '../../../../node/compose.ts'
import type { ProblemView } from '../../../../node/rpc/views.ts'
import { must, type Outcome } from '../../../../protocols/outcome.ts'
import { Cluster } from '../../../../simulator/cluster.ts'
import { simGuestImage } from '../../../../simulator/guest.ts'
import { World } from '../../../../simulator/world.ts'

export function formed() {
  const world = new World(1)
  const image = simGuestImage({ seed: 1, bytes: 65_536, chunkBytes: 4_096, dataChunks: 2 })
  const sites = ['office', 'shop', 'kiosk'].map((name) => ({ name, peers: name === 'shop' ? 2 : 1 }))
  const cluster = new Cluster(world, {
    sites,
    cpus: 8,
    memoryMiB: 16_384,
    images: new Map([['base', image]]),
  })
  const pass = (ms: number): void => world.run(world.nowMs + ms)
  const wait = <T>(begin: (done: (value: T) => void) => void): T => {
    const values: T[] = []
    begin((value) => values.push(value))
    for (let steps = 0; values.length === 0 && steps < 1_200; steps++) pass(100)
    return values[0] as T
  }
  const ask = (method: keyof typeof OPERATIONS, params = {}, at = 'shop-1'): Outcome<unknown> =>
    wait((done) => cluster.host(at).node?.ask(method, OPERATIONS[method].params.parse(params), done))
  const create = (at: string): void => {
    must(ask('image.import', { name: 'base', path: 'base', format: 'raw' }, at))
    pass(2_000)
    must(ask('vm.create', { spec: { name: 'till', autostart: false, disks: [{ image: 'base' }] } }, at))
    pass(10_000)
  }
  // The second host of the shop stays out until a test lets it join.
  const newBox = cluster.host('shop-2')
  const join = cluster.join.bind(cluster)
  cluster.join = (host, by, done, ...rest) => (host === newBox ? done() : join(host, by, done, ...rest))
  wait<void>((done) => cluster.form(() => done()))
  cluster.join = join
  pass(10_000)
  create('shop-1')
  const host = cluster.host('shop-1')
  const problems = () => must(ask('problems', {}, 'office-1')) as ProblemView[]
  const kinds = (): string[] => problems().map(({ kind }) => kind)
  return { ask, cluster, create, host, kinds, newBox, node: host.node as Node, pass, problems, wait }
}
