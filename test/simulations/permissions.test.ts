/**
 * Every request and every proposal from every kind of peer: of the same site, of another, removed, never admitted.
 * Frames that a peer of the released version forwards are written out here.
 */
import test from 'ava'
import { type MeshCommand, meshCommand } from '../../node/state/mesh-machine.ts'
import { type SiteCommand, siteCommand } from '../../node/state/site-machine.ts'
import { OPERATIONS } from '../../node/rpc/operations.ts'
import { vmById } from '../../node/rpc/operations/row.ts'
import { ask, ASK, PROPOSE, proposal } from '../../protocols/ask/messages.ts'
import { type Asked, envelopeCommand } from '../../protocols/raft/envelope.ts'
import type { Transport } from '../../protocols/transport.ts'
import { specNamed } from '../../simulator/operators.ts'
import { leastOf } from '../node/api/samples.ts'
import { Mesh } from '../node/mesh.ts'

const ULID = '01JQ0000000000000000000000'
const IMAGE = 'a'.repeat(64)
const SECRET = 'f'.repeat(64)

/** aa-1 serves the requests. cc-1 is removed during the test, and zz is never admitted. */
const mesh = new Mesh([
  { name: 'aa', peers: 2 },
  { name: 'bb', peers: 1 },
  { name: 'cc', peers: 1 },
])
const STRANGER = 'Simpeerzzzzzzzzz'
const [aa1, aa2, bb1, cc1] = ['aa-1', 'aa-2', 'bb-1', 'cc-1'].map((name) => mesh.host(name).terms.id)
const web = mesh.running('web', 'aa-1')
const [aa, bb] = [aa1, bb1].map((id) => mesh.context('aa-1').agreement.mesh.state.peers[id ?? '']?.site ?? '')
const stranger = mesh.cluster.network.join(STRANGER, 'zz').transport
stranger.allow(new Map([[aa1 ?? '', []]]))

const transportOf = (peer: string): Transport =>
  peer === 'stranger' ? stranger : (mesh.host(peer).peer?.transport as Transport)

/** @returns For each frame the code of its failure, or ok. */
function rpc(from: string, protocol: string, frames: readonly Uint8Array[]): string[] {
  const answers: string[] = []
  for (const frame of frames)
    transportOf(from).request(aa1 ?? '', protocol, frame, 5_000, (outcome) =>
      answers.push(outcome.ok ? 'ok' : outcome.failure.code),
    )
  mesh.until(`${from} is answered`, () => answers.length === frames.length)
  return answers
}
const request = (from: string, protocol: string, frame: Uint8Array): string =>
  rpc(from, protocol, [frame])[0] ?? ''
const question = (method: string, params: object): Uint8Array =>
  ask.encode({ method, params: JSON.stringify(params), hops: 1 })
const asks = (from: string, method: string, params: object): string =>
  request(from, ASK, question(method, params))

