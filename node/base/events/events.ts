/**
 * Everything that a peer reports to its operators: one row for each event, with its level, its parameters and its sentence.
 * docs/reference/events.md is printed from this table. The level is that of an operator who reads the log: `warn` needs a look, `info` tells what
 * happened, `debug` is for finding out why.
 */
import type { Level } from '../log.ts'
import { many } from '../../../protocols/wording/plural.ts'
import { describeLacks } from '../../../protocols/pools.ts'

type Values = Readonly<Record<string, string | number>>
export type Row<P> = {
  readonly level: Level
  /** The kind of the event's journal entry. `subject` names the parameter that becomes the entry's subject. */
  readonly kind: string | ((params: P) => string)
  readonly subject: keyof P & string
  readonly text: (params: P) => string
  /**
   * Returns where an event happened that this peer has only observed. Events without `place` happen at the peer that
   * reports them.
   */
  readonly place?: (params: P) => string
  /** An example sentence for the reference manual, for events whose sentence the caller supplies. */
  readonly example?: string | undefined
}

const row = <P extends Values>(
  level: Level,
  kind: Row<P>['kind'],
  subject: Row<P>['subject'],
  text: Row<P>['text'],
  example?: string,
): Row<P> => ({ level, kind, subject, text, example })

/** Makes the row of an event whose caller supplies the sentence in the parameter `text`. */
const worded = <S extends string, P extends Record<S, string> = Record<S, string>>(
  level: Level,
  kind: string,
  subject: S,
  example: string,
): Row<P & { text: string }> => ({ level, kind, subject, text: ({ text }) => text, example })

const seen = <P>(place: (params: P) => string, made: Row<P>): Row<P> => ({ ...made, place })

type Group = { group: string }
type Vm = { vm: string; name: string }
type Paired = Vm & { standby: string; why: string }
type Peer = { peer: string; name: string; site: string }
type Many = Group & { peers: number; sites: number }
type Revision = { fleet: string; revision: number }
type Host = { peer: string }
type Why = { why: string }
/** The parameters of an event about a job. `downtimeMs` applies only to moves. */
type Job = Why & {
  job: string
  kind: string
  name: string
  state: string
  seconds: number
  wireBytes: number
  downtimeMs: number
}

/** Makes the row of an event that this peer has observed about another peer. `ofMany` does so for many peers at once. */
const ofPeer = <P extends Peer>(level: Level, text: (place: string, params: P) => string): Row<P> => {
  const place = ({ name, site }: P): string => `${site}/${name}`
  return { level, kind: 'peer', subject: 'peer', text: (params) => text(place(params), params), place }
}
const ofMany = (level: Level, verb: string): Row<Many> =>
  seen(
    ({ sites }) => many(sites, 'other site'),
    row<Many>(
      level,
      'peer',
      'group',
      ({ peers, sites }) => `${many(peers, 'peer')} at ${many(sites, 'other site')} ${verb}`,
    ),
  )

/** Returns a function that makes rows of the event table that share a kind, a subject and some parameters. */
const family =
  <Shared extends Values>(kind: string, subject: keyof Shared & string) =>
  <Own extends Values = Shared>(level: Level, text: (params: Shared & Own) => string) =>
    row<Shared & Own>(level, kind, subject, text)

const ofUpdate = family<Vm>('update', 'vm')
const ofProtection = family<Vm>('protection', 'vm')
const ofFailover = family<Vm>('failover', 'vm')
const ofCopy = family<Vm>('copy', 'vm')
const ofBalance = family<{ site: string }>('balance', 'site')
const ofSetup = family<{ site: string }>('protection', 'site')
const ofVolume = family<{ volume: string }>('volume', 'volume')
const ofRollout = family<Revision>('fleet', 'fleet')
const ofNetwork = family<{ network: string }>('network', 'network')
const ofHost = family<Host>('host', 'peer')

const jobText = ({ kind, name, state, seconds, why }: Job): string =>
  `${kind} ${name}: ${state} after ${seconds} s${why && `: ${why}`}`

