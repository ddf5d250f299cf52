/**
 * Says how each command ends at a terminal. A command that changes something ends with a line that says what has
 * happened. A test checks that every command has a row here, or is listed as one that changes nothing.
 *
 * Some last lines are the same for all commands, and need no row: those of a dry run and of a partial success
 * (../session.ts), of a job (../commands/job.ts), and of a queued command (../queue.ts).
 */
import { humanBytes } from '../../../protocols/amounts.ts'
import { shownWithSites } from '../../base/text.ts'
import type { Begun } from '../../cluster/data-folder/offline.ts'
import { many } from '../../endpoints/status/page/phrases.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { RecoveryResult } from '../../rpc/operations/lost-site.ts'
import type { CopiesView, JobView, VmView } from '../../rpc/views.ts'
import type { Ending, Sentence } from '../session.ts'
import { changesText } from './changes-text.ts'
import { copiesText } from './copies-text.ts'

/** The sentence is printed below the answer. */
const below = <T extends object>(sentence: Sentence<T>): Ending => ({
  sentence: (answer: T, session) =>
    sentence(Array.isArray(answer) ? answer : shownWithSites(answer), session),
})
/** The sentence is printed instead of the answer. */
const instead = <T extends object>(sentence: Sentence<T>): Ending => ({
  ...below(sentence),
  hidesAnswer: true,
})
/** The command, or the job that it follows, prints the last line itself. */
const OWN: Ending = {}
/** The command prints the last line itself, instead of the answer. */
const OWN_ALONE: Ending = { hidesAnswer: true }

type Named = { readonly name: string }
type Placed = Answer<'vm.create'>
type Joined = { readonly peer: string; readonly site: string }

const hostOf = ({ host, site }: Placed | VmView): string => (site === undefined ? host : `${site}/${host}`)
const was = (noun: string, done: string) => instead<Named>(({ name }) => `${noun} ${name} was ${done}`)

const VM_STATE = instead<VmView>((vm) => `${vm.name} is ${vm.state} on ${hostOf(vm)}`)

const VM_CREATED = instead<Placed>((vm, session) => {
  if (session.values['start'] === false) return `${vm.name} was created on ${hostOf(vm)}, and is stopped`
  if (session.has('detach')) return `${vm.name} was created, and ${hostOf(vm)} is going to start it`
  return `${vm.name} was created and started on ${hostOf(vm)}`
})

const VM_CHANGED = instead<Answer<'vm.set'>>((answer, { values }) => changesText(answer, values))

const PROTECTION = below<Partial<Answer<'site.protect'>> & { vm?: string }>(({ site, vm, ...rule }) => {
  const has = Object.keys(rule).length === 0 ? 'has no protection rule' : 'has the protection rule above'
  return `${vm ?? `site ${site}`} ${has}`
})

const NETWORK_CHANGED = instead<Answer<'network.publish'>>(
  ({ change, network }) => `network ${network} was changed: ${change}`,
)
const PINNED = instead<Answer<'image.pin'> | CopiesView>((answer) => {
  if ('copies' in answer) return copiesText(answer)
  const { image, name, peer, pinned, released } = answer
  if (released !== undefined) return `image ${name} is no longer pinned, and its copies may be pruned`
  return `image ${name || image} is ${pinned ? 'pinned' : 'not pinned'} on ${peer}`
})
const REMOVED = instead<Answer<'peer.remove'>>(({ peer, removedAt }) =>
  removedAt === undefined
    ? `${peer} was removed from the mesh`
    : `the removed host ${peer} was declared stolen`,
)
const RECOVERED = instead<Begun>(
  ({ group, peer }) => `${group} was recovered, with ${peer} as its only voter`,
)
/** A listing has no path, and is printed as it is. A folder has no size. */
const FILE_SAVED = instead<{ path?: string; bytes: number | null }>(
  ({ bytes, path }) => path && `saved ${bytes === null ? 'the folder' : humanBytes(bytes)} as ${path}`,
)
const RIGHTS: Ending = { otherwise: 'the sites have the rights above' }
const POLICY: Ending = { otherwise: 'the policy is in force' }

/** Returns the ending of a fleet command for one site. `fleet resume` without --site prints its own last line. */
const fleetAtSite = (done: string): Ending =>
  below<Named & { site?: string }>(({ name, site }) => site && `fleet ${name} ${done} at ${site}`)