/** Names a VM that does not exist. A peer that is told so was served. */
const NONE = { name: `${aa}-${ULID}` }
const RESERVE = {
  m: ULID,
  name: 'new',
  host: null,
  epoch: [0, 1, 0, 1],
  bytes: 0,
  spec: JSON.stringify(specNamed('new')),
}
const { m: _, ...terms } = RESERVE
const CHECK = { ...terms, name: 'newer', from: '' }
const PROBE = { network: ULID, from: '10.77.0.2', to: '10.77.0.3', protocol: 'icmp' }
type Questions = Readonly<Record<string, readonly [params: object, answer: string]>>
/** Whatever is typed about a VM at any peer. */
const ABOUT_VMS = Object.entries(OPERATIONS).flatMap(([method, { askers, params, passed }]) =>
  askers === 'mesh' && passed === vmById ? [[method, [leastOf(params, NONE), 'NOT_FOUND']] as const] : [],
)
const FROM_ANYWHERE: Questions = {
  'move.permit': [{ vm: `${aa}-${ULID}`, name: 'new' }, 'ok'],
  'point.prove': [{ images: [] }, 'ok'],
  ...Object.fromEntries(ABOUT_VMS),
  'signature.present': [leastOf(OPERATIONS['signature.present'].params, {}), 'USAGE'],
  'vm.rehearse': [{ ...NONE, to: 'bb', checks: ['true'] }, 'NOT_FOUND'],
  'vm.set': [{ ...NONE, changes: { cpus: 2 } }, 'NOT_FOUND'],
  'host.abilities': [{}, 'ok'],
  'job.page': [{ ofSite: true }, 'ok'],
  'owner-key.show': [{}, 'NOT_FOUND'],
  'owner-key.set': [{ key: 'A'.repeat(43), dryRun: true }, 'ok'],
  'site.protect': [{ changes: {}, dryRun: true }, 'ok'],
  'backup.coverage': [{}, 'ok'],
  'escrow.show': [{}, 'ok'],
  'escrow.set': [{ sites: [] }, 'ok'],
  'policy.show': [{}, 'ok'],
  'policy.apply': [{ policy: {}, dryRun: true }, 'ok'],
  'policy.rollback': [{ version: 9 }, 'NOT_FOUND'],
  'policy.test': [{ policy: {} }, 'ILLEGAL_STATE'],
  'balance.plan': [{}, 'ok'],
  'balance.start': [{ accept: 'none' }, 'STALE'],
  'plan.store': [{ plan: '{}' }, 'FRAME_INVALID'],
  'changes.wait': [{ limitMs: 0 }, 'ok'],
  'job.show': [{ name: 'none' }, 'NOT_FOUND'],
  'job.cancel': [{ name: 'none', force: true }, 'NOT_FOUND'],
  'raft.health': [{ group: 'site/aa' }, 'ok'],
  'network.overlaps': [{ subnet: '10.77.0.0/16' }, 'ok'],
  'network.applied': [{ network: ULID }, 'ok'],
  'network.entrance': [{ network: ULID }, 'NOT_FOUND'],
  'network.probe-source': [PROBE, 'NOT_FOUND'],
  'network.probe-target': [PROBE, 'NOT_FOUND'],
  'volume.page': [{ after: '' }, 'ok'],
  'volume.show': [{ name: 'data' }, 'NOT_FOUND'],
  'volume.create': [{ name: 'data', dryRun: true }, 'ok'],
  'volume.delete': [{ name: 'data' }, 'NOT_FOUND'],
  'deleted.here': [{ kind: 'vm' }, 'ok'],
  'vm.undelete': [{ name: 'none' }, 'NOT_FOUND'],
  'vm.purge': [{ name: 'none' }, 'NOT_FOUND'],
  'volume.undelete': [{ name: 'data' }, 'NOT_FOUND'],
  'volume.purge': [{ name: 'data' }, 'NOT_FOUND'],
  'device.here': [{}, 'ok'],
  'project.here': [{ name: 'retail' }, 'ok'],
  'usage.read': [{ sinceMs: 0, untilMs: 1 }, 'ok'],
  'network.users': [{ name: 'shop' }, 'ok'],
  'fleet.keep': [{ file: { image: IMAGE, bytes: 1 }, from: aa2 }, 'ok'],
  'capacity.read': [{}, 'ok'],
  'site.prices': [{}, 'USAGE'],
  'site.offer': [{ host: aa2 }, 'ok'],
  'peer.drained': [{ name: aa2 }, 'ok'],
  'vm.create-here': [{ name: 'far', spec: specNamed('far'), images: [], dryRun: true }, 'ok'],
  'site.witness': [{ name: 'aa' }, 'ok'],
  'site.witnesses': [{ name: 'aa' }, 'ok'],
  'raft.transfer': [{ group: 'site/aa', to: 'aa-1', dryRun: true }, 'ok'],
  'raft.read': [{ group: 'mesh' }, 'ok'],
  'digests.fresh': [{}, 'ok'],
  'digests.read': [{ sites: [bb] }, 'ok'],
  'raft.electable': [{ group: 'mesh', without: aa2 }, 'ok'],
  'raft.kept': [{ group: 'site/aa' }, 'ok'],
  'image.pin': [{ name: IMAGE, undo: true }, 'ok'],
  'image.copies': [{}, 'ok'],
  'image.keep': [{ image: IMAGE }, 'NOT_FOUND'],
  'image.find': [{ name: 'base' }, 'ok'],
  'backup.stands-in': [{ path: '/nas', writer: 'x' }, 'ok'],
  'image.vouch': [{ images: [IMAGE] }, 'ok'],
  'point.page': [NONE, 'ok'],
  'point.read': [{ ...NONE, id: ULID }, 'NOT_FOUND'],
  'point.delete': [{ ...NONE, id: ULID }, 'ok'],
  'failover.check': [NONE, 'ok'],
  'recovery.remains': [{ site: 'none' }, 'ok'],
  'site.recover.plan': [{ name: 'none', to: 'aa' }, 'NOT_FOUND'],
  'site.recover': [{ name: 'none', to: 'aa' }, 'NOT_FOUND'],
  'site.recover.mesh': [{ name: 'none', to: 'aa' }, 'NOT_FOUND'],
  'recovery.mesh': [{ site: 'none' }, 'NOT_FOUND'],
  'failover.recover': [NONE, 'ok'],
  'peer.votes': [{ name: aa2 }, 'ok'],
  'peer.sleep': [{ name: 'none', dryRun: true }, 'NOT_FOUND'],
  'peer.wake': [{ name: aa2, dryRun: true }, 'ok'],
  'peer.stores': [{}, 'ok'],
  'peer.lives': [{ name: aa2 }, 'ok'],
}
const FROM_THE_SITE: Questions = {
  'volume.use': [{ names: [] }, 'ok'],
  'balance.costs': [{}, 'ok'],
  'vm.user-data': [{ name: web }, 'NOT_FOUND'],
  'secrets.share': [{ envelope: 'a', host: 'a' }, 'ok'],
  'vm.variables': [{ name: web }, 'ok'],
  'user-data.keep': [{ name: `${aa}-${ULID}`, userData: 'x' }, 'ok'],
  'vm.create': [{ spec: specNamed('new'), start: false, dryRun: true }, 'ok'],
  'pair.prepare': [{ vm: web, network: '00' }, 'NOT_FOUND'],
  'failover.start-check': [{ vm: web, spec: JSON.stringify(specNamed('new')), isDrill: false }, 'ok'],
  'backup.marker': [{ path: '/nas' }, 'BACKUP_PLACE'],
  'backup.share': [
    { path: '/nas', writer: aa2, plain: true, allowsSecrets: true, pings: [] },
    'BACKUP_PLACE',
  ],
  'sleep.means': [{}, 'ok'],
  'sleep.signal': [{ host: aa2 }, 'ok'],
  'sleep.back': [{}, 'ok'],
  'site.hosts': [{}, 'ok'],
  'sleep.inherit': [{ from: aa2, what: { image: '0'.repeat(64), bytes: 1 } }, 'STALE'],
  'image.room': [{ what: 'new', images: [] }, 'ok'],
  'move.reserve': [{ ...RESERVE, vm: `${aa}-${ULID}` }, 'ok'],
  'move.check': [{ ...CHECK, vm: `${aa}-${ULID}` }, 'ok'],
  'secrets.check': [{ vm: web, name: 'web', project: 'default', envelope: 'a' }, 'SEALED'],
  'move.check-host': [{ vm: `${aa}-${ULID}`, spec: RESERVE.spec }, 'ok'],
  'guest.check': [{ name: `${aa}-${ULID}`, checks: ['true'] }, 'NOT_FOUND'],
  'recovery.take': [
    { ...NONE, from: bb, point: ULID, spec: RESERVE.spec, start: true, lostMs: 0 },
    'NOT_FOUND',
  ],
  'kept.delete': [{ vm: `${aa}-${ULID}`, force: true }, 'NOT_FOUND'],
  'move.cost': [{ vm: `${aa}-${ULID}`, from: aa2, images: [] }, 'ok'],
}
const SERVED = { ...FROM_ANYWHERE, ...FROM_THE_SITE }

