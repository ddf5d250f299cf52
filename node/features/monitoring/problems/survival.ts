/**
 * Works out which failures this peer's site survives, and what the operator should add. The functions are pure. `godwit
 * status` and the status page show the same lines.
 */
import { humanBytes } from '../../../../protocols/wording/amounts.ts'
import { majorityOf, type SitePeer } from '../../../cluster/agreement/site-majority.ts'
import { listed } from '../../../base/text.ts'
import type { SurvivalView, VmView } from '../../../rpc/views.ts'
import { ADD_WITNESS } from '../../../vm/protection/copy-advice.ts'
import type { Known } from './row.ts'
import { limitOf } from '../../../vm/runtime-limits.ts'

type Member = SitePeer & { readonly name: string }
type Loss = SurvivalView['losses'][number]
type Majority = ReturnType<typeof majorityOf>

/** Whether the VMs of each host would fit on the other hosts, keyed by host id. */
export type Rooms = ReadonlyMap<string, NonNullable<Loss['room']>>

/** The most host losses that are described in text, the worst first. The JSON output has all of them. */
const LOSS_LINES_MAX = 5

/**
 * Returns what the loss of each peer would do to this site. Returns `undefined` for a site with one host and no
 * synchronous copy, where there is nothing to advise.
 */
export function survivalOf(known: Known, rooms: Rooms = new Map()): SurvivalView | undefined {
  const { site } = known.status
  const members = membersOf(known)
  const vms = known.vms.filter((vm) => vm.site === site && vm.wanted === 'running')
  const hosts = members.filter(({ kind }) => kind === 'host')
  if (hosts.length < 2 && vms.every(({ copy }) => copy === undefined)) return undefined
  const majority = majorityOf([...members, ...idleWitnessOf(known, members)])
  const up = members.filter(({ isUp }) => isUp)
  const placed = vms.filter(({ hostId }) => up.some(({ peer }) => peer === hostId))
  const losses = up.map((member) => {
    const room = member.kind === 'host' && rooms.get(member.peer)
    return { ...lossOf(member, majority, placed), ...(room && { room }) }
  })
  const named = (peers: readonly string[]): string =>
    listed(members.filter(({ peer }) => peers.includes(peer)).map(({ name }) => name))
  const unprotected = placed.find(
    ({ copy, isolation, runtime, state }) =>
      limitOf({ runtime, isolation: isolation === 'vm' ? isolation : undefined }, 'synchronous copy') ===
        undefined &&
      state !== 'unknown' &&
      (copy?.isAutomatic !== true || (copy.at === '' && copy.state === 'off')),
  )
  const advice = [
    members.some(({ kind, votes }) => kind === 'remote-witness' && votes) &&
      majority.holds &&
      `Cut off from other sites: ${majority.survivesCut ? 'the majority stays, and no VM is armed' : 'no majority'}.`,
    hosts.length < 2
      ? 'Add a second host, for the synchronous copies.'
      : ADVICE[majority.lacks](named(majority.silent)),
    unprotected &&
      hosts.length > 1 &&
      `To have a VM fail over: godwit vm protect ${unprotected.name} --rpo 0 --failover automatic`,
  ]
  const lines = [
    headline(site, majority),
    ...linesOf(losses),
    ...roomLines(losses),
    ...advice.filter((line) => typeof line === 'string'),
  ]
  return { hasMajority: majority.holds, losses, lines }
}

const ADVICE: Readonly<Record<Majority['lacks'], (silent: string) => string | undefined>> = {
  nothing: () => undefined,
  'silent-voters': (silent) => `Bring back ${silent}.`,
  witness: () => ADD_WITNESS,
  time: () => 'It has fewer than three voters so far: godwit raft health shows them.',
}

function membersOf({ peers, status: { groups, site } }: Known): Member[] {
  const group = `site/${site}`
  const missing = groups.find((each) => each.group === group)?.missing ?? []
  return peers.flatMap((peer): Member[] => {
    const votes = peer.roles.includes(`voter ${group}`) || peer.roles.includes(`leader ${group}`)
    const isNear = peer.site === site
    if ((!isNear || peer.state === 'asleep') && !votes) return []
    return [
      {
        peer: peer.id,
        name: isNear ? peer.name : `${peer.site}/${peer.name}`,
        kind: isNear ? (peer.driver === 'none' ? 'witness' : 'host') : 'remote-witness',
        votes,
        isUp: peer.self || (peer.outOfSightSince === null && !missing.includes(peer.name)),
      },
    ]
  })
}

