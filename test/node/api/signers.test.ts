/** Site bb names a signer, and aa does not. test/drills/access/signers.test.ts has real peers and a real guest. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { refusesOperator } from '../../../node/toolkit/closed-guests.ts'
import { GUARDED } from '../../../node/api/signers/mesh-commands.ts'
import { demandOf } from '../../../node/api/scopes/gate.ts'
import { ruleOf } from '../../../node/api/scopes/table.ts'
import { askSigned } from '../../../node/cli/credentials/signed-request.ts'
import { createKey, signed } from '../../../node/cli/credentials/signing-key.ts'
import type { Answered, ControlClient } from '../../../node/endpoints/control/client.ts'
import { refusesUnsigned } from '../../../node/features/fleets/rules/signed.ts'
import { type Answer, type Method, OPERATIONS } from '../../../node/rpc/operations.ts'
import type { Challenge } from '../../../node/rpc/operations/signers.ts'
import { mayAsk } from '../../../node/rpc/roles.ts'
import { MESH, type MeshCommand, meshCommand } from '../../../node/state/mesh-machine.ts'
import { CONVERSATIONS } from '../../../protocols/catalogue.ts'
import { describeFailure } from '../../../protocols/errors.ts'
import { CHALLENGE_MS } from '../../../protocols/limits.ts'
import { must, ok, type Outcome } from '../../../protocols/outcome.ts'
import { keyInLine } from '../../../protocols/signatures.ts'
import { specNamed } from '../../../simulator/operators.ts'
import { long } from '../../tier.ts'
import { Mesh } from '../mesh.ts'

/** By the reason why they have no row in GUARDED. */
const OPEN_COMMANDS = {
  'a peer or site speaks of itself':
    'found peer-update peer-will laptops-inherit laptops-disinherit site-escrow peer-sleep presented blocks-grant blocks-report address-return queue-take queue-end',
  "only the VM's home, or the destination that it has named, may":
    'move-take move-cancel vm-deleted vm-withhold vm-ties vm-bar',
  "only the VM's home may arm it, and a disarming takes nothing": 'lease-arm lease-disarm',
  'the site ignores it, unless its own log agrees': 'move-intend move-wish',
  'operators at other machines need signatures': 'operator-admit operator-remove operator-set',
  'it gives no more than a view':
    'viewer-token-create viewer-token-revoke token-revoke spare-end assets-left',
  'a site that gets a role still needs signatures': 'site-grant',
  'a host with signers obeys only a key that is one of them': 'recovery-key',
  'it lets a site receive replicas, which needs no signature': 'site-return',
  'the site has no peers': 'site-remove',
  'networks belong to the mesh: threats.md':
    'network-create network-restore network-delete rule-add rule-remove rule-default',
  'a quota stops no VM: threats.md': 'project-create project-set project-delete',
  'the site checks the signature of what it names': 'fleet-publish fleet-step fleet-keepers queue-add',
  'the site keeps its VMs, and its record of the fleet': 'fleet-delete',
  'a pin only stores an image, and opens no closed host': 'image-pin image-unpin image-keepers image-damaged',
  'it keeps a queued command from its site': 'queue-drop',
}
const PROTOCOLS = {
  'it connects peers, or carries gossip':
    'id ping autonat circuit dcutr /meshsub/1.2.0 MESH _godwit-MESH._udp.local',
  'guarded by the border': 'ask propose raft follow move join',
  'it needs a ticket or key from a guarded exchange': 'guest passage bulk',
  'it reports or measures': 'swim compare reach delay pulse speed kad roles',
  'it needs a signature of the recovery key, which must be a signer': 'successor',
  'it reads data': 'swarm holdings cost',
  'it stores a bounded copy that decides nothing': 'copies journal',
  'networks belong to the mesh: threats.md': 'tunnel packets cards',
  'a peer must be able to learn of its removal: threats.md': 'removal',
}
const wordsOf = (table: Record<string, string>): string[] => Object.values(table).join(' ').split(' ')

const io = { cwd: mkdtempSync(join(tmpdir(), 'godwit-signers-')), env: {} }
const [KEY = '', OTHER = ''] = ['key', 'other'].map((file) => keyInLine(createKey(io, file).key))
const using = (signWith: string) => ({ io, values: { signWith } })
test.after.always(() => rmSync(io.cwd, { recursive: true }))