test.serial('a peer is served what peers pass on, and what only its own site may ask, there alone', (t) => {
  for (const [method, [params, answer]] of Object.entries(SERVED))
    t.is(asks('aa-2', method, params), answer, method)
  for (const [method, [params, answer]] of Object.entries(FROM_ANYWHERE))
    t.is(asks('bb-1', method, params), answer, method)
  for (const [method, [params]] of Object.entries(FROM_THE_SITE))
    t.is(asks('bb-1', method, params), 'FORBIDDEN', method)
  // The home site of a VM reserves room for it.
  t.is(asks('bb-1', 'move.reserve', { ...RESERVE, vm: `${bb}-${ULID}`, name: 'theirs' }), 'ok')
})

test.serial(
  'no other operation is there for peers, nor one that names a path or looks something up by a name',
  (t) => {
    const others = Object.keys(OPERATIONS).filter((method) => !Object.hasOwn(SERVED, method))
    t.true(
      others.includes('image.export') && others.includes('image.import') && others.includes('token.create'),
    )
    for (const from of ['aa-2', 'bb-1'])
      for (const method of others)
        t.is(asks(from, method, { name: 'base', path: '/root/.ssh/authorized_keys' }), 'UNSUPPORTED', method)
    t.is(mesh.host('aa-1').snapshots.size, 0)
    t.is(asks('bb-1', 'vm.show', { name: 'web' }), 'FRAME_INVALID')
    t.is(asks('bb-1', 'image.pin', { name: IMAGE, peer: 'bb-1', undo: true }), 'FRAME_INVALID')
  },
)

