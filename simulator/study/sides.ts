/**
 * Explains how a fault divides a mesh: which sites still reach each other, and which side keeps the majority of the
 * voters.
 */
import { cutsOfMesh } from '../../node/features/mesh/cuts.ts'
import type { Cut } from '../../protocols/roles/cuts.ts'
import { several } from '../plan/faults.ts'
import type { SimHost } from '../host.ts'
import type { Notes } from './notes.ts'
import { type Scene, uplinkOf } from './scene.ts'
import { meshLeader } from './watch.ts'

/** A voter of the mesh's group. */
type Seat = { readonly site: string; readonly host: SimHost }
/** The voters before a fault, and the faults that would stop changes to the mesh. */
type Majority = { readonly seats: readonly Seat[]; readonly stops: readonly Cut[] }
type Side = { readonly sites: readonly string[]; readonly seats: readonly Seat[] }

const NAMES_MAX = 4
/** A mesh has seven voters at most. */
const SEATS_MAX = 7

/** Returns the voters, and the faults that would cost their majority, as the current leader knows them. */
export function majorityOf(scene: Scene): Majority {
  const leader = meshLeader(scene)
  if (leader?.node === undefined) return { seats: [], stops: [] }
  return {
    seats: scene.cluster.voters('mesh', leader).map((host) => ({ site: host.terms.site, host })),
    stops: cutsOfMesh(leader.node.context).filter(
      ({ goesOn, what }) => goesOn === 'nobody' && what !== 'uplink',
    ),
  }
}

/**
 * Groups the sites that have power into partitions whose sites reach each other. The partition with the most voters
 * comes first.
 */
function sidesOf(scene: Scene, seats: readonly Seat[]): Side[] {
  const { network } = scene.cluster
  const left = new Map(
    scene.plan.sites.flatMap(({ name }) => {
      const up = scene.cluster.hostsOf(name).find(({ running }) => running)
      return up?.peer === undefined ? [] : [[name, up.peer.port] as const]
    }),
  )
  const sides: Side[] = []
  for (const [name, port] of left) {
    const near = [...left].filter(([other, there]) => other === name || network.reaches(port, there))
    const sites = near.map(([site]) => site)
    for (const site of sites) left.delete(site)
    sides.push({ sites, seats: seats.filter(({ site, host }) => sites.includes(site) && host.running) })
  }
  return sides.toSorted((a, b) => b.seats.length - a.seats.length || b.sites.length - a.sites.length)
}

/**
 * Adds findings on which side keeps the majority and why, what that means on each side, and which faults would be
 * worse.
 */
export function explainMajority(scene: Scene, notes: Notes, { seats, stops }: Majority): void {
  explainSides(scene, notes, seats)
  for (const cut of stops) notes.finding(stopText(cut, scene.world.seed), `stops ${cut.what} ${cut.count}`)
  explainLines(scene, notes, seats)
}

/**
 * Adds findings on the lines (uplinks that several sites share) whose failure would stop the mesh, and a reminder that
 * real peers need their line's name in `raft.uplink`.
 */
function explainLines({ plan, world }: Scene, notes: Notes, seats: readonly Seat[]): void {
  const stopping = plan.lines.filter(({ sites, alone }) => {
    const behind = seats.filter(({ site }) => sites.includes(site)).length
    return 2 * Math.max(seats.length - behind, alone ? 0 : behind) <= seats.length
  })
  const names = stopping.map(({ name }) => name).join(' or ')
  if (names !== '')
    notes.finding(
      `With seed ${world.seed} nobody can change the mesh while ${names} fails.`,
      `lines ${names}`,
    )
  const named = [...new Set(plan.sites.map(({ name }) => uplinkOf(plan, name)))].filter((name) => name !== '')
  if (named.length > 0)
    notes.finding(
      `Voters are spread over your lines, if the peers behind ${several(named, NAMES_MAX)} have the name of theirs as raft.uplink in their configuration.`,
    )
}

/**
 * Describes a fault that stops changes to the mesh. The text names the seed, because the choice of voters follows
 * measured round trips and so differs from seed to seed.
 */
function stopText({ count, lost, sites, voters, what }: Cut, seed: number): string {
  const places = several(sites, SEATS_MAX)
  if (what === 'any')
    return (
      `Changes to the mesh stop only when ${count} or more of the sites with voters fail together. With seed ${seed} ` +
      `the voters are at ${places}.`
    )
  const fault =
    what === 'site' ? `site ${places} fails` : `the links between ${places} and all other sites fail`
  return `With seed ${seed} nobody can change the mesh while ${fault}: ${lost} of ${voters} voters are there.`
}

function explainSides(scene: Scene, notes: Notes, seats: readonly Seat[]): void {
  const [first, ...others] = sidesOf(scene, seats)
  if (first === undefined) return
  const all = seats.length
  const needed = Math.floor(all / 2) + 1
  const counted = `With seed ${scene.world.seed}, ${first.seats.length} of ${all} voters`
  const rest = others.flatMap(({ sites }) => sites)
  if (first.seats.length < needed)
    return notes.finding(
      `No side keeps the majority of the mesh's voters. VMs run on, and each site still starts, stops and creates its own. Until the ` +
        `repair nobody can add peers, or move VMs to other sites. ${counted} are on the largest side, and a majority is ${needed}.`,
      'no majority',
    )
  const where = `${counted} are there (${placesOf(first.seats)}), and a majority is ${needed}.`
  if (rest.length === 0)
    return notes.finding(`The mesh keeps the majority of its voters. ${where}`, 'majority')
  notes.finding(
    `${sideOf(first.sites)} the majority of the mesh's voters. ${where}`,
    `majority ${first.sites.join()}`,
  )
  notes.finding(
    `${several(rest, NAMES_MAX)}${rest.length > 1 ? ` (${rest.length} sites)` : ''} cannot add peers, or move VMs to and from other ` +
      'sites, until the repair. VMs run on there, and each site still starts, stops and creates its own.',
  )
}

const sideOf = (sites: readonly string[]): string =>
  sites.length === 1 ? `${sites[0]} keeps` : `${several(sites, NAMES_MAX)} (${sites.length} sites) keep`

/** Lists the sites of the voters, such as `3 at hq, 1 at kiel`. */
function placesOf(seats: readonly Seat[]): string {
  const counts = new Map<string, number>()
  for (const { site } of seats) counts.set(site, (counts.get(site) ?? 0) + 1)
  const isSpread = [...counts.values()].every((count) => count === 1)
  return isSpread
    ? [...counts.keys()].join(', ')
    : [...counts].map(([site, count]) => `${count} at ${site}`).join(', ')
}
