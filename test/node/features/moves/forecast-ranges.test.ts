/** The ranges of a forecast hold for nine simulated moves in ten, in each mode and over each link. */
import test from 'ava'
import type { MoveForecast } from '../../../../node/rpc/views.ts'
import { noise } from '../../../noise.ts'
import { Mesh } from '../../mesh.ts'

const CHUNK_BYTES = 4096
const SITES = ['aa', 'bb'].map((name) => ({ name, peers: 1 }))
const LINKS: [mbit: number, oneWayMs: number][] = [
  [1, 300],
  [5, 100],
  [20, 40],
  [100, 5],
]

test('nine ranges in ten hold', (t) => {
  const mesh = new Mesh(SITES)
  const id = mesh.running('web', 'aa-1')
  const { links } = mesh.cluster.network
  const missed = { wireBytes: [] as string[], seconds: [] as string[], downtimeSeconds: [] as string[] }
  let from = 'aa-1'
  let to = 'bb-1'
  let moves = 0
  for (const [mbit, oneWayMs] of LINKS) {
    links.setLatency('aa', 'bb', oneWayMs)
    links.setUplink('aa', mbit)
    // They would remember the last link.
    for (const host of [from, to]) mesh.host(host).kill()
    for (const host of [from, to]) mesh.host(host).start()
    mesh.run(30_000)
    for (const mode of ['live', 'warm', 'cold']) {
      const written = moves++ % 2 === 0 ? 40 : 2
      for (let at = 0; at < written; at++)
        mesh.host(from).disks.writeChunk(id, 20 + at, noise(CHUNK_BYTES, 100 * moves + at))
      const order = { name: 'web', to, mode }
      const { ranges } = mesh.value<MoveForecast>(from, 'vm.forecast', order)
      const { job } = mesh.value<{ job: string }>(from, 'vm.move', order)
      // Simulated memory crosses in a random time, whatever its size, so that time does not count against the upper bound.
      let memoryMs = 0
      const ms = mesh.until('it has moved', () => {
        if (mesh.job(from, job)?.phase === 'copying') memoryMs++
        return mesh.job(from, job)?.state === 'done'
      })
      const { wireBytes, standstillMs } = mesh.job(from, job)!
      const actual = { wireBytes, seconds: ms / 1_000, downtimeSeconds: (standstillMs ?? 0) / 1_000 }
      for (const key of ['wireBytes', 'seconds', 'downtimeSeconds'] as const) {
        const { low = NaN, high = NaN } = ranges?.[key] ?? {}
        if (!(low <= actual[key] && actual[key] <= high + (key === 'seconds' ? memoryMs / 1_000 : 0)))
          missed[key].push(`${mode}, ${mbit} Mbit/s: ${actual[key]} is not in ${low}..${high}`)
      }
      ;[from, to] = [to, from]
      mesh.run(5_000)
    }
  }
  t.log(missed)
  for (const [key, misses] of Object.entries(missed)) t.true(misses.length <= moves / 10, key)
})
