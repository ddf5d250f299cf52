/** Commands for peers: list, drain, remove. */
import { describeFailure, failureOf, GodwitError } from '../../../../protocols/errors.ts'
import { listed, shownWithSites } from '../../../base/text.ts'
import type { PeerView, VmView } from '../../../rpc/views.ts'
import type { Answer } from '../../../rpc/operations.ts'
import { type Command, instead, OWN_ALONE } from '../../command.ts'
import { confirmed, DRY_RUN } from '../../input/confirmation.ts'
import { followMoves } from '../../move-batch.ts'
import { unless, usage } from '../../failures.ts'
import { parseDuration } from '../../../base/duration.ts'
import type { RemovalView } from '../../../rpc/views.ts'
import { forwardsOf } from '../../../vm/forwards.ts'
import { Rehearsal } from '../../rehearsal.ts'
import type { Session } from '../../session.ts'
import { Wait } from '../../waits/wait.ts'
import { REPLACE } from './peer-offline.ts'
import { RESTART } from './peer-restart.ts'
import { many } from '../../../base/phrases.ts'
import { SLEEP_COMMANDS } from './peer-sleep.ts'
import { PEER, PEER_OR_SELF } from '../arguments.ts'

const FORCE = {
  flags: '--force',
  summary:
    'remove it although it is unreachable, or still has VMs or last copies; these are listed and stay on it',
} as const

const REMOVED = instead<Answer<'peer.remove'>>(({ peer, removedAt }) =>
  removedAt === undefined
    ? `${peer} was removed from the mesh`
    : `the removed host ${peer} was declared stolen`,
)

export const PEER_COMMANDS: readonly Command[] = [
  {
    name: 'peer list',
    aliases: ['ls'],
    summary: 'List the peers of the mesh; * marks this peer',
    options: [
      {
        flags: '--round-trips',
        summary:
          'list the measured round trips between sites instead; a network file of godwit sim can name the CSV',
      },
    ],
    examples: [
      ['peer list', 'all peers'],
      ['peer list -o wide --sort-by -rtt', 'with addresses, the slowest link first'],
      ['peer list --filter site=harbour -o name', 'the names of the peers of one site'],
      [
        'peer list --round-trips -o csv',
        'how far apart the sites are, with the columns from, to, ms and loss',
      ],
    ],
    lists: true,
    timeout: '10s',
    method: 'peer.list',
    kind: 'peer',
    instead: { option: 'roundTrips', method: 'round-trips', kind: 'round-trip' },
  },
  {
    name: 'peer show',
    summary: 'Show a peer and the Raft groups in which it votes',
    arguments: [PEER],
    examples: [['peer show crane', 'its state, its load and its addresses']],
    timeout: '10s',
    method: 'peer.show',
    kind: 'peer',
  },
  {
    name: 'peer drain',
    guessesWith: {
      '--move-vms': ['maintenance', 'evacuate', 'peer maintenance', 'peer evacuate'],
      '--undo --move-back': ['peer restore'],
    },
    summary: 'Prepare a peer for maintenance',
    about:
      'It gets no new VMs, and other peers take over its votes. Its VMs stay on it without --move-vms. The only peer of a site ' +
      "keeps its vote in the site's group.",
    arguments: [PEER_OR_SELF],
    options: [
      { flags: '--undo', summary: 'let it have votes and VMs again' },
      {
        flags: '--move-back',
        summary:
          'end the drain, and move the VMs back that it took away, unless an operator has moved them since',
      },
      {
        flags: '--move-vms',
        summary:
          'move its VMs away, as a job that goes on without this command; then hand over their history',
      },
      {
        flags: '--to <target>',
        summary: 'with --move-vms: to this peer or site, not to other peers of its site',
        complete: 'target',
      },
      DRY_RUN,
    ],
    examples: [
      ['peer drain crane --move-vms', 'empty crane, into other peers of its site'],
      ['peer drain crane --move-vms --to hill', 'empty the only peer of a site'],
      ['peer drain crane', 'before you switch crane off for a while'],
      ['peer drain self --undo', 'when this peer is back'],
      ['peer drain crane --undo --move-back', 'and bring it its VMs back'],
    ],
    ending: OWN_ALONE,
    timeout: '90s',
    run: drain,
  },
  RESTART,
  ...SLEEP_COMMANDS,
  {
    name: 'peer remove',
    aliases: ['rm'],
    summary: 'Remove a peer from the mesh',
    about:
      'Other peers first take over its votes, and the recovery points and images that only it has. A peer that still has VMs, or ' +
      'copies that no other host takes, is not removed. A removed peer keeps its data folder, ' +
      'and can join again with a new token.',
    arguments: [PEER],
    options: [
      FORCE,
      {
        flags: '--stolen',
        summary:
          'by force, with the peers, operators and tokens that it has admitted, also if it was removed or replaced before; lists what it could read',
      },
      {
        flags: '--since <duration>',
        summary: 'with --stolen: only those that it has admitted in this time, such as 3d, or ever',
      },
      DRY_RUN,
    ],
    destroys: { what: "the peer's votes, and with --force the copies that only it has" },
    examples: [
      ['peer remove heron --yes', 'a peer that is reachable and has no VMs'],
      ['peer remove heron --force --yes', 'a peer that is lost for good'],
      ['peer remove heron --stolen --dry-run', 'show what would end with it, and which secrets to replace'],
    ],
    ending: REMOVED,
    timeout: '90s',
    run: (session) => remove(session, session.word('peer')),
  },
  REPLACE,
]