export const EVENTS = {
  'leader-elected': row<Group & Why & { term: number }>(
    'info',
    'leader',
    'group',
    ({ group, term, why }) => `this peer leads ${group} in term ${term}: ${why}`,
  ),
  'leader-changed': seen(
    ({ leader }) => leader,
    row<Group & { term: number; leader: string }>(
      'info',
      'leader',
      'group',
      ({ group, term, leader }) => `${leader} leads ${group} in term ${term}`,
    ),
  ),
  'group-leaderless': seen(
    ({ group }) => group,
    row<Group & { seconds: number }>(
      'warn',
      'leader',
      'group',
      ({ group, seconds }) =>
        `${group} has had no leader for ${seconds} s: changes are refused, running VMs go on`,
    ),
  ),
  'log-damaged': worded('warn', 'log', 'group', 'the log of mesh was damaged: …'),
  'log-replaced': row<Group>(
    'info',
    'log',
    'group',
    ({ group }) => `this peer follows a recovery of ${group}, and has set its old log aside`,
  ),
  'log-halted': worded('warn', 'log', 'group', 'this version of godwit cannot apply the log of mesh: …'),
  'log-unwritable': row<Group & Why>(
    'warn',
    'log',
    'group',
    ({ group, why }) => `the log of ${group} cannot be written, and is tried again: ${why}`,
  ),
  'log-writable': row<Group>(
    'info',
    'log',
    'group',
    ({ group }) => `the log of ${group} can be written again`,
  ),
  'rival-generation': worded('warn', 'rival', 'group', 'site/hill was recovered twice: …'),

  'vm-started': row<Vm & Why>('info', 'started', 'vm', ({ name, why }) => `${name} runs: ${why}`),
  'vm-arrived': row<Vm & { job: string }>(
    'info',
    'arrived',
    'vm',
    ({ name }) => `${name} has arrived from another host`,
  ),
  'vm-ended': row<Vm & Why & { killedBecause?: string }>(
    'info',
    'exited',
    'vm',
    ({ killedBecause, name, why }) =>
      `${name} ended: ${why}${killedBecause ? `, because ${killedBecause}` : ''}`,
  ),
  'vm-paused': row<Vm & Why>('info', 'paused', 'vm', ({ name, why }) => `${name} is paused: ${why}`),
  'vm-held': row<Vm>('info', 'held', 'vm', ({ name }) => `${name} waits for the outcome of its move`),
  'vm-resumed': row<Vm>('info', 'resumed', 'vm', ({ name }) => `${name} goes on`),
  'vm-loopback-refused': row<Vm & { protocol: string; port: number }>(
    'warn',
    'loopback-refused',
    'vm',
    ({ name, port, protocol }) =>
      `${name} was refused port ${port}/${protocol} of its host's loopback; to allow that, add ${port} to loopbackPorts in the host's configuration`,
  ),
  'vm-disk-removed': row<Vm & { disks: string; snapshot: string }>(
    'info',
    'disk-removed',
    'vm',
    ({ name, disks, snapshot }) => `disk ${disks} of ${name} is removed; snapshot ${snapshot} still has it`,
  ),
  'vm-disk-kept': row<Vm & Why & { disks: string }>(
    'warn',
    'disk-kept',
    'vm',
    ({ name, disks, why }) =>
      `${name} starts without disk ${disks}, which stays on its host because no snapshot could be made: ${why}`,
  ),
  'vm-saved': ofUpdate<{ description: string; snapshot: string }>(
    'info',
    ({ description, name, snapshot }) => `${name} has the snapshot ${snapshot}: ${description}`,
  ),
  'vm-not-saved': ofUpdate<Why & { description: string }>(
    'warn',
    ({ description, name, why }) => `${name} goes on without a snapshot (${description}): ${why}`,
  ),
  'vm-change-dropped': ofUpdate<{ key: string; here: string; files: string }>(
    'warn',
    ({ files, here, key, name }) =>
      `${key} of ${name} was ${here} at its site, and is now ${files} as in the files`,
  ),
  'fleet-site': row<Why & { fleet: string; revision: number; state: string; running: number }>(
    'info',
    'update',
    'fleet',
    ({ fleet, revision, running, state, why }) =>
      `revision ${revision} of ${fleet} at this site: ${state}, ${running} running${why && `: ${why}`}`,
  ),
  'vm-restored': row<Vm & { point: string; job: string }>(
    'info',
    'restored',
    'vm',
    ({ name, point }) => `${name} goes back to ${point}`,
  ),
  'vm-undeleted': row<Vm>('info', 'restored', 'vm', ({ name }) => `${name} was undeleted, and is stopped`),
  'vm-purged': row<{ vm: string }>(
    'info',
    'deleted',
    'vm',
    ({ vm }) => `this host has deleted the disks and snapshots that it had of the purged VM ${vm}`,
  ),
  'deleted-expired': row<{ deleted: string }>(
    'info',
    'deleted',
    'deleted',
    ({ deleted }) => `the deleted ${deleted} cannot be undeleted any more, because its seven days are over`,
  ),
  'deleted-room-needed': row<{ deleted: string }>(
    'warn',
    'deleted',
    'deleted',
    ({ deleted }) => `the deleted ${deleted} cannot be undeleted any more, because this host needs its room`,
  ),
  'protection-paused': ofProtection<Why>(
    'warn',
    ({ name, why }) => `no recovery points of ${name} are made: ${why}`,
  ),
  'protection-resumed': ofProtection('info', ({ name }) => `recovery points of ${name} are made again`),
  'vm-taken-over': ofFailover<{ from: string; point: string; job: string }>(
    'warn',
    ({ from, name, point }) =>
      `${name} was taken from ${from} by force, which is unsafe, and goes on from point ${point}`,
  ),
  'vm-not-early': ofFailover<{ why: string }>(
    'warn',
    ({ name, why }) => `${name} starts only when its disks have arrived, because ${why}`,
  ),
  'vm-complete': ofFailover(
    'info',
    ({ name }) => `a disk of ${name} has arrived whole after its early start`,
  ),
  'vm-armed': ofFailover<Paired>(
    'info',
    ({ name, standby }) => `${name} is armed: ${standby} takes it over if its host is lost`,
  ),
  'vm-armed-for-site': ofFailover<{ holder: string }>(
    'info',
    ({ holder, name }) => `${name} is armed: ${holder} takes it over from its replica if its site is lost`,
  ),
  'vm-disarming': ofFailover<Paired>('info', ({ name, why }) => `${name} is being disarmed; ${why}`),
  'vm-lease-forced': ofFailover<{ standby: string }>(
    'warn',
    ({ name, standby }) => `${name} was released by force, which is unsafe: ${standby} may run it too`,
  ),
  'vm-failed-over': ofFailover<{ from: string }>(
    'warn',
    ({ from, name }) =>
      `${name} was taken over from ${from}, whose lease has ended; no flushed write is lost`,
  ),
  'vm-disks-of-copy': ofFailover(
    'warn',
    ({ name }) =>
      `${name} goes on with the disks that its synchronous copy has; later changes of its disks, CD-ROM drives and volumes are undone`,
  ),
  'vm-copy-forced': ofFailover<{ from: string; at: string }>(
    'warn',
    ({ at, from, name }) =>
      `${name} was taken from ${from} by force, which is unsafe, and goes on from its synchronous copy of ${at}`,
  ),
  'copy-in-sync': ofCopy<Paired>(
    'info',
    ({ name, standby, why }) => `the copy of ${name} on ${standby} is in sync; the VM is not armed: ${why}`,
  ),
  'copy-behind': ofCopy<Paired>(
    'info',
    ({ name, standby, why }) => `the copy of ${name}${standby && ` on ${standby}`} is behind: ${why}`,
  ),
  'copy-out-of-sync': ofCopy<Paired>('warn', ({ name, why }) => `${name} has no copy in sync: ${why}`),
  'copy-caught-up': ofCopy<{ bytes: number }>(
    'debug',
    ({ bytes, name }) => `the copy of ${name} has caught up with ${bytes} bytes`,
  ),
  'vm-recovered': ofFailover<{ site: string; point: string; job: string }>(
    'warn',
    ({ name, point, site }) =>
      `${name} was taken from site ${site} by force, which is unsafe, and goes on from point ${point}`,
  ),
  'vm-site-failed-over': ofFailover<{ site: string; point: string; job: string }>(
    'warn',
    ({ name, point, site }) =>
      `${name} was taken over from site ${site}, whose lease has ended, and goes on from point ${point}`,
  ),
  'vm-forked': ofFailover<{ of: string; job: string }>(
    'warn',
    ({ name, of }) => `${name} is a fork of VM ${of}, whose host is lost`,
  ),
  'vm-twin-runs': ofFailover<{ twin: string }>(
    'warn',
    ({ name, twin }) =>
      `${name} was stopped again after its host's boot, because ${twin} runs with the same addresses`,
  ),
  'replica-late': ofProtection<Why & { rpo: string }>(
    'warn',
    ({ name, rpo, why }) => `a replica of ${name} is more than ${rpo} behind: ${why}`,
  ),
  'replica-current': ofProtection<{ target: string }>(
    'info',
    ({ name, target }) => `the replica of ${name} at ${target} has caught up`,
  ),
  'replica-stored': ofProtection('info', ({ name }) => `the first replica of ${name} was stored`),
  'replicas-deleted': ofProtection<{ points: number }>(
    'warn',
    ({ name, points }) => `an operator has deleted ${points} of the replicas of ${name} on this peer`,
  ),
  'disks-not-stored': row<Why & { vm: string; copy: string }>(
    'warn',
    'protection',
    'vm',
    ({ copy, why }) =>
      `the kept disks ${copy} stay as they are, and are not stored as a recovery point: ${why}`,
  ),
  'backup-failed': row<Vm & Why & { place: string }>(
    'warn',
    'backup',
    'vm',
    ({ name, place, why }) => `the backups of ${name} to ${place} fail: ${why}`,
  ),
  'backup-resumed': row<Vm & { place: string }>(
    'info',
    'backup',
    'vm',
    ({ name, place }) => `the backups of ${name} to ${place} work again`,
  ),
  'backup-ping-failed': row<Why & { place: string }>(
    'warn',
    'backup',
    'place',
    ({ place, why }) => `the backups to ${place} could not be reported to their monitor: ${why}`,
  ),
  'backup-taken-over': row<{ place: string; writer: string; standIn: string }>(
    'warn',
    'backup',
    'place',
    ({ place, standIn, writer }) => `${standIn} writes the backups to ${place}, because ${writer} is lost`,
  ),
  'backup-key-replaced': row<{ place: string }>(
    'info',
    'backup',
    'place',
    ({ place }) =>
      `the backups to ${place} have a new key, because a host was stolen; the owner's key opens old and new`,
  ),
  'drill-passed': row<Vm & { place: string; point: string }>(
    'info',
    'drill',
    'vm',
    ({ name, place, point }) => `the drill of backup ${point} of ${name} in ${place} has passed`,
  ),
  'drill-unseen': row<Vm & { place: string; point: string }>(
    'info',
    'drill',
    'vm',
    ({ name, place, point }) =>
      `backup ${point} of ${name} in ${place} was restored, but its boot was not seen`,
  ),
  'drill-failed': row<Vm & Why & { place: string; point: string }>(
    'warn',
    'drill',
    'vm',
    ({ name, place, point, why }) => `the drill of backup ${point} of ${name} in ${place} has failed: ${why}`,
  ),
  'vm-failed': row<Vm & Why>('warn', 'failed', 'vm', ({ name, why }) => `${name} failed: ${why}`),
  'vm-unhealthy': row<Vm & Why>('warn', 'unhealthy', 'vm', ({ name, why }) => `${name} is unhealthy: ${why}`),
  'vm-healthy': row<Vm>('info', 'healthy', 'vm', ({ name }) => `${name} is healthy again`),
  'vm-health-restart': row<Vm & Why & { restarts: number }>(
    'warn',
    'health-restart',
    'vm',
    ({ name, why, restarts }) => `${name} is restarted (restart ${restarts}): ${why}`,
  ),
  'vm-given-up': row<Vm & Why & { restarts: number }>(
    'warn',
    'given-up',
    'vm',
    ({ name, why, restarts }) =>
      `${name} is still unhealthy after restart ${restarts}, and is not restarted again: ${why}`,
  ),
  'vm-found': row<Vm & { state: string; epoch: string }>(
    'debug',
    'adopted',
    'vm',
    ({ name, state, epoch }) => `${name} was found ${state} under ${epoch}`,
  ),
  'vm-granted': row<Vm & { epoch: string }>(
    'debug',
    'granted',
    'vm',
    ({ name, epoch }) => `this host may run ${name} under ${epoch}`,
  ),
  'vm-wished': row<Vm & { wanted: string; at: string }>(
    'info',
    'wished',
    'vm',
    ({ name, wanted }) => `${name} is wanted ${wanted}: its host keeps that until its site can record it`,
  ),
  'vm-wish-decided': row<Vm & { wanted: string; at: string; agreed: string }>(
    'info',
    'wished',
    'vm',
    ({ agreed, at, name, wanted }) =>
      agreed === wanted
        ? `the site has recorded that ${name} is wanted ${wanted}`
        : `${name} was wanted ${wanted} on its host at ${at}, but a later command in the site's log wants it ${agreed}`,
  ),
  'log-recovered': row<{ group: string; generation: string; host: string }>(
    'warn',
    'recovered',
    'group',
    ({ generation, group, host }) =>
      `a recovery has started generation ${generation} of ${group}, without ${host}`,
  ),
  'removal-not-repeated': row<{ group: string; why: string }>(
    'warn',
    'recovered',
    'group',
    ({ group, why }) => `the recovery of ${group} has lost a removal, which this peer cannot repeat: ${why}`,
  ),
  'vm-claimed': row<Vm>(
    'info',
    'claimed',
    'vm',
    ({ name }) => `an operator confirmed that ${name} runs on no other host`,
  ),
  'vm-operation': row<Vm & Why & { operation: string }>(
    'debug',
    ({ operation }) => operation,
    'vm',
    ({ name, operation, why }) => `${operation} ${name}: ${why}`,
  ),
  'guest-entered': worded<'vm', Vm>('info', 'entered', 'vm', 'anna at hill/mast types on the console of web'),

  'move-phase': row<{ job: string; name: string; phase: string }>(
    'info',
    'move',
    'job',
    ({ name, phase }) => `move ${name}: ${phase}`,
  ),
  'move-attempt-failed': row<{ job: string; name: string; why: string }>(
    'warn',
    'move',
    'job',
    ({ name, why }) => `move ${name}: an attempt to send the running guest has failed: ${why}`,
  ),
  'owner-key-set': ofSetup<{ fingerprint: string }>(
    'info',
    ({ fingerprint, site }) => `site ${site} seals its secrets in backups for the owner's key ${fingerprint}`,
  ),
  'escrow-set': ofSetup<{ sites: string }>(
    'info',
    ({ site, sites }) => `site ${site} shares its secrets with ${sites || 'no other site'}`,
  ),
  'site-restored': ofSetup<{ place: string }>(
    'info',
    ({ place, site }) => `site ${site} was restored from ${place}`,
  ),
  'policy-changed': ofBalance<{ version: number; changes: string }>(
    'info',
    ({ changes, site, version }) =>
      `site ${site} has version ${version} of its policy${changes && `: ${changes}`}`,
  ),
  'balance-recommended': ofBalance<{ steps: number; first: string }>(
    'info',
    ({ first, steps }) => `recommended${steps === 1 ? '' : `, as the first of ${steps} steps`}: ${first}`,
  ),
  'balance-notice': ofBalance<Why>('warn', ({ site, why }) => `at site ${site}: ${why}`),
  'balance-settled': ofBalance('info', ({ site }) => `site ${site} has nothing left to mend`),
  'balance-step': worded<'subject', { subject: string; name: string; job: string }>(
    'info',
    'balance',
    'subject',
    'move web from quay to dock, because the VMs of quay need 97 % of its CPU',
  ),
  'placement-program-failed': row<Host & Why>(
    'warn',
    'balance',
    'peer',
    ({ why }) => `${why}; VMs are placed without it`,
  ),
  'command-queued': row<{ job: string; name: string; command: string }>(
    'info',
    'job',
    'job',
    ({ command, name }) => `queued for ${name}: ${command}`,
  ),
  'job-ended': row<Job>('info', 'job', 'job', jobText),
  'job-failed': row<Job>('warn', 'job', 'job', jobText),
  'move-forced': worded('warn', 'unsafe', 'job', 'cancelled by force: …'),
  'vm-presented': row<Vm>(
    'warn',
    'presented',
    'vm',
    ({ name }) =>
      `no log had ${name} any more, as after a recovery: this host has it, and has reported it again`,
  ),
  'command-dropped': worded(
    'warn',
    'refused',
    'vm',
    'web was to be stopped, and was deleted where it lives now',
  ),

  'peer-lost': ofPeer<Peer>('warn', (peer) => `${peer} does not answer`),
  'peer-found': ofPeer<Peer>('info', (peer) => `${peer} answers`),
  'peer-asleep': ofPeer<Peer>('info', (peer) => `${peer} is asleep`),
  'peer-waking': ofPeer<Peer & Why>('info', (peer, { why }) => `${peer} is being woken: ${why}`),
  'peer-awake': ofPeer<Peer>('info', (peer) => `${peer} is awake`),
  'peers-lost': ofMany('warn', 'do not answer'),
  'peers-found': ofMany('info', 'answer'),
  'peer-removed': worded('warn', 'mesh', 'peer', 'other peers have removed this one: …'),
  'host-replaced': row<{ host: string; job: string }>(
    'warn',
    'unsafe',
    'host',
    ({ host }) =>
      `a spare replaces ${host}, by force: if that is only cut off, its VMs run twice until it learns of this`,
  ),
  'spare-refused': row<{ host: string }>(
    'warn',
    'mesh',
    'host',
    ({ host }) => `${host} answers again, so the token for its spare is revoked`,
  ),
  'journal-replaced': ofPeer<Peer & Why>(
    'warn',
    (peer, { why }) => `the journal of ${peer} is not the one that was copied here: ${why}`,
  ),
  bug: row<{ what: string; why: string; stack: string }>(
    'error',
    'bug',
    'what',
    ({ what, why }) => `a bug has ended ${what}, and the peer goes on: ${why}`,
  ),
  'peer-request': worded('info', 'asked', 'subject', 'vm.stop web by hill/mast'),

  'operator-set': row<{ operator: string; rights: string }>(
    'info',
    'operator',
    'operator',
    ({ operator, rights }) => `${operator} is ${rights} from now on`,
  ),
  'site-rights': row<{ site: string; change: string }>(
    'info',
    'operator',
    'site',
    ({ change, site }) => `${site}: ${change}`,
  ),
  'recovery-confirmed': row<{ generation: string; by: string }>(
    'warn',
    'operator',
    'generation',
    ({ by, generation }) => `this peer follows generation ${generation} of the mesh, of which ${by} has told`,
  ),
  'recovery-key': row<{ fingerprint: string; change: string }>(
    'warn',
    'operator',
    'fingerprint',
    ({ change, fingerprint }) => `the recovery key ${fingerprint} was ${change}`,
  ),
  'log-sent': row<{ group: string; address: string }>(
    'warn',
    'recovered',
    'group',
    ({ address, group }) =>
      `this peer has sent its log of ${group} to the holder of the recovery key at ${address}`,
  ),
  'successor-followed': row<{ generation: string; address: string }>(
    'warn',
    'recovered',
    'generation',
    ({ address, generation }) =>
      `this peer follows generation ${generation} of the mesh, which the recovery key has signed; it was found at ${address}`,
  ),
  'address-given': row<{ peer: string; address: string }>(
    'info',
    'operator',
    'peer',
    ({ address, peer }) => `this peer also looks for ${peer} at ${address}`,
  ),
  'project-set': row<{ project: string; quota: string }>(
    'info',
    'project',
    'project',
    ({ project, quota }) => `project ${project} has this quota at each site: ${quota}`,
  ),
  'volume-created': ofVolume('info', ({ volume }) => `volume ${volume} was created`),
  'volume-deleted': ofVolume('info', ({ volume }) => `volume ${volume} was deleted`),
  'volume-undeleted': ofVolume('info', ({ volume }) => `volume ${volume} was undeleted`),
  'volume-purged': ofVolume('info', ({ volume }) => `the deleted volume ${volume} was purged`),
  'volume-stuck': ofVolume<Why>(
    'warn',
    ({ volume, why }) => `volume ${volume} stays as it is, and this host tries again: ${why}`,
  ),
  'project-deleted': row<{ project: string }>(
    'info',
    'project',
    'project',
    ({ project }) => `project ${project} was deleted`,
  ),
  'revision-published': ofRollout<{ waves: number }>(
    'info',
    ({ fleet, revision, waves }) => `revision ${revision} of fleet ${fleet} was published; waves: ${waves}`,
  ),
  'wave-opened': ofRollout<{ wave: number; waves: number }>(
    'info',
    ({ fleet, revision, wave, waves }) =>
      `revision ${revision} of fleet ${fleet} goes to wave ${wave} of ${waves}`,
  ),
  'revision-stable': ofRollout(
    'info',
    ({ fleet, revision }) => `revision ${revision} of fleet ${fleet} is stable`,
  ),
  'revision-withdrawn': ofRollout<{ sites: string }>(
    'warn',
    ({ fleet, revision, sites }) =>
      `revision ${revision} of fleet ${fleet} was withdrawn${sites ? `: it has failed at ${sites}` : ' by an operator'}`,
  ),
  'rollout-paused': ofRollout<{ sites: string }>(
    'warn',
    ({ fleet, revision, sites }) =>
      `revision ${revision} of fleet ${fleet} was paused${sites ? `: ${sites} fell silent during the update` : ' by an operator'}`,
  ),
  'rollout-resumed': ofRollout(
    'info',
    ({ fleet, revision }) => `the rollout of revision ${revision} of fleet ${fleet} goes on`,
  ),
  'network-created': ofNetwork<{ subnet: string }>(
    'info',
    ({ network, subnet }) => `network ${network} was created with subnet ${subnet}`,
  ),
  'network-changed': ofNetwork<{ change: string }>(
    'info',
    ({ change, network }) => `network ${network} was changed: ${change}`,
  ),
  'network-deleted': ofNetwork('info', ({ network }) => `network ${network} was deleted`),

  'disk-full': ofHost<{ freeMiB: number }>(
    'warn',
    ({ freeMiB }) => `the disk of the data folder is full: ${freeMiB} MiB are free`,
  ),
  'disk-room': ofHost<{ freeMiB: number }>(
    'info',
    ({ freeMiB }) => `the disk of the data folder has room again: ${freeMiB} MiB are free`,
  ),
  'clock-off': worded('warn', 'host', 'peer', 'the clock of this host is 3 min ahead'),
  'clone-refused': worded(
    'warn',
    'host',
    'peer',
    'two machines act as till: quay keeps the machine at 192.0.2.7, which it knew first, and refuses the clone at 192.0.2.8',
  ),
  'history-unwritable': ofHost<Why>(
    'warn',
    ({ why }) => `the history of load is not written until the disk works again: ${why}`,
  ),
  'history-writable': ofHost('info', () => 'the history of load is written again'),
  'alert-sent': row<{ peer: string; target: string; text: string }>(
    'info',
    'alert',
    'peer',
    ({ target, text }) => `sent an alert to ${target}: ${text.replaceAll('\n', '; ')}`,
    'sent an alert to alerts.slack: peer hill/mast does not answer',
  ),
  'alert-undelivered': row<{ peer: string; target: string } & Why>(
    'warn',
    'alert',
    'peer',
    ({ target, why }) => `an alert was not taken by ${target}, and is tried again: ${why}`,
  ),
  'guests-unknown': ofHost<Why>(
    'warn',
    ({ why }) => `no VM of this host is started, stopped or moved: ${why}`,
  ),
  'host-check-failed': row<{ peer: string; check: string; state: string; why: string }>(
    'warn',
    'host',
    'peer',
    ({ check, state, why }) => `its check ${check} is ${state}: ${why}`,
  ),
  'host-check-passed': row<{ peer: string; check: string }>(
    'info',
    'host',
    'peer',
    ({ check }) => `its check ${check} passes again`,
  ),
  'pool-limited': row<{ peer: string; pool: string; lacks: string }>(
    'warn',
    'host',
    'peer',
    ({ lacks, pool }) =>
      `the file system of its pool ${pool} lacks features. ${describeLacks(lacks.split(','))}`,
  ),
  'host-note': worded('info', 'host', 'peer', 'guests have no control group: …'),
  'store-note': worded('info', 'store', 'subject', 'the disk has changed 3 chunks, of 1 image'),
  'image-published': worded('info', 'publish', 'image', 'the image is published on …'),
} as const

export type EventCode = keyof typeof EVENTS
export type EventParams<C extends EventCode> = (typeof EVENTS)[C] extends Row<infer P> ? P : never
