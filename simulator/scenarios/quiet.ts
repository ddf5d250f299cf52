/**
 * Applies one fault after another to a mesh that has been idle for minutes, so that most peers are not connected. All
 * peers must show each fault in time, and no peer may ever show a reachable peer as gone. Commands go to sites without
 * a connection, and their effects must show everywhere. At the end the mesh must be as quiet as before.
 */
import { showVms } from '../../node/features/vms/list.ts'
import { KEEP_ALIVE_MS, MEETING_MS, UNUSED_MS } from '../../protocols/limits.ts'
import type { Outcome } from '../../protocols/outcome.ts'
import { totalOf } from '../../protocols/traffic.ts'
import { Guests } from '../checkers/guests.ts'
import { Cluster } from '../cluster.ts'
import { BASE_IMAGE, baseImages } from '../guest.ts'
import type { SimHost } from '../host.ts'
import { specNamed } from '../operators.ts'
import type { Random } from '../random.ts'
import { type Scenario, Violation } from '../scenario.ts'

const LOOK_MS = 500
const FAULTS_PER_SEED = 3
/**
 * The deadlines for showing a fault. Other sites must show a lost site within `site`, or within `metered` if the lost
 * site is metered. Every peer, including cut-off and metered peers, must have a correct view within `all`.
 */
const SHOWN_MS = { site: 30_000, metered: 180_000, all: 180_000 }
const HEALED_MS = 60_000
const CHANGE_SHOWN_MS = 10_000
/** The most traffic of an idle host: 0.5 GB in 30 days, or 0.3 GB for a metered host. */
const BYTES_PER_S_MAX = { typical: 193, metered: 116 }

/** A part of the scenario, written as a generator that yields the virtual milliseconds to wait. */
type Script = Generator<number, void>

/** The faults by name. Each function starts its fault, and returns a function that repairs it. */
const FAULTS: Readonly<Record<string, (cluster: Cluster, site: string, random: Random) => () => void>> = {
  'site cut off'({ network }, site) {
    network.cutSite(site)
    return () => network.heal(site)
  },
  'site without power': (cluster, site) => switchOff(cluster.hostsOf(site), 'cutPower'),
  'leader without power': (cluster) => switchOff([cluster.leader('mesh') ?? []].flat(), 'cutPower'),
  'peer killed': (cluster, site) => switchOff(cluster.hostsOf(site).slice(0, 1), 'kill'),
  'backbone cut'({ hosts, network }, _, random) {
    const sites = random.shuffle([...new Set(hosts.map(({ terms }) => terms.site))])
    network.cutLine('backbone', sites.slice(0, 2 + Math.floor((random() * sites.length) / 2)), false)
    return () => network.healLine('backbone')
  },
}

export const quiet: Scenario = {
  name: 'quiet',
  summary:
    'an idle mesh with few connections and some metered sites: faults and changes show in time, and it falls quiet again',
  virtualMs: 3_600_000,
  peers: 24,
  moments: [...Object.keys(FAULTS), 'metered site gone', 'command without a connection'],

  run(world, peers, moment) {
    const cluster = new Cluster(world, {
      sites: sitesOf(peers),
      memoryMiB: 16_384,
      images: baseImages(1, { chunks: 64, dataChunks: 8 }),
    })
    const guests = new Guests(cluster)
    const play = new Play(cluster, moment)
    const script = play.all()
    const next = (): void => {
      guests.check()
      const { done, value } = script.next()
      if (done === true) world.finish()
      else world.after(value, next)
    }
    cluster.resume(next)
    return {
      end() {
        if (script.next().done !== true) throw new Violation('quiet', 'the scenario did not come to its end')
      },
      counts: () => play.figures,
    }
  },
}

class Play {
  readonly figures: Record<string, number> = {}
  readonly #cluster: Cluster
  readonly #random: Random
  readonly #moment: (name: string) => void
  /** The pairs of hosts that cannot reach each other because of the latest fault. */
  #parted = new Set<string>()

  constructor(cluster: Cluster, moment: (name: string) => void) {
    this.#cluster = cluster
    this.#random = cluster.world.random('quiet')
    this.#moment = moment
  }