const spec = JSON.stringify(specNamed('web'))
const epoch = [0, 9, 0, 9] as [number, number, number, number]
const victim = aa1 ?? ''
/**
 * Commands that bb-1 may not propose: they name another peer, or a VM with its home in another site. These cover every rule of
 * node/state/access/proposers.ts, so a new command needs a line only if its row has a rule of its own.
 */
const MESH_LIES: {
  readonly [K in MeshCommand['kind']]?: readonly [Omit<MeshCommand & { kind: K }, 'kind'>, lie: boolean]
} = {
  found: [{ mesh: ULID, peer: victim, peerName: 'x', site: aa ?? '', siteName: 'x', addresses: [] }, true],
  'token-create': [
    { id: ULID, secretHash: SECRET, siteName: '', expiresMs: 1, nowMs: 1, issuer: victim },
    true,
  ],
  'token-revoke': [{ id: ULID }, false],
  'viewer-token-create': [
    { id: ULID, name: 'x', secretHash: SECRET, expiresMs: 0, nowMs: 1, issuer: victim },
    true,
  ],
  'viewer-token-revoke': [{ id: ULID }, false],
  // The state machine refuses an unknown token.
  'operator-admit': [{ tokenId: ULID, secretHash: SECRET, nowMs: 1, operator: STRANGER, name: 'x' }, false],
  'operator-set': [{ operator: STRANGER }, false],
  'project-create': [{ name: 'retail', quota: {} }, false],
  'project-set': [{ name: 'retail', quota: {}, lifted: [] }, false],
  'project-delete': [{ name: 'retail' }, false],
  'operator-remove': [{ operator: STRANGER }, false],
  admit: [
    {
      tokenId: '',
      secretHash: SECRET,
      nowMs: 1,
      peer: STRANGER,
      peerName: 'x',
      siteName: 'x',
      newSite: 'abcdefgh',
      addresses: [],
    },
    true,
  ],
  'peer-update': [{ peer: victim, addresses: [] }, true],
  'peer-drain': [{ peer: victim, draining: true }, false],
  'peer-remove': [{ peer: victim, nowMs: 1, orphans: 0, by: aa2 ?? '' }, true],
  'site-give-up': [{ site: aa ?? '', to: bb ?? '', untilMs: 0 }, false],
  'site-return': [{ site: aa ?? '' }, false],
  'site-overdraw': [{ site: aa ?? '', untilMs: 0 }, false],
  'blocks-grant': [{ network: ULID, site: aa ?? '', pool: ULID, total: 2, isEmpty: true }, true],
  'fleet-step': [{ name: 'till', number: 1, steps: 0, step: 'pause' }, false],
  'site-remove': [{ site: aa ?? '' }, false],
  'vm-recover': [
    {
      m: ULID,
      vm: web,
      name: 'web',
      from: bb ?? '',
      to: aa ?? '',
      host: victim,
      epoch,
      wanted: 'running',
      spec,
      disks: [],
      recovered: { origin: { id: ULID, lineage: [] }, was: 'web', atMs: 0, lostMs: 0 },
    },
    true,
  ],
  'move-intend': [
    {
      m: ULID,
      vm: web,
      name: 'web',
      from: aa ?? '',
      to: bb ?? '',
      source: bb1 ?? '',
      host: bb1 ?? '',
      epoch,
      wanted: 'running',
      spec,
    },
    true,
  ],
  'move-take': [{ m: ULID, vm: web, host: victim, disks: [] }, true],
  'move-cancel': [{ m: ULID, vm: web, epoch, why: 'x', force: true }, true],
  'move-wish': [{ m: ULID, vm: web, wanted: 'stopped', kill: true, atMs: 0 }, false],
  'vm-withhold': [{ vm: web }, true],
  'vm-bar': [{ vm: web, why: 'sold' }, true],
  'lease-arm': [{ vm: web, epoch, n: 1, holder: victim, generation: 0 }, true],
  'lease-disarm': [{ vm: web, epoch, n: 1 }, true],
  'queue-add': [
    {
      id: ULID,
      site: aa ?? '',
      vm: 'web',
      project: 'default',
      method: 'vm.stop',
      by: victim,
      expiresMs: 0,
      order: '',
    },
    true,
  ],
  'queue-take': [{ id: ULID }, true],
  'queue-end': [{ id: ULID, atMs: 0 }, true],
  'queue-drop': [{ id: ULID, atMs: 0 }, false],
  'vm-deleted': [{ vm: web, epoch }, true],
  'present-grant': [{ peer: victim, generation: 1, vm: web, epoch, disks: [] }, true],
  presented: [{ peer: victim, generation: 1 }, true],
  'site-generation': [
    { site: aa ?? '', siteName: 'aa', generation: 1, member: `${victim}#1`, before: [0] },
    true,
  ],
}
const disk = { cpus: 1, memoryMiB: 1, diskBytes: 1, driver: 'x', labels: {} }
/**
 * Commands that aa-2 may not propose. It is a peer of the site, does not vote in the site's group, and hosts nothing.
 */