/**
 * Returns the site's remote witness if it has no vote at present. That is the case while a host is drained, and for a
 * moment afterwards.
 */
const idleWitnessOf = ({ witness }: Known, members: readonly Member[]): SitePeer[] =>
  witness === undefined || members.some(({ peer }) => peer === witness)
    ? []
    : [{ peer: witness, kind: 'remote-witness', votes: false, isUp: true }]

/**
 * Returns what happens to the VMs if one peer is lost. A guest with automatic failover runs while its standby or a
 * majority answers, and the standby can take it over only with a majority.
 */
function lossOf({ kind, name, peer }: Member, { holds, needs }: Majority, vms: readonly VmView[]): Loss {
  const keepsMajority = holds && !needs.includes(peer)
  const fateOf = ({ copy, hostId }: VmView): 'failOver' | 'wait' | 'down' | undefined => {
    const isArmed = copy?.state === 'armed' || copy?.state === 'disarming'
    if (hostId === peer) return isArmed ? (keepsMajority ? 'failOver' : 'wait') : 'down'
    return isArmed && copy.at === name && !keepsMajority ? 'wait' : undefined
  }
  const those = (fate: string): string[] => vms.filter((vm) => fateOf(vm) === fate).map((vm) => vm.name)
  return {
    peer: name,
    kind,
    keepsMajority,
    failOver: those('failOver'),
    wait: those('wait'),
    down: those('down'),
  }
}

function headline(site: string, { holds, needs }: Majority): string {
  if (!holds) return `Site ${site} has no majority now, so no VM fails over.`
  return `Site ${site} ${needs.length === 0 ? 'keeps its majority after any one failure' : 'can lose its majority with one failure'}.`
}

/**
 * Describes in lines of text what the loss of each peer would do to the site. Peers whose loss has the same result
 * share a line.
 */
function linesOf(losses: readonly Loss[]): string[] {
  const weight = ({ down, keepsMajority, wait }: Loss): number =>
    (keepsMajority ? 0 : 1e6) + down.length + wait.length
  const lines = [
    ...Map.groupBy(
      losses.toSorted((a, b) => weight(b) - weight(a)),
      resultOf,
    ),
  ].map(([result, all]) => {
    const names = all.map(({ kind, peer }) => (kind === 'host' ? peer : `witness ${peer}`))
    return `Without ${listed(names).replace(' and ', ' or ')}: ${result}.`
  })
  if (lines.length <= LOSS_LINES_MAX) return lines
  return [...lines.slice(0, LOSS_LINES_MAX - 1), 'The other hosts: `survival` in godwit status -o json.']
}

function roomLines(losses: readonly Loss[]): string[] {
  const hosts = losses.flatMap(({ peer, room }) => (room ? { peer, ...room } : []))
  const short = hosts.filter(({ fits }) => !fits).sort((a, b) => b.missing.memoryMiB - a.missing.memoryMiB)
  if (short[0] === undefined)
    return hosts.length === 0 ? [] : ['Room: the VMs of any one host fit on the others.']
  const named = (some: typeof hosts): string => listed(some.map(({ peer }) => peer)).replace(' and ', ' or ')
  const more = short.slice(LOSS_LINES_MAX)
  const fitting = hosts.filter(({ fits }) => fits)
  return [
    ...short
      .slice(0, LOSS_LINES_MAX)
      .map(
        ({ missing: { cpus, diskBytes, memoryMiB }, peer, stranded, why }) =>
          `Room without ${peer}: no host for ${listed(stranded)} (${why ?? `${humanBytes(memoryMiB * 1024 ** 2)} of memory, ${cpus} vCPU${cpus === 1 ? '' : 's'}, ${humanBytes(diskBytes)} of disk`}).`,
      ),
    ...(more.length > 0 ? [`Room without ${named(more)}: too little as well.`] : []),
    ...(fitting.length > 0 ? [`Room without ${named(fitting)}: all VMs fit.`] : []),
    `To see what another host would change: godwit plan --without ${short[0].peer} --add-host ${short[0].peer}`,
  ]
}

function resultOf({ down, failOver, keepsMajority, wait }: Loss): string {
  const say = (vms: readonly string[], one: string, several: string): string[] =>
    vms.length === 0 ? [] : [`${listed(vms)} ${vms.length === 1 ? one : several}`]
  const fates = [
    ...say(failOver, 'fails over', 'fail over'),
    ...say(wait, 'waits', 'wait'),
    ...say(down, 'stays down', 'stay down'),
  ]
  return `${keepsMajority ? '' : 'no majority; '}${fates.join('; ') || 'no VM stops'}`
}
