/**
 * The last release and this version in one mesh, as real processes with real guests: each leads it, guests move both ways,
 * every operation is asked by both kinds of peer about both kinds, and hosts are upgraded and rolled back while guests move.
 * `npm run test:upgrade`.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { type Method, OPERATIONS } from '../../node/rpc/operations.ts'
import type { GroupView, JobView, PeerView, VmView } from '../../node/rpc/views.ts'
import { FEATURE_LEVEL } from '../../protocols/features.ts'
import { counted, createGuest, finished, guestsOn, importGuest, newest, vmNamed } from '../e2e/guests.ts'
import { LAUNCHER, Mesh, must, type Peer, until } from '../e2e/support.ts'
import { hasGuestfish } from '../../node/drivers/qemu/guestfish.ts'
import { leastOf } from '../node/api/samples.ts'
import { FIFTH, launcherOf, released } from './released.ts'
import { exactKindOf } from '../../node/rpc/exact-names.ts'

const long = process.env['GODWIT_LONG'] === '1' ? test.serial : test.serial.skip

// Bad frames are logged at this level.
process.env['GODWIT_LOG_LEVEL'] = 'debug'
// The metrics are read without a viewer token.
process.env['GODWIT_HTTP_TOKENS'] = 'off'

/** The feature level of the last release. */
const RELEASED_LEVEL = 45

type Version = 'older' | 'newer'
const launcher = (version: Version): string => (version === 'older' ? launcherOf(FIFTH) : LAUNCHER)