const SITE_LIES: {
  readonly [K in SiteCommand['kind']]?: readonly [Omit<SiteCommand & { kind: K }, 'kind'>, lie: boolean]
} = {
  'host-commit': [{ id: victim, name: 'x', ...disk }, true],
  'image-name': [{ name: 'x', image: IMAGE, bytes: 0, dataBytes: 0 }, false],
  'plan-start': [
    {
      plan: {
        id: ULID,
        kind: 'x',
        subject: 'x',
        terms: '',
        isEager: false,
        isStrict: false,
        isForeign: false,
        steps: [],
      },
      atMs: 0,
    },
    false,
  ],
  'plan-step': [
    { id: ULID, step: 0, job: ULID, from: 'pending', to: { state: 'done', job: ULID }, atMs: 0 },
    true,
  ],
  'plan-cancel': [{ id: ULID, atMs: 0 }, false],
  'image-rename': [{ name: 'x' }, false],
  'vm-create': [{ vm: web, name: 'web', spec, disks: [], host: victim, wanted: 'running' }, true],
  'vm-want': [{ vm: web, wanted: 'stopped', kill: true }, false],
  'vm-spec': [{ vm: web, name: 'web', spec }, false],
  'vm-delete': [{ vm: web }, false],
  'vm-withhold': [{ vm: web }, true],
  'lease-set': [{ vm: web, epoch, n: 1, state: 'released', meshGeneration: 0, siteGeneration: 0 }, true],
  'disk-label': [{ vm: web, epoch, expected: '', renewal: '', revision: 1 }, true],
  'vm-release': [{ vm: web, devices: [] }, true],
  'queue-settle': [{ id: ULID }, true],
  'vm-gone': [{ vm: web, epoch }, true],
  'vm-move': [{ m: ULID, vm: web, to: aa ?? '', host: aa2 ?? '', epoch, wanted: 'running' }, true],
  'vm-take': [{ m: ULID, vm: web, host: victim, disks: [] }, true],
  'vm-transition': [{ step: { kind: 'vm-take', m: ULID, vm: web, host: victim, disks: [] } }, true],
  'vm-move-cancel': [{ m: ULID, vm: web, epoch, why: 'x', force: true }, true],
  'vm-raise': [{ vm: web, epoch }, true],
  'vm-migrated': [{ vm: web, host: victim, epoch }, true],
  'vm-left': [{ m: ULID, vm: web }, true],
  reserve: [{ m: ULID, vm: web, name: 'x', spec, host: victim, epoch }, true],
  unreserve: [{ m: ULID, vm: web }, true],
  'vm-adopt': [
    { m: ULID, vm: web, name: 'x', spec, disks: [], host: victim, epoch, wanted: 'running' },
    true,
  ],
  'host-leave': [{ host: victim }, true],
  'present-grant': [
    {
      generation: 1,
      vm: web,
      name: 'x',
      spec,
      disks: [],
      host: victim,
      epoch,
      wanted: 'running',
      deleting: false,
    },
    true,
  ],
  presented: [{ host: victim, generation: 1 }, true],
  copies: [{ peers: [] }, true],
  invite: [{ id: NONE.name, nowMs: 0, untilMs: 0 }, false],
  'site-witness': [{}, false],
}

