/** What all parts of `scale` do with a peer, and read from it. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { finished } from '../../e2e/guests.ts'
import { fetchStatus, type Mesh, type Peer } from '../../e2e/support.ts'
import { lower, type Row } from '../bench.ts'
import { cpuSeconds } from '../footprint/readings.ts'

/** @param shares Of the full size, the smallest first. */
export type Part = (shares: readonly number[], print: (line: string) => void) => Promise<Row[]>

export const get = async (peer: Peer, path: string): Promise<Response> => {
  const answer = await fetchStatus(peer, path)
  if (!answer.ok) throw new Error(`${path}: ${answer.status} ${await answer.text()}`)
  return answer
}

/** Since the last call. */
async function longestTurnMs(peer: Peer): Promise<number> {
  const metrics = await (await get(peer, '/metrics')).text()
  return 1_000 * Number(/^godwit_event_loop_delay_seconds\{.*"max".*\} (\S+)/m.exec(metrics)?.[1])
}

export const peakMib = (pid: number): number =>
  Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024

/** The peer's longest turn, CPU time and most memory while `work` runs. */
export async function whileWatched(name: string, peer: Peer, work: () => Promise<void>): Promise<Row[]> {
  const pid = peer.process?.pid as number
  await longestTurnMs(peer)
  // Resets VmHWM.
  writeFileSync(`/proc/${pid}/clear_refs`, '5')
  const before = await cpuSeconds(pid)
  await work()
  return [
    lower(name, 'longest_turn_ms', await longestTurnMs(peer), 'ms', { must: 250, aim: 50 }),
    lower(name, 'peer_rss_mib', peakMib(pid), 'MiB', { must: 400, aim: 200 }),
    lower(name, 'peer_cpu_s', (await cpuSeconds(pid)) - before, 's'),
  ]
}

/** What an operator and a monitor ask again and again. */
export async function lookAround(mesh: Mesh, peer: Peer): Promise<void> {
  for (const method of ['status', 'vm.list', 'image.list', 'job.list', 'peer.list', 'events'] as const)
    await mesh.ask(peer, method)
  await (await get(peer, '/')).text()
}

/** An image named `halted`. Its boot sector halts (cli, hlt, and back), so its guests take no CPU. */
export async function importHalted(mesh: Mesh, peer: Peer): Promise<void> {
  const path = join(mesh.folder, 'halted.raw')
  const image = Buffer.alloc(1024 ** 2)
  image.set([0xfa, 0xf4, 0xeb, 0xfd])
  image.set([0x55, 0xaa], 510)
  writeFileSync(path, image)
  const { job } = await mesh.ask<{ job: string }>(peer, 'image.import', { name: 'halted', path })
  await finished(mesh, peer, job)
}

export const createHalted = (name: string): string[] => [
  'vm',
  'create',
  name,
  '--image',
  'halted',
  '--memory',
  '16MiB',
]

export const haltedSpec = (name: string, more: object = {}): object => ({
  name,
  cpus: 1,
  memoryMiB: 16,
  disks: [{ image: 'halted' }],
  nics: [],
  ...more,
})