const whyOf = (outcome: Outcome<unknown>): string =>
  outcome.ok
    ? 'ok'
    : outcome.failure.code === 'SIGNATURE_NEEDED'
      ? outcome.failure.why
      : describeFailure(outcome.failure)

class Sites extends Mesh {
  close(site: string, key = KEY): this {
    for (const host of this.cluster.hostsOf(site)) host.signers.push(key)
    this.run(3_000)
    return this
  }

  plain(at: string, method: Method, params: unknown): Outcome<Answered> {
    const outcome = this.typed(at, method, params as object)
    return outcome.ok ? ok({ value: outcome.value, asOf: '' }) : outcome
  }

  /** As the command line asks. */
  async type(at: string, method: Method, params: object, key = ''): Promise<string> {
    const ask = (asked: string, sent: unknown) => Promise.resolve(this.plain(at, asked as Method, sent))
    const request = { method, params, timeoutMs: 0 }
    return whyOf(
      await askSigned(using(key), { ask } as unknown as ControlClient, request, await ask(method, params)),
    )
  }

  async both(at: string, method: Method, params: object): Promise<string> {
    return `${await this.type(at, method, params)}, then ${await this.type(at, method, params, 'key')}`
  }

  async order(at: string, method: Method, params: object) {
    const { failure } = this.plain(at, method, params) as { failure: { challenge: Challenge } }
    const order = {
      ...failure.challenge,
      method,
      params: JSON.stringify(params),
      nonce: `${this.world.nowMs}`,
    }
    return { order, signature: await signed(using('key'), 'request', order) }
  }

  /** As a leader of the mesh that checks nothing. */
  forge(command: MeshCommand, by = this.cluster.leader('mesh')?.terms.name ?? ''): string {
    const answers: string[] = []
    this.context(by).agreement.mesh.propose(meshCommand.encode(command), (outcome) =>
      answers.push(whyOf(outcome)),
    )
    this.until(command.kind, () => answers.length > 0)
    return answers.join()
  }

  arrives(vm: string, host: string): void {
    this.until(`${vm} runs on ${host}`, () => this.whereRuns(vm).join() === host, 300_000)
    this.run(8_000)
  }

  problemKinds(at: string): string[] {
    return this.problems(at).map(({ kind }) => kind)
  }
}
const sitesOf = (...counts: number[]): Sites =>
  new Sites(counts.map((peers, at) => ({ name: ['aa', 'bb', 'cc'][at] ?? '', peers })))
const SIGNED = 'unsigned, then ok'
const ULID = '01JQ0000000000000000000000'

const shared = sitesOf(1, 2).close('bb')

test('all that reaches a site is guarded, or listed with a reason', (t) => {
  for (const method of Object.keys(OPERATIONS) as Method[])
    if (ruleOf(method)?.signed === undefined && !mayAsk('viewer', method))
      t.truthy(demandOf(shared.context('bb-1'), '', method, {}), method)
  t.is(demandOf(shared.context('bb-1'), '', 'new.question' as Method, {}), 'inside')
  t.deepEqual([...Object.keys(GUARDED), ...wordsOf(OPEN_COMMANDS)].sort(), Object.keys(MESH.rows).sort())
  t.deepEqual(
    wordsOf(PROTOCOLS).sort(),
    [...new Set(CONVERSATIONS.map(({ id }) => /(?:godwit|ipfs|libp2p)\/([^/]+)/.exec(id)?.[1] ?? id))].sort(),
  )
})

test('a signature that was made beforehand covers its mesh, purpose and content', async (t) => {
  const { config } = shared.context('bb-1')
  const value = { mesh: config.identity.mesh, number: 1 }
  const signatures = await Promise.all([
    signed(using('key'), 'revision', value),
    signed(using(''), 'revision', value),
    signed(using('other'), 'revision', value),
    signed(using('key'), 'queued', value),
    ...[{ mesh: ULID }, { number: 2 }].map((other) =>
      signed(using('key'), 'revision', { ...value, ...other }),
    ),
  ])
  t.like(
    signatures.map((each) => refusesUnsigned(config, '', 'revision', value, each) ?? { why: 'ok' }),
    ['ok', 'unsigned', 'stranger', 'altered', 'altered', 'altered'].map((why) => ({ why })),
  )
})

