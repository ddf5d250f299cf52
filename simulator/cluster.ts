/**
 * A simulated cluster: hosts that run peers, grouped in sites. The mesh forms as operators form it (init, tokens,
 * joins), or with three founders, which only a simulation can have. Then a scenario takes over. After every event
 * `one-owner` is checked.
 */
import { type Routine, Runner } from '../node/base/routine.ts'
import { type Answer, type Method, OPERATIONS } from '../node/rpc/operations.ts'
import { BASELINE_LEVEL, FEATURE_LEVEL } from '../protocols/features.ts'
import { firstMembers, foundingOps, MESH_GROUP, siteGroupOf } from '../node/state/genesis.ts'
import type { Failure } from '../protocols/errors.ts'
import { newSiteId, newUlid } from '../protocols/ids.ts'
import { votersOf } from '../protocols/raft/configuration.ts'
import { peerOf } from '../protocols/raft/member.ts'
import { initialLogs } from '../node/cluster/data-folder/initial-logs.ts'
import { type JoinAttempts, mayHaveAdmitted, withAttempt } from '../node/cluster/data-folder/join-attempts.ts'
import { decodeToken, type Token } from '../protocols/join/token.ts'
import { type Done, must, ok } from '../protocols/outcome.ts'
import type { Identity } from '../storage/records.ts'
import { SimPlaces } from './places.ts'
import { formedMesh } from './formed-mesh.ts'
import type { SimGuestImage } from './guest.ts'
import { type HostTerms, knownPeers, SimHost } from './host.ts'
import { type NetworkOptions, SimNetwork } from './network/network.ts'
import { type Random, random } from './random.ts'
import type { World } from './world.ts'

export type ClusterTerms = {
  readonly sites: readonly SiteTerms[]
  /** The CPUs of each host whose site does not set its own number; 8 by default. */
  readonly cpus?: number
  readonly memoryMiB: number
  readonly images: ReadonlyMap<string, SimGuestImage>
  readonly network?: Partial<NetworkOptions>
  /**
   * The number of peers of the first site that found the mesh together, as voters of the mesh's group and of the
   * site's; 1 by default.
   */
  readonly founders?: number
  /**
   * Returns the peer id and sealing key for a host's name. Commands can seal secrets only with `realKeys` of
   * peer-keys.ts.
   */
  readonly keysOf?: (name: string) => Pick<HostTerms, 'id' | 'sealing'>
}

type SiteTerms = {
  readonly name: string
  readonly peers: number
  /** The number of the site's peers that are witnesses. They are the last peers of the site. */
  readonly witnesses?: number
  readonly uplink?: string
  readonly metered?: boolean
  /** The highest feature level to which the site's peers agree. */
  readonly levelMax?: number
  readonly cpus?: number
  readonly memoryMiB?: number
}

export type GroupName = 'mesh' | 'site'

const KNOCK_MS = 5_000
const AGAIN_MS = 500
/** The time between the joins of two hosts, and the longest wait for a new mesh's feature level. */
const STAGGER_MS = 20
const LEVEL_MS = 2_000

export class Cluster {
  readonly world: World
  readonly network: SimNetwork
  hosts: readonly SimHost[] = []
  /** The hosts that found the mesh. They are the first voters of the mesh's group and of the first site's group. */
  readonly founders: readonly SimHost[]
  /** Files that every host has, by path. */
  readonly images: Map<string, SimGuestImage>
  /** The folders and buckets with backups, which every host reaches. */
  readonly places = new SimPlaces()
  readonly #random: Random
  /** The number of peers that have joined and started. */
  formed = 0

  constructor(
    world: World,
    { sites, cpus = 8, memoryMiB, images, network, founders = 1, keysOf }: ClusterTerms,
  ) {
    this.world = world
    this.images = new Map(images)
    this.network = new SimNetwork(world, network)
    this.#random = world.random('cluster')
    for (const site of sites) {
      for (let n = 1; n <= site.peers; n++) {
        const terms = {
          id: peerIdOf(this.hosts.length),
          name: `${site.name}-${n}`,
          site: site.name,
          cpus: site.cpus ?? cpus,
          memoryMiB: site.memoryMiB ?? memoryMiB,
          diskBytes: 2 ** 40,
          ...(n > site.peers - (site.witnesses ?? 0) && { cpus: 0, memoryMiB: 0, diskBytes: 0 }),
          ...(site.uplink !== undefined && { uplink: site.uplink }),
          ...(site.metered === true && { metered: true }),
          ...(site.levelMax !== undefined && { levelMax: site.levelMax }),
          ...keysOf?.(`${site.name}-${n}`),
        }
        this.add(terms)
      }
    }
    this.founders = this.hosts.slice(0, Math.min(founders, sites[0]?.peers ?? 0))
  }

  add(terms: HostTerms): SimHost {
    const host = new SimHost(this.world, this.network, terms, this.images, this.places)
    this.hosts = [...this.hosts, host]
    return host
  }

  host(name: string): SimHost {
    const host = this.hosts.find(({ terms }) => terms.name === name)
    if (host === undefined) throw new Error(`no host ${name}`)
    return host
  }