/** In a session that does not exist, so that a permitted command changes nothing. */
const proposes = (from: string, group: string, command: Uint8Array, hops = 1): string =>
  passes(from, group, { kind: 'do', session: 2 ** 40, serial: 0, acknowledged: 0, command }, hops)
const passes = (from: string, group: string, asked: Asked, hops = 1): string =>
  request(
    from,
    PROPOSE,
    proposal.encode({ group, command: envelopeCommand.encode({ ...asked, nowMs: 0 }), hops }),
  )

test.serial(
  'a peer proposes what it says of itself and what its operator typed, and nothing in the name of another',
  (t) => {
    // The journal takes only so many requests of one peer in a minute.
    mesh.run(60_000)
    const { agreement } = mesh.context('aa-1')
    const made = mesh.value<{ id: string }>('aa-1', 'token.create', { site: '', expiryMs: 60_000 })
    for (const [kind, [rest, lie]] of Object.entries(MESH_LIES)) {
      const command = { kind, ...rest, ...(kind === 'admit' && { tokenId: made.id }) } as MeshCommand
      t.is(proposes('bb-1', 'mesh', meshCommand.encode(command)), lie ? 'FORBIDDEN' : 'SESSION_EXPIRED', kind)
    }
    for (const [kind, [rest, lie]] of Object.entries(SITE_LIES)) {
      const command = siteCommand.encode({ kind, ...rest } as SiteCommand)
      t.is(proposes('aa-2', agreement.siteGroup, command), lie ? 'FORBIDDEN' : 'SESSION_EXPIRED', kind)
      t.is(proposes('bb-1', agreement.siteGroup, command), 'FORBIDDEN', `${kind} from another site`)
    }
  },
)

