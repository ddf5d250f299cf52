/** A host starts 100 guests at once, takes a point of each every minute while an operator looks around, and finds them again after a restart. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { VmView } from '../../../node/rpc/views.ts'
import { Mesh, until } from '../../e2e/support.ts'
import { lower, type Row } from '../bench.ts'
import { haltedSpec, importHalted, lookAround, type Part, whileWatched } from './readings.ts'

export const GUESTS = 'guests'
const VMS = 100
const WATCHED_MS = 65_000

export const manyGuests: Part = async (shares, print) => {
  const rows: Row[] = []
  for (const share of shares) {
    const mesh = new Mesh()
    const vms = VMS * share
    const name = `${GUESTS}: ${vms} on a host`
    try {
      // In a session of its own, as under systemd: Linux shares the CPU among sessions first (node/base/priority.ts).
      const host = { driver: 'tcg', cpus: VMS, memoryMiB: 65_536, prefix: ['setsid'] } as const
      const peer = await mesh.peer('crane', 'harbour', host)
      const timed = async (metric: string, begin: () => Promise<unknown>): Promise<void> => {
        const startedMs = performance.now()
        await begin()
        const running = async (): Promise<number> =>
          (await mesh.ask<VmView[]>(peer, 'vm.list')).filter(({ state }) => state === 'running').length
        await until('all guests to run', async () => (await running()) === vms, 10 * 60_000)
        rows.push(lower(name, metric, (performance.now() - startedMs) / 1_000, 's'))
      }
      await mesh.form(peer)
      await importHalted(mesh, peer)
      await lookAround(mesh, peer)
      const watched = await whileWatched(name, peer, async () => {
        await timed('start_all_s', async () => {
          for (let n = 0; n < vms; n++)
            await mesh.ask(peer, 'vm.create', {
              spec: haltedSpec(`vm${n}`, { protect: { every: '1m' } }),
              start: true,
            })
        })
        print(`${name}: all run`)
        for (const endMs = performance.now() + WATCHED_MS; performance.now() < endMs; await sleep(5_000))
          await lookAround(mesh, peer)
      })
      rows.push(...watched)
      await mesh.end(peer, 'SIGTERM')
      await timed('restart_s', () => mesh.up(peer))
    } finally {
      await mesh.close()
    }
  }
  return rows
}