  hostsOf(site: string): SimHost[] {
    return this.hosts.filter(({ terms }) => terms.site === site)
  }

  /** The host that leads the mesh's group, or the group of the founders' site. */
  leader(group: GroupName): SimHost | undefined {
    const led = this.#groupHosts(group).flatMap((host) => {
      const { role, term } = host.node?.context.agreement[group].status() ?? { role: 'follower', term: 0 }
      return role === 'leader' ? [{ host, term }] : []
    })
    return led.toSorted((a, b) => b.term - a.term)[0]?.host
  }

  /** The hosts of the group's voters, as `leader` knows them. */
  voters(group: GroupName, leader: SimHost): SimHost[] {
    const status = leader.node?.context.agreement[group].status()
    const peers = new Set(status === undefined ? [] : votersOf(status.configuration).map(peerOf))
    return this.#groupHosts(group).filter(({ terms }) => peers.has(terms.id))
  }

  #groupHosts(group: GroupName): readonly SimHost[] {
    return group === 'mesh' ? this.hosts : this.hostsOf(this.founders[0]?.terms.site ?? '')
  }

  /**
   * Forms the mesh: the founders create it, and the other hosts join a few at a time. Each host retries until it has
   * joined.
   */
  form(done: () => void): void {
    const [first] = this.founders
    if (first === undefined) return done()
    const others = this.hosts.slice(this.founders.length)
    const genesis = this.#genesis(first)
    const peers = this.founders.map(({ terms }) => terms.id)
    const logs = [MESH_GROUP, siteGroupOf(genesis)].map((group) => ({
      group,
      voters: firstMembers(peers, this.#random),
    }))
    // A new mesh holds its first tokens until it has the baseline. The hosts wait for that here, to keep their order.
    const invite = (leftMs: number): void => {
      if (leftMs > 0 && (first.node?.context.agreement.mesh.level ?? 0) < BASELINE_LEVEL)
        return void this.world.after(STAGGER_MS, () => invite(leftMs - STAGGER_MS))
      others.forEach((host, index) =>
        this.world.after(STAGGER_MS * index, () => this.join(host, first, joined)),
      )
    }
    const joined = (): void => {
      this.formed++
      if (this.formed === this.founders.length && others.length > 0) invite(LEVEL_MS)
      if (this.formed === this.hosts.length) done()
    }
    for (const host of this.founders) {
      const { id, name } = host.terms
      host.identity = { ...genesis, peer: id, peerName: name }
      const first = logs.flatMap(({ group, voters }) => {
        const member = voters.find((each) => peerOf(each) === id) as string
        return foundingOps(group, member, voters)
      })
      host.remember(
        knownPeers(genesis.founders.map(({ peer, addresses }) => ({ id: peer, addresses }))),
        first,
      )
      host.start(joined)
    }
  }

  /** Starts the hosts of a mesh that has formed before. `done` is called when all peers are ready. */
  resume(done: () => void): void {
    const joining = this.hosts.map((host) => ({
      peer: host.terms.id,
      peerName: host.terms.name,
      siteName: host.terms.site,
      addresses: host.plug().transport.addresses(),
      metered: host.terms.metered === true,
    }))
    const [first, ...others] = joining
    if (first === undefined) return done()
    const known = knownPeers(joining.map(({ peer, addresses }) => ({ id: peer, addresses })))
    const mesh = formedMesh([first, ...others], 1_800_000_000_000, this.#random)
    for (const [n, host] of this.hosts.entries()) {
      const { identity, first } = mesh[n] as (typeof mesh)[number]
      host.identity = identity
      host.remember(known, first())
      host.start(() => {
        this.formed++
        if (this.formed === this.hosts.length) done()
      })
    }
  }

  /** Returns the part of a peer's identity that all founders share. */
  #genesis({ terms }: SimHost): Omit<Identity, 'peer' | 'peerName'> & Required<Pick<Identity, 'founders'>> {
    return {
      format: 1,
      mesh: newUlid(1_800_000_000_000, this.#random),
      site: newSiteId(this.#random),
      siteName: terms.site,
      founds: true,
      founders: this.founders.map((host) => ({
        peer: host.terms.id,
        peerName: host.terms.name,
        addresses: host.plug().transport.addresses().slice(0, 16),
      })),
    }
  }

  ask<T>(host: SimHost, method: string, params: object, done: Done<T> = () => {}): void {
    const { node } = host
    if (node === undefined) {
      const failure: Failure = { code: 'DAEMON_UNREACHABLE', socket: host.terms.name }
      return void this.world.after(1, () => done({ ok: false, failure }))
    }
    node.ask(method, params, done as Done<unknown>)
  }

  /** Calls an operation like `ask`, but first fills in the default parameters as the control socket does. */
  type<M extends Method>(host: SimHost, method: M, params: object, done?: Done<Answer<M>>): void {
    this.ask(host, method, OPERATIONS[method].params.parse(params) as object, done)
  }

  /** Runs a script of a scenario. Whatever it throws fails the seed. */
  run(script: Routine): void {
    new Runner(this.world.clock()).run(script, must)
  }

  /**
   * Cuts the links between `host` and the other hosts in `from`.
   * @returns A function that restores the links.
   */
  cutOff(host: SimHost, from = this.hosts): () => void {
    const others = from.filter((each) => each !== host)
    for (const { terms } of others) this.network.cut(host.terms.id, terms.id)
    return () => others.forEach(({ terms }) => this.network.healPair(host.terms.id, terms.id))
  }

  /**
   * Cuts the path between two sites. Both still reach all other sites.
   * @returns A function that restores the path.
   */
  cutPath(site: string, other: string): () => void {
    const mends = this.hostsOf(site).map((host) => this.cutOff(host, this.hostsOf(other)))
    return () => mends.forEach((mend) => mend())
  }

  /** Calls `done` once a host shows that the job has ended. It waits for a host that is down. */
  awaitJob(id: string, lookMs: number, done: (hasSucceeded: boolean) => void): void {
    const state = this.hosts.map(({ node }) => node?.context.jobs.get(id)).find(Boolean)?.state
    if (state === 'done' || state === 'failed' || state === 'cancelled') done(state === 'done')
    else this.world.after(lookMs, () => this.awaitJob(id, lookMs, done))
  }

  /**
   * Joins a host to the mesh and starts it. It runs `token create` at `by` and `join` at `host`, and retries with a new
   * token until the join succeeds.
   */
  join(host: SimHost, by: SimHost, done: () => void, attempts: JoinAttempts = { unanswered: [] }): void {
    const again = (now = attempts): void =>
      void this.world.after(AGAIN_MS, () => this.join(host, by, done, now))
    // If the mesh gives new sites only limited trust, a host can join a site only with a token that names that site.
    // Otherwise a site that the host founds is trusted.
    const limitsAll = by.node?.context.agreement.mesh.state.newSites !== undefined
    const order = limitsAll ? { site: host.terms.site } : { site: '', limited: false }
    this.ask<{ token: string }>(by, 'token.create', { ...order, expiryMs: 600_000 }, (made) => {
      if (!made.ok) return again()
      const token = must(decodeToken(made.value.token))
      this.joinWith(host, token, attempts, (joined) => {
        if (joined.ok) done()
        else again(mayHaveAdmitted(joined.failure) ? withAttempt(attempts, token.id) : attempts)
      })
    })
  }

  /** Makes one attempt to join through the issuer of a token, and starts the host if it succeeds. */
  joinWith(host: SimHost, token: Token, { unanswered }: JoinAttempts, done: Done<undefined>): void {
    const { id: tokenId, issuer, name = host.terms.name, secret, site = host.terms.site } = token
    const { joinListener, transport } = host.plug()
    const terms = { version: 1 as const, level: FEATURE_LEVEL, unanswered }
    const hello = { tokenId, secret, name, site, addresses: transport.addresses(), ...terms }
    const start = (): void => host.start(() => done(ok(undefined)))
    joinListener.knock(issuer, hello, KNOCK_MS, (welcome) => {
      if (!welcome.ok) return done(welcome)
      const { meshId, siteId, founder, peers } = welcome.value
      const known = host.identity
      host.identity = {
        format: 1,
        mesh: meshId,
        peer: host.terms.id,
        peerName: name,
        site: siteId,
        siteName: site,
        founds: false,
      }
      const around = { foundsSite: founder, dice: this.#random, wallMs: this.world.clock().wallMs() }
      const logs = initialLogs(host.store, known, host.identity, around)
      if (known === undefined) {
        host.remember(knownPeers(peers), logs)
        return start()
      }
      // A host that rejoins after its removal keeps its store, which has its grants.
      host.store.write(logs, true, () => {
        host.store = host.store.reopen()
        start()
      })
    })
  }
}

/** Divides peers evenly into at least two sites of about `sitePeers` peers each. */
export function evenSites(peers: number, sitePeers: number): SiteTerms[] {
  const count = Math.max(2, Math.round(peers / sitePeers))
  return Array.from({ length: count }, (_, n) => ({
    name: `site${n}`,
    peers: Math.floor(peers / count) + (n < peers % count ? 1 : 0),
  }))
}

const BASE_58 = '123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz'
const LETTERS = 'abcdefghij'
const RANDOM_LETTERS = 40
/**
 * Returns a fake peer id. It is as long as a real id and as hard to compress, because ids are a sixth of an idle mesh's
 * traffic. Ids sort as their indexes do.
 */
export function peerIdOf(index: number): string {
  const dice = random(index, 'peer id')
  const number = Array.from(String(index).padStart(5, '0'), (digit) => LETTERS[Number(digit)])
  const rest = Array.from({ length: RANDOM_LETTERS }, () => BASE_58[dice.below(BASE_58.length)])
  // Using the id as an object key makes V8 intern it. Interned strings compare by address, and peers compare ids millions of times.
  return Object.keys({ [['Simpeer', ...number, ...rest].join('')]: true })[0] as string
}
