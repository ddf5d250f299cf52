/** Rate limits for traffic with ordinary BitTorrent clients hold in every 5 s, within 10 %. */
import { copyFileSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import type { PublicationStatus } from '../../migration/torrent/gateway.ts'
import { toPromise } from '../../storage/images/answer-promise.ts'
import { content, open } from '../migration/gateway/support.ts'
import { aria2, missingClients, openTracker } from './clients.ts'
import { freePort } from '../free-port.ts'

const BYTES_PER_S = 5e6
const IMAGE_BYTES = 96 * 1024 ** 2
const WINDOW_MS = 5_000

const LONG = process.env['GODWIT_LONG'] === '1'
const withClients = LONG && missingClients() === undefined ? test.serial : test.serial.skip

type Seen = { readonly atMs: number; readonly bytes: number }

withClients('what aria2 fetches from here is held to the cap on what is sent', async (t) => {
  t.timeout(120_000)
  const gateway = await open(t)
  const path = join(gateway.folder, 'disk.raw')
  writeFileSync(path, content(IMAGE_BYTES, 3))
  const { torrent, address, infoHash } = await gateway.publish(await gateway.image(path), 'disk.raw')
  const tracker = await openTracker(t)
  await fetch(`${tracker.url}?peer_id=us&port=${address.split(':')[1]}`)
  gateway.shape({ up: BYTES_PER_S })

  const folder = folderIn(gateway.folder, 'aria2')
  aria2(t, torrent, { folder, home: folder, port: await freePort() }, [`--bt-tracker=${tracker.url}`])
  const seen: Seen[] = []
  while ((seen.at(-1)?.bytes ?? 0) < IMAGE_BYTES) {
    const all = await toPromise<PublicationStatus[]>((done) => gateway.gateway.publications(done))
    const bytes = all.find((each) => each.infoHash === infoHash)?.uploadedBytes ?? 0
    seen.push({ atMs: performance.now(), bytes })
    await sleep(50)
  }
  check(t, seen)
})

withClients('what comes from aria2 is held to the cap on what is taken in', async (t) => {
  t.timeout(120_000)
  const source = await open(t)
  const path = join(source.folder, 'disk.raw')
  writeFileSync(path, content(IMAGE_BYTES, 4))
  const { torrent } = await source.publish(await source.image(path), 'disk.raw')
  const folder = folderIn(source.folder, 'aria2')
  copyFileSync(path, join(folder, 'disk.raw'))
  const port = await freePort()
  aria2(t, torrent, { folder, home: folder, port })

  const gateway = await open(t)
  gateway.shape({ down: BYTES_PER_S })
  const seen: Seen[] = []
  await gateway.fetch({ source: torrent, peers: [`127.0.0.1:${port}`] }, ({ phase, wireBytes }) => {
    if (phase === 'fetching') seen.push({ atMs: performance.now(), bytes: wireBytes })
  })
  check(t, seen)
})

function folderIn(folder: string, name: string): string {
  const path = join(folder, name)
  mkdirSync(path)
  return path
}

/** From the first second after bytes flow until the last before they end. */
function check(t: ExecutionContext, seen: readonly Seen[]): void {
  const last = seen.at(-1)?.bytes ?? 0
  const flowing = seen.filter(({ bytes }) => bytes > BYTES_PER_S && bytes < last - BYTES_PER_S)
  const shares = flowing.flatMap(({ atMs, bytes }) => {
    const end = flowing.find((each) => each.atMs >= atMs + WINDOW_MS)
    return end === undefined ? [] : [((end.bytes - bytes) * 1_000) / (end.atMs - atMs) / BYTES_PER_S]
  })
  t.log(
    `${shares.length} windows, ${Math.min(...shares).toFixed(3)} to ${Math.max(...shares).toFixed(3)} of the cap`,
  )
  t.true(shares.length > 20)
  t.true(shares.every((share) => share > 0.9 && share < 1.1))
}
