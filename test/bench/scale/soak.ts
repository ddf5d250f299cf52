/** For an hour a host makes a point of a writing guest every 10 s, sends it to another site, backs it up each minute, and answers an operator. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { finished } from '../../e2e/guests.ts'
import { Mesh, must } from '../../e2e/support.ts'
import { buildGuestImage } from '../../guest/guest.ts'
import { lower, median } from '../bench.ts'
import { rssMib } from '../footprint/readings.ts'
import { get, lookAround, type Part } from './readings.ts'

export const SOAK = 'soak'
const SOAK_MS = 3_600_000
const LOOK_MS = 5_000

/** A shorter soak is the beginning of a longer one. */
export const soak: Part = async (shares, print) => {
  const mesh = new Mesh()
  try {
    const peers = [
      await mesh.peer('crane', 'harbour', { driver: 'tcg' }),
      await mesh.peer('desk', 'office'),
    ] as const
    const [host] = peers
    const path = join(mesh.folder, 'guest.raw')
    const place = join(mesh.folder, 'place')
    await mesh.form(...peers)
    await buildGuestImage(path, { bytes: 32 * 1024 ** 2, randomBytes: 0, seed: 1 })
    const { job } = await mesh.ask<{ job: string }>(host, 'image.import', { name: 'guest', path })
    await finished(mesh, host, job)
    for (const line of [
      'vm create web --image guest --memory 32MiB',
      'vm protect web --every 10s --replica office',
      `vm backup web --to ${place} --plain --every 1m`,
    ])
      must(await mesh.godwit(host, line.split(' ')))

    const startedMs = performance.now()
    const readings: { atMs: number; mib: number[] }[] = []
    for (let atMs = 0; atMs < SOAK_MS * Math.max(...shares); atMs = performance.now() - startedMs) {
      for (const peer of peers) {
        await lookAround(mesh, peer)
        await (await get(peer, '/metrics')).text()
      }
      const mib = await Promise.all(peers.map(({ process }) => rssMib(process?.pid as number)))
      if (readings.push({ atMs, mib }) % 60 === 0)
        print(`${SOAK}, minute ${Math.round(atMs / 60_000)}: ${mib.map(Math.round).join(' and ')} MiB`)
      await sleep(LOOK_MS)
    }
    return shares.flatMap((share) =>
      ['host', 'holder'].flatMap((role, index) => {
        const name = `${SOAK} of ${(SOAK_MS * share) / 60_000} min, ${role}`
        /** The median of the tenth before it: collections make single readings jump. */
        const mibAt = (part: number): number =>
          median(
            readings
              .filter(({ atMs }) => atMs / (SOAK_MS * share) <= part && atMs / (SOAK_MS * share) > part - 0.1)
              .map(({ mib }) => mib[index] as number),
          )
        const goal = share === 1 ? { must: 3, aim: 0 } : {}
        return [
          lower(name, 'peer_rss_mib', mibAt(1), 'MiB'),
          lower(name, 'second_half_growth_percent', 100 * (mibAt(1) / mibAt(0.55) - 1), '%', goal),
        ]
      }),
    )
  } finally {
    await mesh.close()
  }
}