test.serial('a signature serves once, for what was typed and the peer where it was', async (t) => {
  const mesh = shared
  for (const name of ['web', 'db'])
    t.is(await mesh.both('aa-1', 'vm.create', { spec: specNamed(name), site: 'bb', host: 'bb-2' }), SIGNED)
  mesh.run(5_000)
  t.is(await mesh.both('aa-1', 'vm.protect', { name: 'bb/web', changes: { keep: '9d' } }), SIGNED)
  const set = { name: 'bb/web', changes: { nics: [{ kind: 'user' }] } }
  t.is(await mesh.type('aa-1', 'vm.set', set, 'other'), 'stranger')
  t.is(await mesh.type('bb-1', 'vm.set', set), 'ok')
  const pass = await mesh.order('aa-1', 'vm.set', set)
  t.is(
    await mesh.type('aa-1', 'signature.present', { ...pass, order: { ...pass.order, nonce: 'x' } }),
    'altered',
  )
  t.regex(await mesh.type('bb-1', 'signature.present', pass), /another site has asked/)
  t.is(await mesh.type('aa-1', 'signature.present', pass), 'ok')
  t.is(await mesh.type('aa-1', 'vm.set', { ...set, name: 'bb/db' }), 'unsigned')
  t.is(await mesh.type('aa-1', 'vm.set', { ...set, changes: { cpus: 2 } }), 'unsigned')
  t.like(refusesOperator(mesh.context('bb-2'))('laptop', 'vm.set', set), { why: 'unsigned' })
  t.is(await mesh.type('aa-1', 'vm.set', set), 'ok')
  t.is(await mesh.type('aa-1', 'vm.set', set), 'unsigned')
  t.is(await mesh.type('aa-1', 'signature.present', pass), 'used')
  t.is(await mesh.both('aa-1', 'peer.drain', { name: 'bb-2', undo: true }), SIGNED)
  t.is(await mesh.type('aa-1', 'token.create', { site: 'bb' }, 'key'), 'inside')
})

long('commands of each kind can be signed, and a signature ends with its time or its host', async (t) => {
  const mesh = sitesOf(2, 2)
  mesh.running('web', 'bb-2')
  mesh.close('bb').close('aa')
  const commands: [Method, object][] = [
    ['vm.logs', { name: 'web' }],
    ['vm.exec', { name: 'bb/web', by: 'anna', command: ['true'] }],
    ['vm.forecast', { name: 'web', to: 'aa' }],
    ['vm.snapshot', { name: 'web', snapshot: 'one' }],
    ['vm.copy', { name: 'web', as: 'copy' }],
    ['vm.restore', { name: 'bb/web', point: 'one' }],
    ['vm.snapshot.delete', { name: 'bb/web', point: 'one' }],
    ['vm.delete', { name: 'bb/copy' }],
    ['peer.label', { name: 'bb-1', set: { a: 'b' } }],
    ['raft.transfer', { group: 'site/bb', to: 'bb-1' }],
    ['policy.apply', { site: 'bb', policy: {} }],
    ['image.pin', { name: 'base', peer: 'bb-2' }],
    ['site.witness', { name: 'bb', peer: 'aa-1' }],
    ['vm.move', { name: 'web', to: 'aa', window: { from: 600, until: 660 } }],
    ['job.cancel', { name: 'web' }],
    ['peer.remove', { name: 'bb/bb-1' }],
  ]
  for (const [method, params] of commands) {
    t.is(await mesh.both('aa-2', method, params), SIGNED, method)
    mesh.run(10_000)
  }
  const late = await mesh.order('aa-1', 'vm.stop', { name: 'bb/web' })
  mesh.run(CHALLENGE_MS + 1_000)
  t.is(await mesh.type('aa-1', 'signature.present', late), 'expired')
  const earlier = await mesh.order('aa-1', 'vm.stop', { name: 'bb/web' })
  mesh.host('bb-2').kill()
  mesh.host('bb-2').start()
  mesh.run(15_000)
  t.is(await mesh.type('aa-1', 'signature.present', earlier), 'expired')
})

