/**
 * Operators put hosts to sleep and wake them, while leaders die, the site loses power, and links are cut. A host that
 * is off has no guest and no vote. After the faults the site has a leader without the sleeping hosts, every job has
 * ended, and every host can be woken.
 */
import { openJobs } from '../../node/state/sleep.ts'
import { Cluster } from '../cluster.ts'
import { baseImages } from '../guest.ts'
import type { SimHost } from '../host.ts'
import { Operators } from '../operators.ts'
import { type Scenario, Violation } from '../scenario.ts'

const VMS = 6
const SITE = 'site0'
/** The schedule of the scenario, in virtual ms. */
const AT = { images: 4_000, vms: 8_000, orders: 30_000, faultsEnd: 330_000, wakeAll: 520_000 }
const ORDER_MS = 30_000
const STATES = ['leaving', 'stopping', 'asleep', 'waking'] as const
const FAULTS = ['the leader dies', 'power cut', 'site cut off', 'host cut off'] as const

export const sleep: Scenario = {
  name: 'sleep',
  summary: 'hosts go to sleep and are woken, while leaders die, the power fails and links are cut',
  virtualMs: 620_000,
  peers: 6,
  moments: [...FAULTS, ...STATES.map((state) => `a fault while ${state}`)],

  run(world, peers, moment) {
    const dice = world.random('sleep')
    const images = baseImages(world.seed, { chunks: 16, dataChunks: 4 })
    const sites = [
      { name: SITE, peers: Math.max(2, peers - 2) },
      { name: 'site1', peers: 2 },
    ]
    const cluster = new Cluster(world, { sites, memoryMiB: 16_384, images })
    const { network } = cluster
    const hosts = cluster.hostsOf(SITE)
    const operators = new Operators(cluster, () => {})
    const on = (all: readonly SimHost[]): SimHost[] => all.filter(({ power }) => !power.isOff)
    const records = () => cluster.leader('site')?.node?.context.agreement.site.state.sleep ?? {}
    const type = (method: 'peer.sleep' | 'peer.wake', { terms }: SimHost, more = {}): void =>
      cluster.type(dice.pick(on(cluster.hosts)), method, { name: terms.name, ...more }, (outcome) =>
        world.record(`${method} ${terms.name}: ${JSON.stringify(outcome)}`),
      )
    const later = (repair: () => void): void => void world.after(1_000 + dice.below(25_000), repair)
    const strikes: Record<(typeof FAULTS)[number], (host: SimHost) => void> = {
      'the leader dies'() {
        const leader = cluster.leader('site')
        leader?.kill()
        later(() => leader?.start())
      },
      'power cut'() {
        // Some firmware starts a host that was off when power returns, so some sleeping hosts start too.
        for (const host of hosts.filter(({ power }) => !power.isOff || dice.chance(0.3))) {
          host.cutPower()
          later(() => (host.power.isOff ? host.power.pressButton() : host.start()))
        }
      },
      'site cut off'() {
        network.cutSite(SITE)
        later(() => network.heal(SITE))
      },
      'host cut off': (host) => later(cluster.cutOff(host)),
    }
    const order = (): void => {
      const host = dice.pick(hosts)
      if (host.power.isOff) type('peer.wake', host)
      else type('peer.sleep', host, { test: dice.chance(0.3) })
      world.after(dice.below(dice.pick([2_000, 20_000])), () => {
        const fault = dice.pick(FAULTS)
        moment(fault)
        for (const state of STATES)
          if (records()[host.terms.id]?.state === state) moment(`a fault while ${state}`)
        strikes[fault](host)
      })
    }

    for (const host of hosts) host.power.command = dice.pick(['power-off', 'suspend'])
    cluster.form(() => {})
    world.after(AT.images, () => sites.forEach(({ name }) => operators.importImage(name)))
    for (let n = 0; n < VMS; n++) world.after(AT.vms + 500 * n, () => operators.createVm(`vm-${n}`))
    for (let at = AT.orders; at < AT.faultsEnd; at += ORDER_MS) world.after(at, order)
    world.after(AT.wakeAll, () => {
      if (cluster.leader('site') === undefined) throw new Violation('awake quorum', 'the site has no leader')
      for (const host of hosts) {
        const { id, name } = host.terms
        if (openJobs(records()[id]).length > 0)
          throw new Violation('jobs end', `${name}: ${JSON.stringify(records()[id])}`)
        expectSeen(on(cluster.hosts), host, host.power.isOff ? 'asleep' : 'alive')
      }
      for (const host of hosts) if (host.power.isOff) type('peer.wake', host)
    })
    let off = new Set<SimHost>()
    let sleeps = 0
    return {
      counts: () => ({ sleeps }),
      check() {
        if (hosts.every((host) => host.power.isOff === off.has(host))) return
        const now = new Set(hosts.filter(({ power }) => power.isOff))
        for (const host of now.difference(off)) {
          sleeps++
          expectFree(cluster, host)
        }
        off = now
      },
      end() {
        for (const host of hosts) expectSeen(cluster.hosts, host, 'alive')
        operators.checkWrites()
        if (operators.running() !== VMS)
          throw new Violation('wanted runs', `${operators.running()} of ${VMS} VMs run`)
      },
    }
  },
}

function expectFree(cluster: Cluster, host: SimHost): void {
  const { id, name } = host.terms
  const vms = Object.values(cluster.leader('site')?.node?.context.agreement.site.state.vms ?? {})
  if (vms.some((vm) => vm.host === id)) throw new Violation('sleeps empty', `${name} has a VM`)
  for (const group of ['mesh', 'site'] as const) {
    const leader = cluster.leader(group)
    if (leader && cluster.voters(group, leader).includes(host))
      throw new Violation('sleeps empty', `${name} votes in the ${group}`)
  }
}

function expectSeen(by: readonly SimHost[], host: SimHost, wanted: string): void {
  for (const other of by) {
    const state = other === host ? wanted : other.node?.context.observation.liveness.stateOf(host.terms.id)
    if (state !== wanted)
      throw new Violation(
        'state shown',
        `${other.terms.name} sees ${host.terms.name} ${state}, not ${wanted}`,
      )
  }
}