export const LEAVE: Command = {
  name: 'leave',
  group: 'Hosts and sites',
  guesses: ['uninstall', 'purge', 'mesh leave', 'peer leave'],
  summary: 'Remove this peer from its mesh, and stop it',
  about:
    'Type this before you uninstall Godwit with `apt purge godwit`, and after you have deleted the VMs of this host or moved them ' +
    'with `godwit peer drain NAME --move-vms`. Other peers take over its votes, and the last peer ends its mesh. The data folder ' +
    'stays, and `godwit up` refuses it until the peer has joined again.',
  options: [FORCE, DRY_RUN],
  destroys: { what: "this peer's votes, and with --force the copies that only it has" },
  examples: [
    ['leave --yes', 'until godwit join'],
    ['leave --dry-run', 'show which VMs would stay on it'],
  ],
  ending: REMOVED,
  timeout: '90s',
  run: (session) => remove(session, 'self'),
}

/** How long `leave` waits for the peer to stop. It is a little more than the peer's own limit (node/peer.ts). */
const STOP_MS_MAX = 22_000

/**
 * How long to wait until moved VMs are gone from the site's log. That takes up to a second after a move to another
 * site, or longer if an election is needed.
 */
const LEFT_MS = 10_000

/** The timeout of each move, unless --timeout is given. Sending a disk over a slow link may take a day. */
const MOVE_MS = 86_400_000

/** The timeout of a move's forecast, which has to read what the guest has written. */
const FORECAST_MS = 120_000

async function drain(session: Session): Promise<number> {
  const undo = session.has('undo') || session.has('moveBack')
  const params = { name: session.word('peer'), undo, dryRun: session.has('dryRun') }
  const movesVms = session.has('moveVms')
  if (movesVms && undo) usage('--move-vms goes with neither --undo nor --move-back')
  const to = session.text('to')
  if (to !== undefined && !movesVms) usage('--to needs --move-vms')
  if (session.has('moveBack'))
    return (await import('../../move-back.ts')).moveBack(session, params.name, session.timeoutOr(MOVE_MS))
  const answered = await session.ask('peer.drain', { ...params, ...(movesVms && { moveTo: to ?? 'auto' }) })
  const peer = answered.value
  const name = `${peer.site}/${peer.name}`
  const again = `godwit peer drain ${name}`
  if (movesVms && !params.dryRun) {
    const exit = (await moveVmsAway(session, peer, to ?? 'auto')) || (await confirmEmpty(session, peer))
    if (exit === 0)
      session.conclude(
        `${name} is drained and has no VMs; after the maintenance: ${again} --undo --move-back`,
      )
    else
      session.conclude(
        `${name} is not empty: it still has ${(await vmsLeftOn(session, peer)) || 'VMs'}. Repeat the command; if its site has no room, add --to SITE`,
      )
    return exit
  }
  if (peer.keepsVotes !== undefined)
    throw new GodwitError({ code: 'VOTES_HELD', peer: name, ...peer.keepsVotes })
  await session.show('peer', answered)
  if (undo) {
    session.conclude(`${name} ${params.dryRun ? 'would be' : 'is'} no longer drained`)
    return 0
  }
  if (params.dryRun) session.note(`${name} would get no new VMs, and lose its votes`)
  if (movesVms) {
    const exit = await forecastMoves(session, peer.id, to)
    const [volume] = peer.volumes ?? []
    if (exit === 0 && volume !== undefined) await checkVolumeLeaves(session, peer, volume)
    return exit
  }
  const left = await vmsLeftOn(session, peer)
  if (left !== '')
    session.noteLast(
      `${params.dryRun ? `${name} would still have` : `${name} gets no new VMs, but still has`} ${left}. To empty it: ${again} --move-vms`,
    )
  else if (!params.dryRun)
    session.conclude(`${name} is drained, and gets no new VMs; after the maintenance: ${again} --undo`)
  return 0
}