  *all(): Script {
    const first = this.#random.pick(this.#cluster.hosts)
    yield MEETING_MS
    yield* this.#ask(first, 'image.import', BASE_IMAGE)
    yield MEETING_MS
    yield* this.#ask(first, 'vm.create', { spec: specNamed('web'), start: true, dryRun: false })
    for (const name of this.#random.shuffle(Object.keys(FAULTS)).slice(0, FAULTS_PER_SEED)) {
      yield UNUSED_MS + MEETING_MS * (1 + this.#random())
      yield* this.#move()
      yield MEETING_MS
      yield* this.#fault(name)
    }
    yield UNUSED_MS + 2 * MEETING_MS
    // Excess traffic counts only if it is measured twice. Leadership may move once more, minutes after an election, and
    // a new leader dials the peers that could become voters.
    const excess = (yield* this.#excess()) && (yield* this.#excess())
    if (excess !== undefined) throw new Violation('quiet again', excess)
  }

  *#move(): Script {
    const { hosts } = this.#cluster
    const from = this.#hostOfVm()
    const [by, to] = this.#random.shuffle(hosts.filter(({ terms }) => terms.site !== from?.terms.site)) as [
      SimHost,
      SimHost,
    ]
    if (from?.peer?.transport.path(by.terms.id) === undefined) this.#moment('command without a connection')
    yield* this.#ask(by, 'vm.move', { name: 'web', to: to.terms.name, mode: 'auto' })
    yield* this.#until('moved', HEALED_MS, () =>
      this.#hostOfVm() === to ? undefined : 'web has not arrived',
    )
    yield* this.#until('change shown', CHANGE_SHOWN_MS, () => this.#wrongList('running'))
  }

  *#fault(name: string): Script {
    const cluster = this.#cluster
    const { site } = this.#random.pick(cluster.hosts).terms
    this.#moment(name)
    const repair = FAULTS[name]?.(cluster, site, this.#random)
    const pairs = cluster.hosts.flatMap((a) => cluster.hosts.map((b) => [a, b] as const))
    this.#parted = new Set(pairs.filter(([a, b]) => !this.#reaches(a, b)).map(([a, b]) => pairOf(a, b)))
    const isMetered = cluster.hostsOf(site).some(({ terms }) => terms.metered)
    if (name !== 'backbone cut') {
      const others = cluster.hosts.filter(({ terms }) => terms.site !== site)
      const isSlow = isMetered && name !== 'leader without power'
      if (isSlow) this.#moment('metered site gone')
      yield* this.#until(
        isSlow ? 'metered loss shown' : 'loss shown',
        isSlow ? SHOWN_MS.metered : SHOWN_MS.site,
        () => this.#wrongView(others),
      )
    }
    yield* this.#until(`${name}: shown by all`, SHOWN_MS.all, () => this.#wrongView(cluster.hosts))
    // Stopping the VM during the fault makes a change that some peers miss, and that no later gossip message (digest)
    // of the site repeats.
    const host = this.#hostOfVm()
    const stops = host !== undefined && cluster.hostsOf(host.terms.site).every(({ running }) => running)
    if (stops) yield* this.#ask(host, 'vm.stop', { name: 'web', kill: true })
    yield UNUSED_MS * this.#random()
    repair?.()
    yield* this.#until(
      'healed',
      HEALED_MS,
      () => this.#wrongView(cluster.hosts) ?? this.#wrongList(stops ? 'stopped' : 'running'),
    )
    yield MEETING_MS
    this.#parted.clear()
    if (stops) yield* this.#ask(this.#random.pick(cluster.hosts), 'vm.start', { name: 'web' })
  }

  *#excess(): Generator<number, string | undefined> {
    const { hosts, network } = this.#cluster
    const bytes = (): number[] =>
      hosts.map(({ peer }) => (peer ? totalOf(network.links.exchanged(peer.port)) : 0))
    const before = bytes()
    yield 2 * KEEP_ALIVE_MS
    const rates = bytes().map((now, at) => (500 * (now - (before[at] ?? 0))) / KEEP_ALIVE_MS)
    const leader = this.#cluster.leader('mesh')
    const voters = leader ? this.#cluster.voters('mesh', leader) : []
    const others = rates.filter((_, at) => !voters.includes(hosts[at] as SimHost)).toSorted((a, b) => a - b)
    const found = {
      typical: others[others.length >> 1] ?? 0,
      metered: Math.max(0, ...rates.filter((_, at) => hosts[at]?.terms.metered)),
    }
    for (const kind of ['typical', 'metered'] as const) {
      this.figures[`${kind} host: B/s`] = Math.round(found[kind])
      if (found[kind] > BYTES_PER_S_MAX[kind])
        return `a ${kind} host exchanges ${Math.round(found[kind])} B/s`
    }
    return undefined
  }

  *#ask(host: SimHost, method: string, params: object): Script {
    let answer: Outcome<unknown> | undefined
    this.#cluster.ask(host, method, params, (outcome) => (answer = outcome))
    yield* this.#until(method, CHANGE_SHOWN_MS, () =>
      answer?.ok === true ? undefined : `${host.terms.name} answers ${JSON.stringify(answer)}`,
    )
  }

  /**
   * Waits until `wrong` returns `undefined` instead of the description of a problem. Throws a violation of `rule` after
   * `mostMs`.
   */
  *#until(rule: string, mostMs: number, wrong: () => string | undefined): Script {
    for (let ms = 0; ; ms += LOOK_MS) {
      this.#checkNoFalseLoss()
      this.figures[`${rule}: s`] = Math.max(ms / 1_000, this.figures[`${rule}: s`] ?? 0)
      const what = wrong()
      if (what === undefined) return
      if (ms >= mostMs) throw new Violation(rule, `after ${mostMs / 1_000} s ${what}`)
      yield LOOK_MS
    }
  }

  #checkNoFalseLoss(): void {
    const { hosts } = this.#cluster
    for (const a of hosts)
      for (const b of hosts)
        if (
          a.node?.context.observation.liveness.silent.has(b.terms.id) === true &&
          !this.#parted.has(pairOf(a, b))
        )
          throw new Violation('no false loss', `${a.terms.name} shows ${b.terms.name} as gone`)
  }

  #wrongView(viewers: readonly SimHost[]): string | undefined {
    for (const a of viewers)
      for (const b of this.#cluster.hosts) {
        const state = a.node?.context.observation.liveness.stateOf(b.terms.id)
        if (a !== b && a.running && state !== (this.#reaches(a, b) ? 'alive' : 'unreachable'))
          return `${a.terms.name} shows ${b.terms.name} as ${state}`
      }
    return undefined
  }

  #wrongList(state: string): string | undefined {
    const site = this.#hostOfVm()?.terms.site
    for (const { node, terms } of this.#cluster.hosts) {
      const vms = node ? showVms(node.context) : []
      if (
        vms.length !== 1 ||
        vms.some((vm) => vm.state !== state || vm.stale || vm.site !== (site ?? vm.site))
      )
        return `${terms.name} lists ${vms.map((vm) => `${vm.site}/${vm.name} ${vm.state}${vm.stale ? ' (stale)' : ''}`).join(', ')}`
    }
    return undefined
  }

  #reaches(a: SimHost, b: SimHost): boolean {
    const { network } = this.#cluster
    const from = network.peer(a.terms.id)
    const to = network.peer(b.terms.id)
    return from !== undefined && to !== undefined && network.reaches(from.port, to.port)
  }

  #hostOfVm(): SimHost | undefined {
    return this.#cluster.hosts.find(({ hypervisor }) => hypervisor.runningGuests().length > 0)
  }
}

const pairOf = (a: SimHost, b: SimHost): string => `${a.terms.name} ${b.terms.name}`

function switchOff(hosts: readonly SimHost[], how: 'cutPower' | 'kill'): () => void {
  for (const host of hosts) host[how]()
  return () => hosts.forEach((host) => host.start())
}

/** Divides the peers into sites of one host. The second site has three hosts, and every fourth site is metered. */
function sitesOf(peers: number): { name: string; peers: number; metered: boolean }[] {
  const sites = []
  for (let n = 0, left = peers; left > 0; n++) {
    const hosts = n === 1 && left > 5 ? 3 : 1
    sites.push({ name: `site${n}`, peers: hosts, metered: n % 4 === 3 })
    left -= hosts
  }
  return sites
}