/** Peers that refuse each other's frames say so, in the log or in their metrics. */
async function misunderstandings(mesh: Mesh): Promise<string[]> {
  const found = await Promise.all(
    mesh.peers.map(async ({ config, name, ports, process }) => {
      const log = readFileSync(config.replace(/yaml$/, 'log'), 'utf8')
      const lines = log.split('\n').filter((line) => /bad frame|invalid message|too many bad/.test(line))
      const text =
        process === undefined ? '' : await (await fetch(`http://127.0.0.1:${ports.http}/metrics`)).text()
      const counted = text.split('\n').filter((line) => /^godwit_frames_bad_total\{.* [1-9]/.test(line))
      return [...lines, ...counted].map((line) => `${name}: ${line}`)
    }),
  )
  return found.flat()
}

async function moved(mesh: Mesh, asked: Peer, name: string, to: Peer): Promise<JobView> {
  const { job } = await mesh.ask<{ job: string }>(asked, 'vm.move', { name, to: to.name })
  const view = await finished(mesh, asked, job)
  if (view.state !== 'done') throw new Error(`${name} to ${to.name}: ${view.error}`)
  const vm = await vmNamed(mesh, to, name)
  if (vm === undefined) throw new Error(`${name} is nowhere on ${to.name}`)
  await counted(to, vm.id, 1)
  return view
}

async function change(mesh: Mesh, peer: Peer, version: Version): Promise<void> {
  await mesh.end(peer, 'SIGTERM')
  peer.launcher = launcher(version)
  await mesh.up(peer)
}

const seenBy = (mesh: Mesh, peer: Peer, others: number): Promise<void> =>
  until(`${peer.name} to see ${others} peers`, async () => {
    const peers = await mesh.ask<PeerView[]>(peer, 'peer.list')
    return peers.filter(({ state }) => state === 'alive').length === others
  })

type Asked = { readonly params: object; readonly refused?: readonly string[] }

/** Each operation about a thing that is elsewhere, as it may be asked of any peer again and again. */
function questions(
  mesh: Mesh,
  about: { peer: string; vm: string; free: string; n: number },
): Partial<Record<Method, Asked>> {
  const { peer, vm, free, n } = about
  const path = join(mesh.folder, `file-${n}`)
  const ofBackups = (
    [
      'open',
      'list',
      'create',
      'restore',
      'recover',
      'verify',
      'prune',
      'drill',
      'files',
      'disconnect',
      'restore-volume',
    ] as const
  ).map((verb) => {
    const params = leastOf(OPERATIONS[`backup.${verb}`].params, {
      name: 'none',
      path: join(path, 'missing'),
    })
    return [`backup.${verb}`, { params, refused: ['NOT_FOUND', 'FEATURE_OFF', 'BACKUP_PLACE'] }] as const
  })
  return {
    ...Object.fromEntries(ofBackups),
    'backup.load': {
      params: { name: 'none', path: join(path, 'missing') },
      refused: [hasGuestfish() ? 'BACKUP_PLACE' : 'TOOL_MISSING'],
    },
    'backup.ping': { params: { path: join(path, 'missing'), url: null } },
    'site.protect': { params: { changes: {} }, refused: ['FEATURE_OFF'] },
    'vm.snapshot.group': { params: { names: ['none', 'nor'], snapshot: 'x' }, refused: ['NOT_FOUND'] },
    'vm.import': {
      params: leastOf(OPERATIONS['vm.import'].params, {
        spec: { name: 'none', memoryMiB: 32, disks: [{ image: 'none' }] },
      }),
      refused: ['NOT_FOUND', 'FEATURE_OFF'],
    },
    'spec.explain': { params: { spec: { name: 'none', memoryMiB: 32, disks: [{ sizeMiB: 1 }] } } },
    'network.create': { params: { name: 'shop', subnet: '10.177.0.0/16' }, refused: ['NAME_TAKEN'] },
    'network.check': { params: { from: 'none', to: 'nor', protocol: 'icmp' }, refused: ['NOT_FOUND'] },
    'policy.apply': { params: { policy: {} }, refused: ['FEATURE_OFF'] },
    'policy.rollback': { params: {}, refused: ['USAGE'] },
    'site.limit': { params: {}, refused: ['FEATURE_OFF'] },
    'site.grant': { params: { grant: { kind: 'trust' } }, refused: ['FEATURE_OFF'] },
    'backup.sealed-key': {
      params: { path: join(path, 'missing'), owner: '0'.repeat(16) },
      refused: ['BACKUP_PLACE'],
    },
    'escrow.show': { params: {}, refused: ['FEATURE_OFF'] },
    'escrow.set': { params: { sites: [] }, refused: ['FEATURE_OFF'] },
    'owner-key.show': { params: {}, refused: ['FEATURE_OFF'] },
    'owner-key.set': { params: { key: 'A'.repeat(43) }, refused: ['FEATURE_OFF'] },
    'setup.plan': { params: { path }, refused: ['FEATURE_OFF'] },
    'setup.sealed': { params: { path, subject: 'site' }, refused: ['BACKUP_PLACE'] },
    'setup.restore': { params: { path, phase: 'before' }, refused: ['FEATURE_OFF'] },
    'setup.restore-vm': { params: { path, vm: `00000000-${'0'.repeat(26)}` }, refused: ['FEATURE_OFF'] },
    'recovery-key.show': { params: {}, refused: ['NOT_FOUND'] },
    'recovery-key.set': {
      params: { key: `AAAAC3NzaC1lZDI1NTE5AAAAI${'A'.repeat(43)}` },
      refused: ['FEATURE_OFF'],
    },
    'recovery-key.revoke': { params: {}, refused: ['FEATURE_OFF'] },
    'peer.address': { params: { name: 'nobody', address: '127.0.0.1' }, refused: ['NOT_FOUND'] },
    'raft.confirm': { params: { generation: 'x' }, refused: ['NOT_FOUND'] },
    'site.prices': { params: {}, refused: ['USAGE'] },
    'vm.seal': { params: { name: 'none', envelope: 'a', secrets: [] }, refused: ['NOT_FOUND'] },
    'queue.add': {
      params: {
        mesh: '',
        id: '0'.repeat(26),
        site: 'none',
        vm,
        seen: '0',
        method: 'vm.stop',
        params: {},
        expiresMs: 0,
        project: 'default',
      },
      refused: ['NOT_FOUND', 'FEATURE_OFF'],
    },
    'alert.test': { params: {}, refused: ['USAGE'] },
    'peer.show': { params: { name: peer } },
    'vm.show': { params: { name: vm } },
    'vm.user-data': { params: { name: vm }, refused: ['NOT_FOUND', 'FORBIDDEN'] },
    'vm.create': {
      params: {
        spec: { name: `made-${n}`, memoryMiB: 32, disks: [{ image: 'guest' }] },
        start: false,
        dryRun: true,
      },
      refused: ['NOT_FOUND'],
    },
    'vm.start': { params: { name: free } },
    'vm.stop': { params: { name: free, kill: true } },
    'vm.restart': { params: { name: free, kill: true } },
    'vm.reset': { params: { name: vm } },
    'vm.resume': { params: { name: vm } },
    'vm.move': { params: { name: vm, to: 'nowhere' }, refused: ['NOT_FOUND'] },
    'vm.move-batch': { params: { names: [vm], to: 'nowhere' }, refused: ['UNSUPPORTED'] },
    'site.evacuate': { params: { name: 'nowhere', to: 'nowhere' }, refused: ['FEATURE_OFF', 'NOT_FOUND'] },
    'site.return': { params: { name: 'nowhere' }, refused: ['FEATURE_OFF', 'NOT_FOUND'] },
    'vm.forecast': { params: { name: vm, to: 'nowhere' }, refused: ['NOT_FOUND'] },
    'vm.rehearse': { params: { name: vm, to: 'nowhere' }, refused: ['NOT_FOUND'] },
    'vm.logs': { params: { name: vm } },
    'vm.console': { params: { name: vm } },
    'vm.forward': { params: { name: vm, port: 22 } },
    'vm.screen': { params: { name: vm } },
    'vm.exec': { params: { name: vm, command: ['true'] } },
    'vm.addresses': { params: { name: vm } },
    'guest.connect': {
      params: { peer: 'none', ticket: '0'.repeat(32) },
      refused: ['PEER_UNREACHABLE'],
    },
    'vm.set': {
      params: { name: free, changes: { cpus: 1 }, dryRun: true },
    },
    'image.show': { params: { name: 'guest' }, refused: ['NOT_FOUND'] },
    'image.import': { params: { name: `file-${n}`, path: join(mesh.folder, 'guest.raw') } },
    'image.locations': { params: { name: 'guest' } },
    'image.plan': { params: { name: 'guest' } },
    'image.publish': { params: { name: 'guest', path: `${path}.torrent` }, refused: ['NOT_FOUND', 'USAGE'] },
    'image.unpublish': { params: { name: 'guest' }, refused: ['NOT_FOUND'] },
    'image.pull': { params: { name: 'guest' } },
    'image.export': { params: { name: `file-${n}`, path }, refused: ['NOT_FOUND'] },
    'image.verify': { params: { name: `file-${n}` }, refused: ['NOT_FOUND'] },
    'image.pin': { params: { name: 'guest', peer }, refused: ['NOT_HELD', 'NOT_FOUND'] },
    'image.copies': { params: {} },
    'image.copies.set': {
      params: { name: 'guest', copies: 1, dryRun: true },
      refused: ['NOT_FOUND', 'FEATURE_OFF'],
    },
    'image.rename': {
      params: { name: `file-${n}`, to: `renamed-${n}` },
      refused: ['NOT_FOUND', 'FEATURE_OFF'],
    },
    'image.remove': { params: { name: 'guest', dryRun: true }, refused: ['NOT_FOUND', 'FEATURE_OFF'] },
    'image.prune': { params: { dryRun: true } },
    'job.show': { params: { name: 'nojob' }, refused: ['NOT_FOUND'] },
    'job.cancel': { params: { name: 'nojob' }, refused: ['NOT_FOUND'] },
    'raft.health': { params: { group: 'mesh' } },
    'raft.transfer': { params: { group: 'mesh', to: peer, dryRun: true }, refused: ['NOT_VOTER'] },
    'raft.snapshot.save': { params: { group: 'mesh', path: `${path}.snapshot` } },
    'peer.drain': { params: { name: peer, undo: true } },
    'peer.remove': { params: { name: peer, dryRun: true }, refused: ['PEER_IN_USE', 'VOTES_HELD'] },
    'signature.present': { ...aboutNothing('signature.present'), refused: ['USAGE'] },
    'fleet.publish': { ...aboutNothing('fleet.publish'), refused: ['NO_SOURCE'] },
    'token.create': { params: { expiryMs: 60_000 } },
    'token.create-viewer': { params: { name: `viewer-${n}` }, refused: ['FEATURE_OFF'] },
    'token.create-operator': {
      params: { expiryMs: 60_000, rights: { role: 'admin' } },
      refused: ['FEATURE_OFF'],
    },
  }
}

/** For operations without a row: what has no parameters is answered, and what names something does not find it. */
function aboutNothing(method: Method): Asked {
  const params = leastOf(OPERATIONS[method].params, { name: 'none', policy: {} })
  return { params, refused: 'name' in params ? ['NOT_FOUND', 'FEATURE_OFF'] : [] }
}

/** Names of what is made are used once. */
let n = 0

async function askEverything(t: ExecutionContext, mesh: Mesh, vm: string, free: string): Promise<void> {
  const last = (await import(join(released(FIFTH), 'node/rpc/operations.ts'))) as { OPERATIONS: object }
  const faults: string[] = []
  for (const asked of mesh.peers)
    for (const { name: peer } of mesh.peers.filter((each) => each !== asked)) {
      const all = questions(mesh, { peer, vm, free, n: n++ })
      for (const method of Object.keys(OPERATIONS) as Method[]) {
        const { params, refused = [] } = all[method] ?? aboutNothing(method)
        const outcome = await mesh.try(asked, method, await withSite(mesh, asked, method, params))
        const known = Object.hasOwn(last.OPERATIONS, method) ? refused : [...refused, 'UNSUPPORTED']
        const isGood = outcome.ok || known.includes(outcome.failure.code)
        if (!isGood)
          faults.push(`${asked.name} ${method} ${JSON.stringify({ params, outcome }).slice(0, 500)}`)
      }
    }
  t.deepEqual(faults, [])
}

/** Adds the site to the name in a request that takes a bare name only for the site of the asked peer. */
async function withSite(mesh: Mesh, asked: Peer, method: Method, params: object): Promise<object> {
  const kind = exactKindOf(method, params)
  if (kind !== 'vm' && kind !== 'peer') return params
  const { name } = params as { name: string }
  const found =
    kind === 'vm' ? await vmNamed(mesh, asked, name) : mesh.peers.find((peer) => peer.name === name)
  return found === undefined ? params : { ...params, name: `${found.site}/${name}` }
}

/** Guests move both ways between all of them, and every operation is asked of each about each other. */
async function works(t: ExecutionContext, mesh: Mesh, hosts: readonly [Peer, Peer, Peer]): Promise<void> {
  const [crane, quay, mast] = hosts
  const vm = await vmNamed(mesh, crane, 'counter')
  let at = vm?.host === 'crane' ? crane : quay
  for (const to of [at === crane ? quay : crane, mast, crane, quay]) {
    await moved(mesh, at, 'counter', to)
    at = to
    t.deepEqual(await misunderstandings(mesh), [])
  }
  await askEverything(t, mesh, 'counter', 'free')
  t.deepEqual(await misunderstandings(mesh), [])
  for (const peer of mesh.peers) await seenBy(mesh, peer, 3)
}

long('guests move both ways, and every operation is answered, whichever version leads', async (t) => {
  t.timeout(900_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const options = (version: Version) => ({ driver: 'tcg', launcher: launcher(version) }) as const
  const crane = await mesh.peer('crane', 'harbour', options('older'))
  const quay = await mesh.peer('quay', 'harbour', options('newer'))
  const mast = await mesh.peer('mast', 'hill', options('older'))
  await mesh.form(crane, quay, mast)
  await importGuest(mesh, crane, 'guest')
  await createGuest(mesh, quay, 'counter', 'guest')
  await createGuest(mesh, crane, 'free', 'guest')
  await works(t, mesh, [crane, quay, mast])
  const groupsOf = (peer: Peer): Promise<GroupView[]> => mesh.ask<GroupView[]>(peer, 'raft.list')
  await until('quay to lead the mesh', async () => {
    if ((await groupsOf(quay)).some(({ group, role }) => group === 'mesh' && role === 'leader')) return true
    await mesh.try(crane, 'raft.transfer', { group: 'mesh', to: 'quay' })
    return false
  })
  await works(t, mesh, [crane, quay, mast])
})

long('a mesh waits for a peer that only follows its group, and admits none that could not', async (t) => {
  t.timeout(900_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const older = { launcher: launcher('older') }
  const peers: Peer[] = []
  for (const name of ['ayr', 'bude', 'cork', 'deal', 'eyam'])
    peers.push(await mesh.peer(name, name === 'ayr' ? 'harbour' : 'hill', older))
  const [first, ...others] = peers as [Peer, ...Peer[]]
  await mesh.form(first)
  for (const peer of others) {
    const { token } = await mesh.ask<{ token: string }>(first, 'token.create', { expiryMs: 600_000 })
    // A join listener takes a few newcomers a minute.
    const join = async (): Promise<boolean> =>
      (await mesh.godwit(peer, ['join', '--site', peer.site], { input: token })).code === 0
    await until(`${peer.name} to join`, join, 90_000)
    await mesh.up(peer)
  }
  const meshOf = async (peer: Peer): Promise<GroupView> =>
    (await mesh.ask<GroupView[]>(peer, 'raft.list')).find(({ group }) => group === 'mesh') as GroupView
  let outside: Peer | undefined
  await until('the voters to be chosen', async () => {
    const roles = await Promise.all(peers.map(async (peer) => (await meshOf(peer)).role))
    outside = peers[roles.indexOf('outside')]
    return outside !== undefined && (await meshOf(first)).voters.length > 1
  })
  const last = outside as Peer
  for (const peer of peers.filter((each) => each !== last)) await change(mesh, peer, 'newer')
  for (const peer of peers) await seenBy(mesh, peer, peers.length)
  // What it did not know would halt it: an entry that comes after says that it is not.
  const { token } = await mesh.ask<{ token: string }>(first, 'token.create', { expiryMs: 600_000 })
  const { commit } = await meshOf(first)
  await until(`${last.name} to follow`, async () => (await meshOf(last)).applied >= commit)
  t.like(await meshOf(last), { halted: '', level: RELEASED_LEVEL })

  await change(mesh, last, 'newer')
  await until('all features', async () => (await meshOf(last)).level === FEATURE_LEVEL)
  const late = await mesh.peer('late', 'hill', older)
  const refused = await mesh.godwit(late, ['join', '--site', 'hill', '-o', 'json'], { input: token })
  t.like(refused.error, { code: 'FEATURE_UNKNOWN', next: 'install a newer godwit' })
})

long(
  'hosts are upgraded one by one while guests move, one is rolled back, and the groups come to the newest level',
  async (t) => {
    t.timeout(900_000)
    const mesh = new Mesh()
    t.teardown(() => mesh.close())
    const older = { driver: 'tcg', launcher: launcher('older') } as const
    const crane = await mesh.peer('crane', 'harbour', older)
    const quay = await mesh.peer('quay', 'harbour', older)
    const mast = await mesh.peer('mast', 'hill', older)
    const hosts = [crane, quay, mast]
    await mesh.form(...hosts)
    await importGuest(mesh, crane, 'guest')
    const vm = await createGuest(mesh, crane, 'counter', 'guest')
    const hostOf = async (): Promise<Peer> => {
      let host: Peer | undefined
      await until('the guest to run somewhere', async () => {
        const views = await Promise.all(hosts.map((peer) => mesh.try<VmView[]>(peer, 'vm.list')))
        const found = views.flatMap((view) => (view.ok ? view.value : []))
        const running = found.find((each) => each.id === vm.id && each.state === 'running' && !each.stale)
        host = hosts.find(({ name }) => name === running?.host)
        return host !== undefined && newest(host, vm.id) > 0
      })
      return host as Peer
    }
    let count = 0
    /** A move is in progress while `peer` changes its version: it ends, or is cancelled, and the guest goes on in one place. */
    const changeWhileMoving = async (peer: Peer, version: Version): Promise<void> => {
      const from = await hostOf()
      count = Math.max(count, newest(from, vm.id))
      const to = hosts.find((each) => each !== from && (each === peer || from === peer)) as Peer
      const { job } = await mesh.ask<{ job: string }>(from, 'vm.move', { name: 'counter', to: to.name })
      await change(mesh, peer, version)
      for (const each of hosts) await seenBy(mesh, each, 3)
      await until(`move ${job} to be over`, async () => {
        const views = await Promise.all(hosts.map((each) => vmNamed(mesh, each, 'counter')))
        return views.every((view) => view?.job === '' && view.state === 'running')
      })
      const at = await hostOf()
      await counted(at, vm.id, count + 1)
      t.is((await Promise.all(hosts.map(guestsOn))).flat().length, 1)
      t.log(`${peer.name} is ${version}: ${from.name} to ${to.name}, ends on ${at.name}`)
      t.deepEqual(await misunderstandings(mesh), [])
    }
    await changeWhileMoving(mast, 'newer')
    await changeWhileMoving(crane, 'newer')
    await changeWhileMoving(crane, 'older')
    await changeWhileMoving(crane, 'newer')
    await changeWhileMoving(quay, 'newer')
    for (const peer of hosts)
      await until(`${peer.name} to have all features`, async () =>
        (await mesh.ask<GroupView[]>(peer, 'raft.list')).every(
          ({ halted, level, role }) => halted === '' && (level === FEATURE_LEVEL || role === 'copy'),
        ),
      )
    must(await mesh.godwit(quay, ['vm', 'stop', 'counter', '--kill']))
  },
)