/** Names the VMs of a peer for a message, or returns an empty string. It asks the site's log, because a list may be stale. */
async function vmsLeftOn(session: Session, peer: Answer<'peer.drain'>): Promise<string> {
  const answer =
    peer.holds === undefined
      ? await session.get('peer.drain', { name: peer.id, dryRun: true }).catch(() => peer)
      : peer
  if (answer.holds !== undefined) return listed(answer.holds)
  return peer.vms === 0 ? '' : many(peer.vms, 'VM')
}

const vmsOn = async (session: Session, peer: string): Promise<VmView[]> =>
  (await session.get('vm.list')).filter(({ hostId }) => hostId === peer)

/**
 * Asks about each move as `vm move --dry-run` does.
 * @returns The exit status that the moves would have.
 */
async function forecastMoves(session: Session, peer: string, to: string | undefined): Promise<number> {
  const here = await vmsOn(session, peer)
  const rehearsal = new Rehearsal()
  const leaving = new Set(here.map(({ name }) => name))
  const ask = async (vm: string, name: string): Promise<void> => {
    const { spec } = await session.get('vm.show', { name: vm })
    const along = spec.placement?.together && here.map(({ id }) => id)
    const expected = await rehearsal.next(
      session,
      'vm.forecast',
      { name: vm, to: to ?? 'auto', along },
      FORECAST_MS,
    )
    await (await import('../../sealed-move.ts')).checkSealedFor(session, vm, expected)
    const { host, warnings, whyCold } = expected
    session.warn(warnings)
    if (whyCold) session.warn([`${name} would be powered off for its move to ${host}: ${whyCold}`])
    for (const { port, protocol } of forwardsOf(spec.nics))
      session.warn([
        `the forwarded port ${port}/${protocol} of ${name} would change its address to that of ${host}`,
      ])
  }
  // A drain that chooses the destinations keeps small VMs from taking the only room for a large VM.
  const ordered = to === undefined ? here.toSorted((a, b) => b.memoryMiB - a.memoryMiB) : here
  for (const { id, name } of ordered) {
    // A workload of a driver program has no forecast.
    const why = await rehearsal.whyRefused(unless(['UNSUPPORTED'], ask(id, name)))
    if (why === undefined) continue
    session.note(`${name} would stay: ${why}`)
    leaving.delete(name)
  }
  const named = leaving.size === 0 ? '' : `: ${[...leaving].join(' ')}`
  session.note(`${many(leaving.size, 'VM')} would be moved to ${to ?? 'other peers of its site'}${named}`)
  return rehearsal.exit
}

/**
 * Moves all VMs off a draining peer.
 * @returns The exit status, which is 7 if some VMs stay.
 */
async function moveVmsAway(
  session: Session,
  { id, job, name }: Answer<'peer.drain'>,
  to: string,
): Promise<number> {
  const names = job === undefined ? (await vmsOn(session, id)).map((vm) => vm.id) : []
  if (job === undefined && names.length === 0) {
    session.note(`${name} has no VMs`)
    return 0
  }
  session.note(`${name} is draining, also if a VM cannot move; godwit peer drain ${name} --undo ends that`)
  const plan = job ?? { names, to, mode: 'auto' as const, isEager: false, drains: { id, name } }
  return followMoves(session, plan, session.timeoutOr(MOVE_MS))
}

/**
 * Waits until the drained peer has no VMs or volumes. The moves were chosen from a list that may be stale, and a VM may
 * have arrived since.
 * @throws GodwitError if the peer does not become empty.
 */
async function confirmEmpty(session: Session, { id, name, site }: PeerView): Promise<number> {
  const peer = `${site}/${name}`
  const forVms = new Wait(session, LEFT_MS)
  const forVolumes = new Wait(session, LEFT_MS + session.timeoutOr(MOVE_MS))
  for (;;) {
    const answer = await session.get('peer.drain', { name: id, dryRun: true })
    const { holds = [], reported, volumes: [volume] = [] } = answer
    if (holds.length === 0 && reported) {
      if (volume === undefined) return answer.copies?.length ? handOver(session, id) : 0
      await checkVolumeLeaves(session, answer, volume)
      if (forVolumes.leftMs <= 0) throw keptVolume(answer, volume)
      forVolumes.report(`another host takes over volume ${volume}`)
      await forVolumes.pause()
    } else if (!(await forVms.pause()))
      throw new GodwitError(
        holds.length > 0
          ? { code: 'PEER_IN_USE', peer, vms: holds }
          : { code: 'PEER_UNREACHABLE', peer, afterMs: 0 },
      )
  }
}

