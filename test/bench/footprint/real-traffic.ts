/**
 * What idle sites of real peers exchange, by the counters of their routers' interfaces; beside it what the peers count, and what the
 * simulator says of the same mesh. Then how soon a loss is noticed. Each site has an image and runs a halted guest.
 */
import { execFileSync } from 'node:child_process'
import { appendFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { PeerView, StatusView } from '../../../node/rpc/views.ts'
import { type ByPurpose, byPurpose, PURPOSES, totalOf } from '../../../protocols/traffic.ts'
import { Mesh, must, type Peer } from '../../e2e/support.ts'
import { type Lab, openLab } from '../../lab/lab.ts'
import { type Bench, lower, type Row } from '../bench.ts'
import {
  GOALS,
  idleScene,
  type IdleSite,
  LINK,
  partsText,
  ranked,
  type Times,
  timesText,
  WAIT_MS_MAX,
} from './simulated-traffic.ts'

export const THREE_SITES = 'real, 3 sites'
export const EIGHT_SITES = 'real, 8 sites'

type Goal = Pick<Row, 'must' | 'aim'>
type Site = IdleSite & {
  /** Its router drops dials to its peer, as a NAT does. */
  readonly isClosed?: true
  /** Its figures are rows. */
  readonly shown?: { readonly as: string; readonly goal?: Goal }
}
type Setting = { readonly name: string; readonly sites: readonly Site[]; readonly times: Times }
type Running = { readonly lab: Lab; readonly mesh: Mesh }
type Counts = { readonly atMs: number; readonly wire: number; readonly own: ByPurpose }

const QUICK: Times = { settleMs: 10_000, idleMs: 15_000 }
const MONTH_MS = 30 * 86_400_000
const ETHERNET_BYTES = 14
/** cli; hlt; jmp back to hlt */
const HALT = [0xfa, 0xf4, 0xeb, 0xfd]

export const threeSites = benchOf(
  {
    name: THREE_SITES,
    sites: [
      { name: 'harbour', hosts: 1 },
      { name: 'hill', hosts: 1 },
      { name: 'mast', hosts: 1, noVote: true, shown: { as: 'without a vote', goal: { must: 1, aim: 0.3 } } },
    ],
    times: { settleMs: 120_000, idleMs: 180_000 },
  },
  async (running) => [lower(THREE_SITES, 'lost_shown_s', await shownS(running, 'mast'), 's', GOALS.shown)],
)

export const eightSites = benchOf(
  {
    name: EIGHT_SITES,
    sites: [
      { name: 'harbour', hosts: 2 },
      ...['hill', 'moor', 'dale', 'ford'].map((name) => ({ name, hosts: 1 })),
      { name: 'mast', hosts: 1, noVote: true, shown: { as: 'without a vote', goal: GOALS.typical } },
      {
        name: 'shop',
        hosts: 1,
        noVote: true,
        isClosed: true,
        shown: { as: 'cannot be dialled', goal: GOALS.typical },
      },
      { name: 'ship', hosts: 1, isMetered: true, shown: { as: 'metered', goal: GOALS.metered } },
    ],
    times: { settleMs: 300_000, idleMs: 300_000 },
  },
  async (running) => [
    lower(`${EIGHT_SITES}, metered`, 'lost_shown_s', await shownS(running, 'ship'), 's', GOALS.meteredShown),
    lower(EIGHT_SITES, 'leaderless_ms', await leaderlessMs(running), 'ms', GOALS.leader),
  ],
)

function benchOf({ name, sites, times: full }: Setting, losses: (running: Running) => Promise<Row[]>): Bench {
  return async ({ print, quick }) => {
    const times = quick ? QUICK : full
    const { months } = idleScene(sites, times)
    const lab = await openLab({
      ...LINK,
      sites: sites.map((site) => ({ name: site.name, peers: hostsOf(site) })),
    })
    const running = { lab, mesh: new Mesh() }
    try {
      if (lab.link === 'loopback') return { rows: [], note: `${name}: ${lab.why}`, impossible: true }
      await form(running, sites)
      print(`${name}: formed; ${timesText(times)}`)
      await sleep(times.settleMs)
      const measured = await Promise.all(sites.map((site) => monthOf(running, site, times.idleMs)))
      const rows = measured.flatMap(({ own, site, wire }) => {
        const simulated = months.get(site.name) ?? byPurpose()
        print(
          `${site.name}: ${wire.toFixed(3)} GB\n  counted   ${partsText(own)}\n  simulated ${partsText(simulated)}`,
        )
        return rowsOf(name, site, { own, simulated, wire })
      })
      // Another site may lead in the simulator.
      const busiest = measured.reduce((a, b) => (b.wire > a.wire ? b : a))
      const shown = { as: 'busiest', goal: GOALS.busiest }
      rows.push(...rowsOf(name, { ...busiest.site, shown }, { ...busiest, simulated: ranked(months, 1) }))
      return {
        rows: [...rows, ...(await losses(running))],
        note: `${name}: netns+${lab.link}, ${timesText(times)}`,
      }
    } finally {
      await running.mesh.close()
      await lab.close()
    }
  }
}

function rowsOf(
  setting: string,
  site: Site,
  { own, simulated, wire }: { own: ByPurpose; simulated: ByPurpose; wire: number },
): Row[] {
  if (site.shown === undefined) return []
  const name = `${setting}, ${site.shown.as}`
  const error = (gb: ByPurpose): number => Math.abs(totalOf(gb) / wire - 1)
  return [
    lower(name, 'idle_gb_month', wire, 'GB', site.shown.goal),
    ...PURPOSES.filter((each) => own[each] > 0).map((each) =>
      lower(`${name}: ${each}`, 'counted_gb_month', own[each], 'GB'),
    ),
    lower(name, 'counted_error', error(own), 'ratio', { must: 0.1 }),
    lower(name, 'simulated_over_real', totalOf(simulated) / wire, 'ratio'),
    // The simulator has no relays.
    lower(name, 'simulated_error', error(simulated), 'ratio', site.isClosed ? {} : { must: 0.2 }),
  ]
}

const hostsOf = ({ hosts, name }: Site): string[] =>
  Array.from({ length: hosts }, (_, n) => `${name}-${n + 1}`)

async function form({ lab, mesh }: Running, sites: readonly Site[]): Promise<void> {
  for (const site of sites)
    for (const host of hostsOf(site)) {
      const place = { address: lab.address(site.name, host), prefix: lab.exec(site.name, host) }
      const { config, ports } = await mesh.peer(host, site.name, { ...place, driver: 'tcg' })
      if (site.noVote) appendFileSync(config, 'raft: { vote: false }\n')
      if (site.isMetered) appendFileSync(config, 'metered: true\n')
      if (site.isClosed) atRouter(lab, site, `rule add iif wan0 ipproto tcp dport ${ports.listen} blackhole`)
    }
  await mesh.form(...mesh.peers)
  const disk = Buffer.alloc(1024 ** 2)
  const file = join(mesh.folder, 'halt.raw')
  disk.set(HALT)
  disk.writeUInt16LE(0xaa55, 510)
  writeFileSync(file, disk)
  for (const peer of mesh.peers.filter(({ name }) => name.endsWith('-1'))) {
    must(await mesh.godwit(peer, ['image', 'import', 'halt', file]))
    must(await mesh.godwit(peer, ['vm', 'create', 'shop', '--image', 'halt', '--memory', '32M']))
  }
}

/** Runs `ip` in the namespace of the site's router (lab/topology.ts). */
function atRouter(lab: Lab, { name }: Site, command: string): string {
  const router =
    lab
      .exec(name, `${name}-1`)
      .at(-1)
      ?.replace(/\.[^.]+$/, '') ?? ''
  return execFileSync('ip', ['-n', router, ...command.split(' ')], { encoding: 'utf8' })
}

/** In GB. */
async function monthOf(
  running: Running,
  site: Site,
  idleMs: number,
): Promise<{ site: Site; wire: number; own: ByPurpose }> {
  const before = await countsOf(running, site)
  await sleep(idleMs)
  const after = await countsOf(running, site)
  const scale = MONTH_MS / (after.atMs - before.atMs) / 1e9
  return {
    site,
    wire: (after.wire - before.wire) * scale,
    own: byPurpose((each) => (after.own[each] - before.own[each]) * scale),
  }
}

async function countsOf({ lab, mesh }: Running, site: Site): Promise<Counts> {
  type Device = { link_type: string; stats64: Record<'rx' | 'tx', { bytes: number; packets: number }> }
  const hosts = await statusOf(
    mesh,
    mesh.peers.filter((peer) => peer.site === site.name),
  )
  const [
    {
      link_type: type,
      stats64: { rx, tx },
    },
  ] = JSON.parse(atRouter(lab, site, '-s -j link show wan0')) as [Device]
  return {
    atMs: performance.now(),
    wire: rx.bytes + tx.bytes - (type === 'ether' ? ETHERNET_BYTES * (rx.packets + tx.packets) : 0),
    own: byPurpose((each) => hosts.reduce((sum, { traffic }) => sum + (traffic?.ownBytes[each] ?? 0), 0)),
  }
}

const statusOf = (mesh: Mesh, peers: readonly Peer[]): Promise<StatusView[]> =>
  Promise.all(peers.map((peer) => mesh.ask<StatusView>(peer, 'status')))

/** Cuts a site off, until the peers of all others list its own as unreachable. */
async function shownS({ lab, mesh }: Running, site: string): Promise<number | null> {
  const others = mesh.peers.filter((peer) => peer.site !== site)
  await lab.down(site)
  const ms = await msUntil(500, async () => {
    const lists = await Promise.all(others.map((peer) => mesh.ask<PeerView[]>(peer, 'peer.list')))
    return lists
      .flat()
      .every((peer) => peer.site !== site || peer.state === 'unreachable' || peer.state === 'lost')
  })
  return ms && ms / 1_000
}

/** The leader dies as without power: no connection is closed. */
async function leaderlessMs({ mesh }: Running): Promise<number | null> {
  const leads = ({ groups }: StatusView): boolean =>
    groups.some(({ group, role }) => group === 'mesh' && role === 'leader')
  const leader = mesh.peers[(await statusOf(mesh, mesh.peers)).findIndex(leads)]
  if (leader === undefined) return null
  const others = mesh.peers.filter((peer) => peer !== leader)
  execFileSync('ip', ['-n', leader.prefix.at(-1) ?? '', 'link', 'set', 'eth0', 'down'])
  await mesh.kill(leader)
  return msUntil(100, async () => (await statusOf(mesh, others)).some(leads))
}

async function msUntil(stepMs: number, holds: () => Promise<boolean>): Promise<number | null> {
  const startedMs = performance.now()
  while (!(await holds())) {
    if (performance.now() - startedMs > WAIT_MS_MAX) return null
    await sleep(stepMs)
  }
  return performance.now() - startedMs
}
