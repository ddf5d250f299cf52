/**
 * A client walks through `/v1/vms` among 10,000 stopped VMs, for longer than answers are kept. It asks a host with as many VMs as a host
 * may have. Five sites of one peer each stand in for the other 99 hosts.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { VERSION } from '../../../node/base/version.ts'
import { connectControl } from '../../../node/endpoints/control/client.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import { Mesh, type Peer, until } from '../../e2e/support.ts'
import { lower, type Row } from '../bench.ts'
import { get, type Part, whileWatched } from './readings.ts'

export const LISTS = 'lists'
const SITES = 5
const VMS = 10_000
const OWN_VMS = 100
const PAGE = 100
const PAGES = 500
const CREATED_AT_ONCE = 12

export const manyVms: Part = async (shares, print) => {
  const mesh = new Mesh()
  const rows: Row[] = []
  try {
    const peers: Peer[] = []
    for (let site = 0; site <= SITES; site++)
      peers.push(
        await mesh.peer(`host${site}`, `site${site}`, { driver: 'tcg', cpus: 1_024, memoryMiB: 65_536 }),
      )
    await mesh.form(...peers)
    const [peer, ...others] = peers as [Peer, ...Peer[]]
    await create(peer, 0, OWN_VMS)
    let made = 0
    for (const share of shares) {
      const name = `${LISTS}: ${VMS * share} VMs in a mesh`
      const each = (VMS * share - OWN_VMS) / SITES
      await Promise.all(others.map((host) => create(host, made, each)))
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

/** Over one connection: a peer with twenty times the VMs that a host may have is slow to accept new ones. */
async function create(peer: Peer, from: number, to: number): Promise<void> {
  const client = await connectControl(join(peer.folder, 'control.sock'), VERSION)
  if (!client.ok) throw new GodwitError(client.failure)
  let next = from
  const lane = async (): Promise<void> => {
    while (next < to) {
      const spec = { name: `vm${next++}`, cpus: 1, memoryMiB: 16, disks: [{ sizeMiB: 1 }], nics: [] }
      const created = await client.value.ask('vm.create', { spec, start: false }, 60_000)
      if (!created.ok) throw new GodwitError(created.failure)
    }
  }
  await Promise.all(Array.from({ length: CREATED_AT_ONCE }, lane)).finally(() => client.value.close())
}
