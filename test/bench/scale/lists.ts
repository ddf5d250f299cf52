/** Five sites of one peer each have together 10,000 stopped VMs. A client walks through `/v1/vms` at one of them, for longer than answers are kept. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Mesh, type Peer, until } from '../../e2e/support.ts'
import { lower, type Row } from '../bench.ts'
import { get, type Part, whileWatched } from './readings.ts'

export const LISTS = 'lists'
const SITES = 5
const VMS = 10_000
const PAGE = 100
const PAGES = 500
const CREATED_AT_ONCE = 8

export const manyVms: Part = async (shares, print) => {
  const mesh = new Mesh()
  const rows: Row[] = []
  try {
    const peers: Peer[] = []
    for (let site = 0; site < SITES; site++)
      peers.push(
        await mesh.peer(`host${site}`, `site${site}`, { driver: 'tcg', cpus: 1_024, memoryMiB: 65_536 }),
      )
    await mesh.form(...peers)
    const [peer] = peers as [Peer]
    let made = 0
    for (const share of shares) {
      const name = `${LISTS}: ${VMS * share} VMs in a mesh`
      const each = (VMS * share) / SITES
      await Promise.all(peers.map((host) => create(mesh, host, made, each)))
      made = each
      const whole = async (): Promise<number> =>
        ((await (await get(peer, '/v1/vms')).json()) as { items: [] }).items.length
      await until('all VMs to be listed', async () => (await whole()) === VMS * share, 5 * 60_000)
      print(`${name}: created`)
      const times: number[] = []
      const watched = await whileWatched(name, peer, async () => {
        for (let next: string | undefined; times.length < PAGES; await sleep(20)) {
          const startedMs = performance.now()
          const answer = await get(peer, next ?? `/v1/vms?limit=${PAGE}`)
          await answer.text()
          times.push(performance.now() - startedMs)
          next = /<(.*)>/.exec(answer.headers.get('link') ?? '')?.[1]
        }
      })
      const quantile = (at: number): number => times.toSorted((a, b) => a - b)[Math.floor(at * PAGES)] ?? 0
      const startedMs = performance.now()
      await whole()
      rows.push(
        lower(name, 'whole_list_ms', performance.now() - startedMs, 'ms'),
        lower(name, 'list_p50_ms', quantile(0.5), 'ms'),
        lower(name, 'list_p99_ms', quantile(0.99), 'ms', { must: 100, aim: 20 }),
        ...watched,
      )
    }
  } finally {
    await mesh.close()
  }
  return rows
}

async function create(mesh: Mesh, peer: Peer, from: number, to: number): Promise<void> {
  let next = from
  const lane = async (): Promise<void> => {
    while (next < to) {
      const spec = { name: `vm${next++}`, cpus: 1, memoryMiB: 16, disks: [{ sizeMiB: 1 }], nics: [] }
      await mesh.ask(peer, 'vm.create', { spec, start: false })
    }
  }
  await Promise.all(Array.from({ length: CREATED_AT_ONCE }, lane))
}