long('a move needs a signature for each end where it was not typed', async (t) => {
  const mesh = sitesOf(1, 2, 1)
  const name = mesh.running('web', 'aa-1')
  mesh.close('bb').close('cc')
  for (const [at, to] of [
    ['aa-1', 'bb-2'],
    ['aa-1', 'cc-1'],
    ['cc-1', 'bb-1'],
    ['aa-1', 'aa-1'],
  ] as const) {
    t.is(await mesh.both(at, 'vm.move', { name: 'web', to }), SIGNED, to)
    mesh.arrives(name, to)
  }
  for (const to of ['bb-2', 'bb-1', 'aa-1']) {
    t.is(await mesh.type('bb-2', 'vm.move', { name, to }), 'ok', to)
    mesh.arrives(name, to)
  }
  t.like(mesh.plain('aa-1', 'vm.move-batch', { names: [name], to: 'bb' }), {
    failure: { code: 'UNSUPPORTED' },
  })
})

long('a VM whose check fails goes back between two such sites', async (t) => {
  const mesh = sitesOf(1, 1)
  const name = mesh.running('web', 'aa-1')
  mesh.close('aa').close('bb')
  mesh.context('bb-1').ports.guestAccess.check = (_, __, done) => done(['it fails'])
  t.is(await mesh.both('aa-1', 'vm.move', { name, to: 'bb', checks: ['true'] }), SIGNED)
  mesh.arrives(name, 'bb-1')
  mesh.arrives(name, 'aa-1')
})

long('replicas go on, and only a signer declares the site lost', async (t) => {
  const mesh = sitesOf(3, 1, 1)
  const name = mesh.running('web', 'bb-1')
  mesh.close('bb').close('cc')
  must(mesh.plain('bb-1', 'vm.set', { name, changes: { protect: { replicas: ['cc'], rpo: '15s' } } }))
  mesh.run(60_000)
  mesh.host('bb-1').cutPower()
  mesh.run(90_000)
  const order = { name: 'bb', to: 'cc', force: true }
  t.is(await mesh.type('cc-1', 'site.recover', order), 'unsigned')
  t.is(await mesh.both('aa-2', 'site.recover', order), SIGNED)
  mesh.arrives(name, 'cc-1')
})

long('a signed failover takes only its own VM from a lost site', async (t) => {
  const mesh = sitesOf(3, 1, 1)
  const [web = '', db = ''] = ['web', 'db'].map((name) => mesh.running(name, 'bb-1'))
  mesh.close('bb').close('cc')
  for (const name of [web, db])
    must(mesh.plain('bb-1', 'vm.set', { name, changes: { protect: { replicas: ['cc'], rpo: '15s' } } }))
  mesh.run(60_000)
  mesh.host('bb-1').cutPower()
  mesh.run(90_000)
  t.is(await mesh.type('cc-1', 'vm.failover', { name: web, force: true }), 'unsigned')
  t.is(await mesh.both('aa-2', 'vm.failover', { name: web, force: true }), SIGNED)
  mesh.arrives(web, 'cc-1')
  const { state } = mesh.context('cc-1').agreement.mesh
  const recovery = { ...state.moves[web], kind: 'vm-recover', m: ULID, vm: db } as MeshCommand
  const { peer } = mesh.context('cc-1').config.identity
  t.like(mesh.context('cc-1').border.refusesCommand(peer, recovery), { code: 'SIGNATURE_NEEDED' })
})