/** @throws GodwitError if no other host can take over a free volume of the drained peer. */
async function checkVolumeLeaves(session: Session, peer: PeerView, volume: string): Promise<void> {
  const hasHeir = (await session.get('peer.list')).some(
    ({ draining, id, site, state }) => id !== peer.id && site === peer.site && state === 'alive' && !draining,
  )
  if (!hasHeir || peer.state !== 'alive') throw keptVolume(peer, volume)
}

const keptVolume = ({ name, site }: PeerView, volume: string): GodwitError =>
  new GodwitError({ code: 'VOLUME_REFUSED', volume, cause: 'kept', by: `${site}/${name}` })

/**
 * Has other hosts take the data that only this peer has. Data that stays causes only a warning, because a drain deletes
 * nothing.
 */
async function handOver(session: Session, peer: string): Promise<number> {
  try {
    await whileHandingOver(session, () => session.ask('peer.drain', { name: peer, handOver: true }))
  } catch (error) {
    const failure = failureOf(error)
    if (failure.code !== 'LAST_COPIES') throw error
    session.note(`warning: ${describeFailure(failure)}`)
  }
  return 0
}

/**
 * Repeats a request while it fails with HANDING_OVER. Each attempt waits for some seconds, but a hand-over may take as
 * long as a move.
 */
async function whileHandingOver<T>(session: Session, ask: () => Promise<T>): Promise<T> {
  const endMs = session.io.nowMs() + session.timeoutOr(MOVE_MS)
  let drained: string | undefined
  for (;;) {
    try {
      return await ask()
    } catch (error) {
      const failure = failureOf(error)
      if (failure.code !== 'HANDING_OVER' || session.io.nowMs() >= endMs) {
        // The peer stays drained, because a refused request undoes only its own drain, and not the drain of an earlier
        // attempt.
        if (drained !== undefined)
          session.warn([`${drained} stays drained; godwit peer drain ${drained} --undo ends that`])
        throw error
      }
      if (drained === undefined) session.note(describeFailure(failure))
      drained = failure.peer
    }
  }
}

/** Names what else a removal takes along. A dry run names the same. */
function noteOtherLosses(session: Session, removal: Answer<'peer.remove'>): void {
  const { isComplete, peer, volumes, witnessOf = [] } = removal
  if (isComplete === false)
    session.note(
      `warning: not all that ${peer} holds is known. Snapshots, replicas and images that only it has leave the mesh with it`,
    )
  if (volumes)
    session.note(
      `warning: these volumes of ${peer} are lost, unless another host of its site has a copy: ${volumes.join(', ')}`,
    )
  for (const site of witnessOf)
    session.note(
      `warning: without ${peer}, ${site} has no witness, and so no automatic failover. To give it another: godwit site witness ${site} PEER`,
    )
}