export const ENDINGS: Readonly<Record<string, Ending>> = {
  init: instead<Joined>(({ peer, site }) => `a new mesh was created, with ${site}/${peer} as its first peer`),
  join: instead<Joined>(({ peer, site }) => `${site}/${peer} has joined the mesh`),
  recover: instead<Joined>(
    ({ peer, site }) => `${site}/${peer} has taken over the mesh; the other sites follow once it runs`,
  ),
  leave: REMOVED,
  login: instead<Named>(({ name }) => `this machine is logged in as ${name}`),
  logout: OWN,
  apply: OWN,
  rebalance: OWN,
  run: VM_CREATED,
  // The command says itself that a guest has booted, with its sign.
  wait: instead<VmView>(({ name }, session) =>
    session.text('for') === 'booted' ? undefined : `${name} is ${session.text('for')}`,
  ),

  'site limit': RIGHTS,
  'site grant': RIGHTS,
  'site witness': below((_, session) => {
    const { peer, site } = session.words
    if (session.has('remove')) return `site ${site} has no witness at another site`
    return peer && `${peer} was chosen as the witness of site ${site}`
  }),
  'site overdraw': OWN_ALONE,
  'site remove': OWN_ALONE,
  'site prices': below<Answer<'site.prices'>>(
    ({ site }, session) => session.text('file') && `the prices of site ${site} were stored`,
  ),
  'site protect': PROTECTION,
  'site evacuate': OWN,
  'site return': OWN,
  'site recover': below<RecoveryResult[]>((vms, session) => {
    const byOutcome = [...Map.groupBy(vms, ({ outcome }) => outcome)]
    const counts = byOutcome.map(([outcome, { length }]) => `${many(length, 'VM')} ${outcome}`)
    return `the ${session.has('drill') ? 'drill' : 'recovery'} has ended: ${counts.join(', ') || 'it found no VM'}`
  }),

  'recovery-key create': instead<Answer<'recovery-key.set'>>(
    ({ fingerprint }) => `the mesh names the recovery key ${fingerprint}`,
  ),
  'recovery-key set': instead<Answer<'recovery-key.set'>>(
    ({ fingerprint }) => `the mesh names the recovery key ${fingerprint}`,
  ),
  'recovery-key revoke': instead<Answer<'recovery-key.revoke'>>(
    ({ fingerprint }) => `the recovery key ${fingerprint} was revoked`,
  ),

  'peer address': instead<Answer<'peer.address'>>(({ address, answers, peer }) =>
    answers === 'successor'
      ? `the successor of ${peer} answers at ${address}, and has the recovery key`
      : `${peer} answers again; this peer also looks for it at ${address}`,
  ),
  'peer drain': OWN_ALONE,
  'peer restart': OWN,
  'peer sleep': OWN,
  'peer wake': OWN,
  'peer remove': REMOVED,
  'peer replace': instead<{ peer: string }>(({ peer }) => `this data folder has replaced that of ${peer}`),
  'peer label': instead<Answer<'peer.label'>>(({ labels, name }) => {
    const pairs = Object.entries(labels).map((pair) => pair.join('='))
    return pairs.length === 0 ? `${name} has no labels` : `${name} has the labels ${pairs.join(', ')}`
  }),

  'raft transfer': instead<Answer<'raft.transfer'>>(({ group, to }) => `${to} is the leader of ${group}`),
  'raft snapshot save': { hidesAnswer: true, otherwise: 'the snapshot was saved' },
  'raft snapshot restore': RECOVERED,
  'raft recover': RECOVERED,
  'raft confirm': OWN_ALONE,

  'vm create': VM_CREATED,
  'vm import': below<Placed>((vm) => `${vm.name} was imported to ${hostOf(vm)}`),
  'vm export': OWN,
  'vm transfer': instead<Placed>(({ name }, session) => `${name} was transferred to ${session.text('to')}`),
  'vm move': OWN,
  'vm delete': instead((_, session) => `${session.word('vm')} was deleted`),
  'vm start': VM_STATE,
  'vm stop': VM_STATE,
  'vm pause': VM_STATE,
  'vm resume': VM_STATE,
  'vm restart': instead<VmView>((vm) => `${vm.name} was restarted on ${hostOf(vm)}`),
  'vm reset': instead<VmView>(({ name }) => `${name} was reset`),
  'vm set': VM_CHANGED,
  'vm edit': VM_CHANGED,
  'vm rename': instead<Named>(({ name }, session) => `${session.word('vm')} is now named ${name}`),
  'vm seal': instead<Answer<'vm.seal'>>(
    ({ name, sites }) => `the secrets of ${name} are sealed for ${sites.join(', ')}`,
  ),
  'vm cp': instead<{ path: string; bytes: number }>(
    ({ bytes, path }) => `copied ${humanBytes(bytes)} to ${path}`,
  ),
  'vm files': FILE_SAVED,
  'backup files': FILE_SAVED,
  'vm snapshot create': OWN,
  'vm snapshot restore': OWN,
  'vm snapshot delete': instead(
    (_, { words }) => `snapshot ${words['snapshot']} of ${words['vm']} was deleted`,
  ),
  'vm protect': PROTECTION,
  'vm replica delete': instead<Answer<'replica.delete'>>(
    ({ name, points }) => `deleted ${many(points, 'recovery point')} of ${name} from this peer`,
  ),
  'vm failover': OWN,
  'vm restore': OWN,
  'vm copy': OWN,
  'vm backup': below((_, session) => {
    const backups = `backups of ${session.word('vm')} to ${session.text('to')} are scheduled`
    return session.has('off') ? `no more ${backups}` : `${backups} every ${session.text('every')}`
  }),
  'backup restore': OWN,
  'backup verify': OWN,
  'backup prune': OWN,
  'backup drill': OWN,
  'backup disconnect': instead<Answer<'backup.disconnect'>>(
    ({ place }) => `${place} is no longer listed; no backup was deleted, and this peer keeps the key`,
  ),

  'image import': OWN,
  'image kernel': OWN,
  'image pull': OWN,
  'image export': OWN,
  'image verify': OWN,
  'image publish': OWN,
  'image unpublish': instead<Named>(({ name }) => `image ${name} is no longer published`),
  'image rename': instead<Answer<'image.rename'>>(
    ({ before, name }) => `image ${before} is now named ${name}`,
  ),
  'image rm': instead<Answer<'image.remove'>>(
    ({ name, usedBy }) =>
      `image ${name} was removed${usedBy.length === 0 ? '' : `; its data stays for ${usedBy.join(', ')}`}`,
  ),
  'image pin': PINNED,
  'image unpin': PINNED,
  'image kept': OWN,
  'image prune': OWN,

  'policy apply': POLICY,
  'policy rollback': POLICY,
  'fleet pause': OWN_ALONE,
  'fleet promote': OWN_ALONE,
  'fleet rollback': OWN_ALONE,
  'fleet delete': OWN_ALONE,
  'fleet hold': fleetAtSite('is held'),
  'fleet resume': fleetAtSite('is no longer held'),
  'fleet reset': fleetAtSite('was reset'),
  'fleet adopt': fleetAtSite('has adopted its VMs'),
  'fleet release': fleetAtSite('has released its VMs'),

  'volume create': was('volume', 'created'),
  'volume delete': OWN_ALONE,
  'network create': was('network', 'created'),
  'network delete': OWN_ALONE,
  'network publish': NETWORK_CHANGED,
  'network unpublish': NETWORK_CHANGED,
  'network route': NETWORK_CHANGED,
  'network join': { otherwise: 'the laptop was added to the network' },
  'network leave': NETWORK_CHANGED,
  'network rule add': NETWORK_CHANGED,
  'network rule remove': NETWORK_CHANGED,
  'network rule default': NETWORK_CHANGED,

  'job watch': OWN,
  'job cancel': instead<JobView>(
    ({ id, state }) => `job ${id} ${state === 'failed' ? 'has' : 'is'} ${state}`,
  ),
  'project create': was('project', 'created'),
  'project set': below<Named>(({ name }) => `the quota of project ${name} was set`),
  'project delete': OWN_ALONE,
  'token create': {
    ...below<unknown[]>(({ length }) => `wrote ${many(length, 'token')}`),
    otherwise: 'the token was created, and is shown only this once',
  },
  'token revoke': instead<Answer<'token.revoke'>>(({ id, name, state }) => `token ${name || id} is ${state}`),
  'operator set': below<Named>(({ name }) => `operator ${name} has the rights above`),
  'operator remove': instead<Answer<'operator.remove'>>(({ name, revokedTokens = [] }) =>
    revokedTokens.length === 0
      ? `operator ${name} was removed`
      : `operator ${name} was removed, and the tokens that it made were revoked: ${revokedTokens.join(', ')}`,
  ),
  'signer create': { otherwise: 'the key was created; the line above is its public part' },
}