long("entries of the mesh's log bring in neither a VM, a wish nor a host", async (t) => {
  const mesh = sitesOf(2, 3)
  const web = mesh.running('web', 'aa-1')
  const own = mesh.running('own', 'bb-1')
  must(mesh.plain('bb-1', 'peer.remove', { name: 'bb-3' }))
  const joining = mesh.host('bb-3')
  joining.kill()
  mesh.close('bb')
  const aa = mesh.context('aa-1').config.identity
  const bb = mesh.context('bb-1').config.identity
  const follower = mesh.cluster.leader('mesh')?.terms.name === 'aa-1' ? 'aa-2' : 'aa-1'
  t.is(mesh.forge({ kind: 'peer-remove', peer: bb.peer, nowMs: 0, orphans: 0 }, follower), 'unsigned')

  const { disks, epoch, spec } = mesh.vm('aa-1', web) ?? t.fail()
  const move = { m: ULID, vm: web, host: bb.peer, wanted: 'running' } as const
  t.is(
    mesh.forge({
      kind: 'move-intend',
      ...move,
      name: 'web',
      from: aa.site,
      to: bb.site,
      source: aa.peer,
      epoch,
      spec,
    }),
    'ok',
  )
  t.is(mesh.forge({ kind: 'move-take', ...move, disks }), 'ok')
  t.is(
    mesh.forge({ kind: 'move-wish', m: ULID, vm: own, wanted: 'stopped', kill: true, atMs: 2 ** 50 }),
    'ok',
  )
  const token = { secretHash: 'f'.repeat(64), nowMs: 0, siteName: 'bb' }
  mesh.forge({ kind: 'token-create', ...token, id: ULID, expiresMs: 1, issuer: bb.peer })
  const peer = { peer: joining.terms.id, peerName: 'bb-3', newSite: bb.site, addresses: [] }
  t.is(mesh.forge({ kind: 'admit', ...token, tokenId: ULID, ...peer }), 'ok')
  joining.start()
  mesh.run(60_000)
  t.deepEqual([mesh.vm('bb-1', web), mesh.whereRuns(own)], [undefined, ['bb-1']])
  const { site } = mesh.context('bb-1').agreement
  t.deepEqual([site.isMember(peer.peer), site.state.hosts[peer.peer]], [false, undefined])
  t.is(await mesh.type('bb-3', 'vm.stop', { name: own }), 'unsigned')
  t.true(mesh.problemKinds('bb-1').includes('unaccepted-peer'))
  const peers = mesh.value<Answer<'peer.list'>>('aa-1', 'peer.list', {})
  t.deepEqual(
    peers.filter(({ unaccepted }) => unaccepted).map(({ name }) => name),
    ['bb-3'],
  )
})

long('a host that was off follows a leader that has joined meanwhile', (t) => {
  const mesh = sitesOf(1, 4)
  must(mesh.plain('bb-1', 'peer.remove', { name: 'bb-4' }))
  mesh.host('bb-4').kill()
  mesh.close('bb').run(30_000)
  mesh.host('bb-3').kill()
  mesh.cluster.join(mesh.host('bb-4'), mesh.host('bb-2'), () => {})
  mesh.run(30_000)
  must(mesh.plain('bb-1', 'peer.drain', { name: 'bb-1' }))
  must(mesh.plain('bb-2', 'peer.drain', { name: 'bb-2' }))
  mesh.until('the new host leads', () => mesh.context('bb-4').agreement.site.role === 'leader')
  mesh.host('bb-3').start()
  mesh.until(
    'it knows the leader',
    () => mesh.context('bb-3').agreement.site.leader === mesh.host('bb-4').terms.id,
  )
  t.false(mesh.problemKinds('aa-1').includes('signers-differ'))
  mesh.host('bb-4').signers.length = 0
  mesh.run(5_000)
  t.true(mesh.problemKinds('aa-1').includes('signers-differ'))
})

long("a stolen host that names the thief's key can be removed", async (t) => {
  const mesh = sitesOf(3, 1).close('aa').close('bb', OTHER)
  t.is(await mesh.both('aa-2', 'peer.remove', { name: 'bb/bb-1', force: true }), SIGNED)
})

long(
  'a signer that a host drops in 1970 can remove it for 30 days, also in an old and idle mesh',
  async (t) => {
    const mesh = sitesOf(2, 1).close('bb')
    const host = mesh.host('bb-1')
    const setDay = (day: number): void => {
      for (const each of mesh.cluster.hostsOf('aa')) each.setDate(Date.UTC(2028, 0, day))
      // The sites learn each other's clocks from their digests.
      mesh.running(`day-${day}`, 'aa-1')
      mesh.run(30_000)
    }
    setDay(1)
    for (const nowMs of [0, Date.UTC(2041, 0)]) {
      const misdated: MeshCommand = { kind: 'peer-update', peer: host.terms.id, addresses: [], nowMs }
      t.regex(mesh.forge(misdated, 'bb-1'), /the clocks differ/)
    }
    host.setDate(0)
    host.signers.splice(0, 1, OTHER)
    mesh.run(5_000)
    const remove = (): Promise<string> =>
      mesh.type('aa-1', 'peer.remove', { name: 'bb/bb-1', force: true }, 'key')
    setDay(32)
    t.not(await remove(), 'ok')
    setDay(29)
    t.is(await remove(), 'ok')
  },
)