async function remove(session: Session, name: string): Promise<number> {
  const own = name === 'self'
  const params = { name, force: session.has('force'), ...(!own && theftOf(session)) }
  const command = own ? 'leave' : `peer remove ${name}`
  if (session.has('dryRun')) {
    const removal = await session.print('peer-removal', 'peer.remove', { ...params, dryRun: true })
    if (removal.copies?.length)
      session.note(
        `${params.force ? 'it would take along' : 'other hosts would have to take'} ${removal.copies.join(', ')}`,
      )
    noteOtherLosses(session, shownWithSites(removal))
    noteTheft(session, removal, 'would end')
    const fate = removal.removedAt === undefined ? 'removed from the mesh' : 'declared stolen'
    session.note(`${shownWithSites(removal).peer} would be ${fate}`)
    return 0
  }
  const question = own ? 'Take this peer out of its mesh?' : `Remove peer ${name} from the mesh?`
  if (session.has('stolen')) await reviewTheft(session, params)
  if (!(await confirmed(session, command, question))) return 1
  const removal = shownWithSites(
    await whileHandingOver(session, () => session.print('peer-removal', 'peer.remove', params)),
  )
  const { stolen, copies = [], lastOf, leaderless, orphans, peer, site } = removal
  if (orphans.length > 0)
    session.note(`warning: these VMs of ${peer} are left without a host: ${orphans.join(', ')}`)
  if (orphans.length > 0 && !own) {
    // The names include the site, because other sites may have VMs of the same names.
    const names = orphans.map((vm) => (site === undefined ? vm : `${site}/${vm}`))
    if (site !== undefined)
      session.note(
        `to give them to a spare host: godwit token create --replaces ${site}/${peer.split('/').at(-1)} --force`,
      )
    // A site without hosts has no log in which a single VM could be failed over or deleted. `status` knows at which
    // sites the VMs can be recovered.
    if (lastOf === 'site') {
      session.note('to see whether they can come back at another site: godwit status')
      session.note(`to give them up with their site: godwit site remove ${site} --force`)
    } else {
      session.note(`to bring one back from a standby or a replica: godwit vm failover ${names[0]} --force`)
      session.note(
        `to give them up, if ${peer} is gone for good: godwit vm delete ${names.join(' ')} --force`,
      )
    }
  }
  if (copies.length > 0) session.note(`warning: these leave the mesh with ${peer}: ${copies.join(', ')}`)
  noteOtherLosses(session, removal)
  for (const group of leaderless)
    session.note(
      `warning: group ${group} has no quorum now. godwit raft health --group ${group} names the peers that have its log. On one of them: godwit raft recover --group ${group}`,
    )
  noteTheft(session, removal, 'ended')
  if (lastOf === 'site' && orphans.length === 0)
    session.note(
      `site ${site} has no host left. To remove it, type on a remaining host: godwit site remove ${site}`,
    )
  if (own || lastOf === 'mesh') {
    // Waits, so that a `godwit join` on the next line of a script finds the data folder unlocked.
    const state = (await session.closesWithin(STOP_MS_MAX)) ? 'has stopped' : 'is still stopping'
    const outlook =
      lastOf === 'mesh' ? 'It was the last peer, so its mesh has ended' : 'To come back: godwit join'
    session.note('to uninstall the Debian package: apt purge godwit')
    session.note(`this peer ${state}, and keeps its data folder. ${outlook}`)
  } else if (stolen === undefined)
    session.note(`to admit it again: godwit token create, then godwit join on ${peer}`)
  return 0
}

function theftOf(session: Session): { stolenMs?: number } {
  const since = session.text('since')
  if (!session.has('stolen')) return since === undefined ? {} : usage('--since goes with --stolen')
  if (since === undefined || since === 'ever') return { stolenMs: 0 }
  const agoMs =
    parseDuration(since) ?? usage(`--since ${since}: write a duration, such as 12h or 3d, or ever`)
  return { stolenMs: Math.max(0, Math.floor(session.io.nowMs() - agoMs)) }
}

/**
 * Shows what would end with a stolen host, before the question. With --yes nobody reads that, so other hosts go only if
 * --since was typed: the stolen host may have made the tokens of the whole mesh.
 */
async function reviewTheft(session: Session, params: { name: string }): Promise<void> {
  if (session.has('yes') && session.text('since') !== undefined) return
  const removal = await session.get('peer.remove', { ...params, dryRun: true })
  if (!session.has('yes')) return noteEnded(session, removal, 'would end')
  const { peers = [] } = removal.stolen ?? {}
  if (peers.length > 0)
    usage(
      `${removal.peer} has admitted ${peers.join(', ')}, which would be removed with it`,
      'the same command with --since 3d, to remove only those that it has admitted in that time, or with --since ever',
    )
}

type Theft = Pick<RemovalView, 'namesake' | 'peer' | 'removedAt' | 'stolen'>

function noteEnded(session: Session, { namesake, peer, removedAt, stolen }: Theft, verb: string): void {
  if (namesake !== undefined)
    session.note(
      `this concerns the earlier ${peer}, which was removed at ${removedAt}. If the host that has its name now is the stolen one: godwit peer remove ${namesake} --stolen`,
    )
  if (stolen?.peers.length) session.note(`peers that ${verb} with it: ${stolen.peers.join(', ')}`)
  if (stolen?.operators.length) session.note(`operators that ${verb} with it: ${stolen.operators.join(', ')}`)
  if (stolen?.recoveryKey !== undefined)
    session.note(
      `the recovery key ${stolen.recoveryKey} ${verb} with it, because the thief may have named it. To name your own: godwit recovery-key set FILE`,
    )
}

function noteTheft(session: Session, theft: Theft, verb: string): void {
  noteEnded(session, theft, verb)
  if (theft.stolen?.exposed.length) session.note('replace the secrets and keys that it could read:')
  for (const line of theft.stolen?.exposed ?? []) session.note(`  ${line}`)
}