test.serial(
  'messages of leaders are accepted only from leaders, and forwarded ones only from voters',
  (t) => {
    t.is(passes('bb-1', 'mesh', { kind: 'feature', level: 65_535 }), 'FORBIDDEN')
    t.is(
      passes('bb-1', 'mesh', { kind: 'timing', timing: { heartbeatTicks: 1, electionTicks: 1 } }),
      'FORBIDDEN',
    )
    const lie = siteCommand.encode({ kind: 'copies', peers: [] })
    t.is(proposes('aa-2', mesh.context('aa-1').agreement.siteGroup, lie, 2), 'NO_LEADER')
  },
)

test.serial('a session takes commands of the peer that opened it, and of no other', (t) => {
  const { mesh: group } = mesh.context('aa-1').agreement
  mesh.value('aa-2', 'peer.drain', { name: 'aa-2', undo: true })
  const sessions = Array.from({ length: group.appliedIndex }, (_, n) => n + 1)
  const owned = sessions.filter((id) => group.ownerOf(id) === aa2)
  t.not(owned.length, 0)
  const command = meshCommand.encode({ kind: 'peer-update', peer: bb1 ?? '', addresses: [] })
  for (const session of owned)
    t.is(passes('bb-1', 'mesh', { kind: 'do', session, serial: 0, acknowledged: 0, command }), 'FORBIDDEN')
  t.is(passes('bb-1', 'mesh', { kind: 'open', by: aa2 ?? '' }), 'FORBIDDEN')
})

test.serial(
  'a removed peer is refused everything, from the entry on, and the tokens that it made are revoked',
  (t) => {
    mesh.value('cc-1', 'token.create', { site: '', expiryMs: 60_000 })
    mesh.value('aa-1', 'peer.remove', { name: 'cc/cc-1', force: true, dryRun: false })
    const { tokens } = mesh.context('aa-1').agreement.mesh.state
    t.deepEqual(
      Object.values(tokens).flatMap(({ issuer, state }) => (issuer === cc1 ? [state] : [])),
      ['used', 'revoked'].slice(1),
    )
    // Its connections last another second, so that it receives answers to earlier requests.
    const all = Object.entries(SERVED).map(([method, [params]]) => question(method, params))
    // The requests go in batches, because a peer takes only so many at once.
    for (let at = 0; at < all.length; at += 50)
      t.deepEqual(new Set(rpc('cc-1', ASK, all.slice(at, at + 50))), new Set(['NOT_ADMITTED']))
    const drain = meshCommand.encode({ kind: 'peer-drain', peer: victim, draining: true })
    t.is(proposes('cc-1', 'mesh', drain), 'NOT_ADMITTED')
    mesh.run(3_000)
    t.is(asks('cc-1', 'vm.show', NONE), 'PEER_UNREACHABLE')
  },
)

test.serial('who was never admitted reaches no operation and no group', (t) => {
  for (const [method, [params]] of Object.entries(SERVED))
    t.is(asks('stranger', method, params), 'PEER_UNREACHABLE', method)
  t.is(passes('stranger', 'mesh', { kind: 'open' }), 'PEER_UNREACHABLE')
})

test.serial('who asked for a change is in the journal, refused or not', (t) => {
  const lines: string[] = []
  mesh.host('aa-1').journal.tail(500, (outcome) => {
    if (outcome.ok) lines.push(...outcome.value.flatMap(({ kind, text }) => (kind === 'asked' ? [text] : [])))
  })
  mesh.run(100)
  t.true(lines.some((line) => line.startsWith('vm.stop') && line.endsWith('by bb/bb-1')))
  t.true(lines.some((line) => line.startsWith('vm.create by bb/bb-1, refused: ')))
  t.true(lines.some((line) => line.startsWith('peer-drain aa-1 by bb/bb-1')))
})
