/** What idle sites exchange in meshes too large for one machine, and how soon such a mesh notices a loss. Each site runs a VM. */
import { type ByPurpose, byPurpose, PURPOSES, totalOf } from '../../../protocols/traffic.ts'
import { Scene } from '../../../simulator/study/scene.ts'
import { Traffic } from '../../../simulator/study/traffic.ts'
import { meshLeader, seesAllGone } from '../../../simulator/study/watch.ts'
import { type Bench, lower, type Row } from '../bench.ts'

export const FORTY_SITES = 'simulated, 40 sites'
export const FOUR_HUNDRED_SITES = 'simulated, 400 sites'

export type IdleSite = {
  readonly name: string
  readonly hosts: number
  readonly isMetered?: boolean
  readonly noVote?: boolean
}
export type Times = { readonly settleMs: number; readonly idleMs: number }

export const GOALS = {
  typical: { must: 2, aim: 0.5 },
  metered: { must: 0.3, aim: 0.1 },
  busiest: { must: 30, aim: 5 },
  shown: { must: 30, aim: 15 },
  meteredShown: { must: 180, aim: 60 },
  leader: { must: 5_000, aim: 2_000 },
}
export const LINK = { rateMbit: 20, rttMs: 40 }
/** Longer than every goal. */
export const WAIT_MS_MAX = 300_000
const TIMES: Times = { settleMs: 300_000, idleMs: 600_000 }
const QUICK: Times = { settleMs: 30_000, idleMs: 30_000 }
const LARGE = 'site-0'
const METERED = 'site-1'

export const fortySites: Bench = async ({ quick, print }) => {
  const times = quick ? QUICK : TIMES
  const { scene, months } = idleScene(sitesOf(40), times)
  const { cluster } = scene
  const voting = (): string[] => {
    const leader = meshLeader(scene)
    return leader ? cluster.voters('mesh', leader).map(({ terms }) => terms.site) : []
  }
  const role =
    meshLeader(scene)?.terms.site === LARGE ? 'leads' : voting().includes(LARGE) ? 'votes' : 'has no vote'
  const rows = (
    [
      ['typical', ranked(months, 0.5)],
      ['metered', months.get(METERED) ?? byPurpose()],
      ['busiest', ranked(months, 1)],
    ] as const
  ).map(([which, month]): Row => {
    print(`${which}: ${partsText(month)}`)
    return lower(`${FORTY_SITES}, ${which}`, 'idle_gb_month', totalOf(month), 'GB', GOALS[which])
  })
  const shownS = (site: string): number | null => {
    cluster.network.cutSite(site)
    const ms = scene.until(() => seesAllGone(scene), WAIT_MS_MAX, 500)
    cluster.network.heal(site)
    scene.rest(times.settleMs)
    return ms === undefined ? null : ms / 1_000
  }
  const plain = [...months.keys()].findLast((site) => !voting().includes(site)) ?? ''
  rows.push(
    lower(FORTY_SITES, 'lost_shown_s', shownS(plain), 's', GOALS.shown),
    lower(`${FORTY_SITES}, metered`, 'lost_shown_s', shownS(METERED), 's', GOALS.meteredShown),
  )
  meshLeader(scene)?.cutPower()
  const leaderlessMs = scene.until(() => meshLeader(scene) !== undefined, WAIT_MS_MAX, 20) ?? null
  rows.push(lower(FORTY_SITES, 'leaderless_ms', leaderlessMs, 'ms', GOALS.leader))
  return { rows, note: `${FORTY_SITES}: ${timesText(times)}, the site with three hosts ${role}` }
}

export const fourHundredSites: Bench = async ({ print, quick }) => {
  const times = quick ? QUICK : TIMES
  const [few = 0, many = 0] = [40, 400].map((count) => {
    const typical = ranked(idleScene(sitesOf(count), times).months, 0.5)
    print(`typical among ${count}: ${partsText(typical)}`)
    return totalOf(typical)
  })
  const name = `${FOUR_HUNDRED_SITES}, typical`
  return {
    rows: [
      lower(name, 'idle_gb_month', many, 'GB'),
      lower(name, 'idle_400_over_40', many / few, 'ratio', { must: 2, aim: 1.2 }),
    ],
    note: `${FOUR_HUNDRED_SITES}: ${timesText(times)}`,
  }
}

const sitesOf = (count: number): IdleSite[] =>
  Array.from({ length: count }, (_, n) => `site-${n}`).map((name) => ({
    name,
    hosts: name === LARGE ? 3 : 1,
    isMetered: name === METERED,
  }))

/** `months`: GB in 30 days, by site. */
export function idleScene(
  sites: readonly IdleSite[],
  { idleMs, settleMs }: Times,
  formed: (scene: Scene) => void = () => {},
): { scene: Scene; months: Map<string, ByPurpose> } {
  const sizes = { area: '', upMbit: LINK.rateMbit, downMbit: LINK.rateMbit, cpus: 8, memoryMiB: 512 }
  const plan = {
    name: 'idle',
    sites: sites.map(({ hosts, isMetered, name }) => ({
      ...sizes,
      name,
      peers: hosts,
      ...(isMetered && { metered: isMetered }),
    })),
    roundTripMs: sites.map((a) => sites.map((b) => (a === b ? 0 : LINK.rttMs))),
    jitter: 0.05,
    loss: [],
    lines: [],
    images: [],
    events: [],
    vms: sites.map(({ name }) => ({ name: 'shop', site: name, memoryMiB: 32, image: '' })),
  }
  const scene = new Scene(plan, 1)
  // A plan has no key for `raft.vote`.
  for (const { name, noVote = false } of sites)
    for (const { terms } of scene.cluster.hostsOf(name)) Object.assign(terms, { noVote })
  scene.form([])
  formed(scene)
  // Without the scene's checks after each event, which take most of the time in a large mesh.
  const { world } = scene
  world.run(world.nowMs + settleMs)
  const traffic = new Traffic(scene)
  world.run(world.nowMs + idleMs)
  const inGB = (mb: ByPurpose): ByPurpose => byPurpose((purpose) => mb[purpose] / 1_000)
  return { scene, months: new Map(sites.map(({ name }) => [name, inGB(traffic.monthMB(name))])) }
}

/** From 0, the quietest site, to 1. */
export function ranked(months: ReadonlyMap<string, ByPurpose>, rank: number): ByPurpose {
  const sorted = [...months.values()].toSorted((a, b) => totalOf(a) - totalOf(b))
  return sorted[Math.round(rank * (sorted.length - 1))] ?? byPurpose()
}

export function partsText(gb: ByPurpose): string {
  const parts = PURPOSES.filter((each) => gb[each] > 0).map((each) => `${each} ${gb[each].toFixed(3)}`)
  return `${totalOf(gb).toFixed(3)} GB (${parts.join(', ')})`
}

export const timesText = ({ idleMs, settleMs }: Times): string =>
  `${idleMs / 1_000} s idle after ${settleMs / 1_000} s`
