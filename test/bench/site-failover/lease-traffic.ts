/**
 * Measures the traffic of a lease between sites in two ways. Picking out the packets of the renewals is exact, but would miss other
 * messages that an armed VM causes. The difference between armed and unarmed stretches misses nothing, but has the noise of the mesh.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { statSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { LINK, type Roles, type ThreeSites, VM } from '../../faults/failover/three-sites.ts'
import { ENV } from '../../lab/namespaces.ts'
import { lower, median, type Options, type Row } from '../bench.ts'

const TARGET = { must: 0.2, aim: 0.1 }
const MONTH_MS = 30 * 86_400_000
/** A replica is sent after a third of the rpo, and none may fall into the 22 minutes of the measurement. */
const RPO = '3h'
/** After a replica and a commit the mesh sends several times its idle traffic for about 20 s. */
const SETTLE_MS = 40_000
/**
 * The packets of a renewal pass within these times of the write to the fence file. The request leaves a round trip earlier, and TCP may
 * delay the last acknowledgement by 40 ms.
 */
const WINDOW_MS = { before: LINK.rttMs + 70, after: 70 }
const ETHERNET_HEADER_BYTES = 14

type Packet = { readonly atMs: number; readonly bytes: number }
/** The time of the write to the fence file, and the IP bytes of the packets around it. */
type Renewal = Packet

export async function leaseTraffic(
  sites: ThreeSites,
  { print, quick }: Options,
): Promise<{ rows: Row[]; note: string }> {
  const pairs = quick ? 1 : 4
  const stretchMs = quick ? 25_000 : 120_000
  const settleMs = quick ? 5_000 : SETTLE_MS
  const host = sites.peer(sites.tally.newest.host)
  const safeAt = async (): Promise<string | undefined> => (await sites.view(host))?.safeAt
  const stretches: { armedGB: number; unarmedGB: number; renewals: Renewal[] }[] = []
  for (let pair = 0; pair < pairs; pair++) {
    await sites.type(host, `vm protect ${VM} --replica hill --rpo ${RPO} --failover site`)
    const roles = await sites.armed()
    await sleep(settleMs)
    const replicaAt = await safeAt()
    const [armedGB, renewals] = await Promise.all([
      monthGB(sites, stretchMs),
      captureRenewals(sites, roles, stretchMs),
    ])
    if ((await sites.view(host))?.siteFailover?.state !== 'armed') throw new Error(`${VM} was disarmed`)
    await sites.type(host, `vm protect ${VM} --failover manual --yes`)
    await sites.untilView(host, 'to be disarmed', ({ siteFailover }) => siteFailover === undefined)
    await sleep(settleMs)
    const unarmedGB = await monthGB(sites, stretchMs)
    if ((await safeAt()) !== replicaAt) throw new Error('a replica was sent while the traffic was counted')
    const sizes = renewals.map(({ bytes }) => bytes).join(', ')
    print(
      `armed ${armedGB.toFixed(3)} GB a month, unarmed ${unarmedGB.toFixed(3)} GB; renewals of ${sizes} bytes`,
    )
    stretches.push({ armedGB, unarmedGB, renewals })
  }
  const bytes = median(stretches.flatMap(({ renewals }) => renewals.map((each) => each.bytes)))
  const intervalMs = mean(stretches.map(({ renewals }) => meanIntervalMs(renewals)))
  const added = stretches.map(({ armedGB, unarmedGB }) => armedGB - unarmedGB)
  const rows = [
    lower(
      'lease, packets of the renewals',
      'lease_gb_month',
      (bytes * MONTH_MS) / intervalMs / 1e9,
      'GB',
      TARGET,
    ),
    // A quick run does not wait for a quiet mesh, so its difference is mostly noise and has no target.
    lower('lease, armed less unarmed', 'lease_gb_month', mean(added), 'GB', quick ? {} : TARGET),
    lower('lease, the mesh without it', 'idle_gb_month', mean(stretches.map((each) => each.unarmedGB)), 'GB'),
  ]
  const note =
    `IP bytes in both directions, scaled to 30 days; the rpo is ${RPO}, and no replica is sent meanwhile. ` +
    `The packets of a renewal are those that tcpdump sees between host and holder from ${WINDOW_MS.before} ms before to ${WINDOW_MS.after} ms after the host extends the guest's fence: ` +
    `a median of ${bytes} bytes, every ${(intervalMs / 1_000).toFixed(2)} s. ` +
    `Armed less unarmed counts all that the three sites send over the WAN, in alternating stretches of ${stretchMs / 1_000} s, ` +
    `whose differences were ${added.map((gb) => gb.toFixed(3)).join(', ')} GB.`
  return { rows, note }
}

/** Returns the GB that would cross the WAN in 30 days at the rate of the next `stretchMs`. Each packet is counted at its sender. */
async function monthGB({ lab }: ThreeSites, stretchMs: number): Promise<number> {
  const sentBytes = async (): Promise<number> =>
    Object.values(await lab.stats()).reduce((sum, { out }) => sum + out.bytes, 0)
  const before = await sentBytes()
  const startedMs = performance.now()
  await sleep(stretchMs)
  const bytes = (await sentBytes()) - before
  return (bytes * MONTH_MS) / (performance.now() - startedMs) / 1e9
}

/** Captures the packets between host and holder for about `stretchMs`, and returns the renewals of that time. */
async function captureRenewals(
  sites: ThreeSites,
  { holder, host }: Roles,
  stretchMs: number,
): Promise<Renewal[]> {
  const filter = `ip host ${sites.lab.address(holder.site, holder.name)}`
  const flags = '-i eth0 -n -q -e -tt -l --immediate-mode'.split(' ')
  const [program, ...args] = [...host.prefix, 'tcpdump', ...flags, filter]
  const tcpdump = spawn(program, args, { env: ENV, stdio: ['ignore', 'pipe', 'ignore'] })
  const closed = once(tcpdump, 'close')
  let text = ''
  tcpdump.stdout.setEncoding('utf8').on('data', (piece: string) => (text += piece))
  const times: number[] = []
  try {
    for (const endMs = Date.now() + stretchMs; Date.now() < endMs;) {
      await sites.renewed(host)
      times.push(statSync(sites.folderOn(host).file('fence')).mtimeMs)
    }
    await sleep(2 * WINDOW_MS.after)
  } finally {
    tcpdump.kill()
    await closed
  }
  const packets = packetsIn(text)
  if (packets.length === 0) throw new Error('tcpdump has captured nothing; is it installed?')
  // The first renewal may have begun before the capture.
  return times.slice(1).map((atMs) => ({
    atMs,
    bytes: packets
      .filter((each) => each.atMs >= atMs - WINDOW_MS.before && each.atMs <= atMs + WINDOW_MS.after)
      .reduce((sum, { bytes }) => sum + bytes, 0),
  }))
}

const packetsIn = (text: string): Packet[] =>
  Array.from(text.matchAll(/^(\d+\.\d+) .*? length (\d+):/gm), ([, seconds, frameBytes]) => ({
    atMs: Number(seconds) * 1_000,
    bytes: Number(frameBytes) - ETHERNET_HEADER_BYTES,
  }))

const meanIntervalMs = (renewals: readonly Renewal[]): number =>
  ((renewals.at(-1)?.atMs ?? NaN) - (renewals[0]?.atMs ?? NaN)) / (renewals.length - 1)

const mean = (values: readonly number[]): number =>
  values.reduce((sum, each) => sum + each, 0) / values.length
