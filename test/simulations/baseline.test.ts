/**
 * Groups below the baseline of feature levels (protocols/features.ts), on simulated peers. A peer with `levelMax` 39 stands
 * for an older release: it keeps its groups at that level, and holds no proposal.
 */
import test from 'ava'
import { BASELINE_LEVEL, FEATURE_LEVEL } from '../../protocols/features.ts'
import { BASELINE_SILENCE_MS } from '../../protocols/limits.ts'
import { failed, must, type Outcome } from '../../protocols/outcome.ts'
import { membersOf } from '../../protocols/raft/configuration.ts'
import { envelopeCommand } from '../../protocols/raft/envelope.ts'
import { peerOf } from '../../protocols/raft/member.ts'
import { PROTOCOL as ROLES } from '../../protocols/roles/messages.ts'
import type { GroupName } from '../../simulator/cluster.ts'
import { decodeToken } from '../../protocols/join/token.ts'
import { specNamed } from '../../simulator/operators.ts'
import { TypedMesh } from '../node/typed-mesh.ts'
import { HostFleet, idOf, upgradesOf } from './host-fleet.ts'
import { codeOf } from '../refusals.ts'

const OLD_LEVEL = 39
/** Long enough for an election, and for the silence that the baseline waits for. */
const PASS_OVER_MS = BASELINE_SILENCE_MS + 60_000

/** A mesh at the old level. The VM `web` runs on aa-1. */
class OldMesh extends TypedMesh {
  readonly web: string

  constructor(sites: Readonly<Record<string, number>>) {
    const terms = Object.entries(sites).map(([name, peers]) => ({ name, peers, levelMax: OLD_LEVEL }))
    super(terms, sites['aa'] === 3 ? 3 : 1)
    this.web = this.launch('web', {}, 'aa-1', 'aa-1')
    this.run(10_000)
  }

  /** Stops these peers, installs this release, and starts them. */
  upgrade(...names: string[]): void {
    for (const name of names) this.host(name).kill()
    for (const name of names) {
      this.host(name).levelMax = undefined
      this.host(name).start()
    }
    this.run(15_000)
  }

  level(name: string, group: GroupName = 'site'): number {
    return this.context(name).agreement[group].level
  }

  untilLevel(level: number, names: readonly string[], ms?: number): void {
    const has = (name: string): boolean => this.level(name) === level && this.level(name, 'mesh') === level
    this.until(`level ${level}`, () => names.every(has), ms)
  }

  /** Asks for a change that has to wait for the baseline. */
  label(at: string, value: string): Outcome<unknown> {
    return this.answer(at, 'peer.label', { name: 'aa-1', set: { rack: value }, remove: [] })
  }

  /** The site's state with its sessions and level, as this peer would put it into a snapshot. */
  siteBytes(name: string): Uint8Array {
    return this.context(name).agreement.site.capture().data
  }
}

test('a new group begins at level 0, and takes its first commands only at the baseline', (t) => {
  const mesh = new TypedMesh([1])
  const { id, ...terms } = mesh.host('aa-1').terms
  const host = mesh.cluster.add({ ...terms, id: `${id.slice(0, -2)}zz`, name: 'bb-1', site: 'bb' })
  mesh.cluster.join(host, mesh.host('aa-1'), () => {})
  const levels = new Set<number>()
  mesh.until('the host has its record', () => {
    const site = host.node?.context.agreement.site
    if (site !== undefined) levels.add(site.level)
    return site?.state.hosts[host.terms.id] !== undefined
  })
  t.deepEqual([...levels], [0, FEATURE_LEVEL])
  const { entries } = mesh.context('bb-1').agreement.site.held().log
  const kinds = entries.flatMap(({ data, kind }) =>
    kind === 'normal' && data.length > 0 ? envelopeCommand.decode(data).kind : [],
  )
  t.true(kinds.includes('feature') && kinds.indexOf('feature') < kinds.indexOf('do'), kinds.join())
})

test('a dead third member only delays the baseline, and holds the later levels back', async (t) => {
  const mesh = new OldMesh({ aa: 3 })
  mesh.host('aa-3').cutPower()
  mesh.upgrade('aa-1', 'aa-2')
  t.is(mesh.level('aa-1'), OLD_LEVEL)
  const leader = mesh.cluster.leader('site')?.terms.name ?? ''
  t.like(mesh.label(leader, 'a'), { failure: { code: 'FEATURE_OFF', lacking: ['aa-3'] } })
  const rehearsed = mesh.context(leader).agreement.site.rehearse({ kind: 'site-protect' })
  t.is(codeOf(rehearsed), 'FEATURE_OFF')

  await mesh.type('vm stop web')
  t.deepEqual(mesh.whereRuns(mesh.web), [])
  await mesh.type('vm start web')
  await mesh.type('peer drain aa-2')
  await mesh.type('peer drain aa-2 --undo')
  t.is(mesh.level('aa-1'), OLD_LEVEL)

  mesh.until('the baseline', () => mesh.level('aa-1') === BASELINE_LEVEL, PASS_OVER_MS)
  t.is(codeOf(mesh.label('aa-1', 'b')), 'ok')
  mesh.run(PASS_OVER_MS)
  t.is(mesh.level('aa-1'), BASELINE_LEVEL, 'later levels wait for every member')

  mesh.host('aa-3').levelMax = undefined
  mesh.host('aa-3').start()
  mesh.untilLevel(FEATURE_LEVEL, ['aa-1', 'aa-2', 'aa-3'], 120_000)
  t.deepEqual(mesh.whereRuns(mesh.web), ['aa-1'])
})

test('the removal of a dead member passes, and ends the wait for it', async (t) => {
  const mesh = new OldMesh({ aa: 3 })
  mesh.host('aa-3').cutPower()
  mesh.upgrade('aa-1', 'aa-2')
  const beginMs = mesh.world.nowMs
  await mesh.type('peer remove aa-3 --force --yes')
  mesh.untilLevel(FEATURE_LEVEL, ['aa-1', 'aa-2'], 120_000)
  t.true(mesh.world.nowMs - beginMs < BASELINE_SILENCE_MS - 15_000)
})

test('a learner whose heartbeats come back too late does not block the baseline', (t) => {
  const mesh = new OldMesh({ aa: 2 })
  const leader = mesh.cluster.leader('site') ?? mesh.host('aa-1')
  const learner = mesh.cluster.hosts.find((host) => host !== leader)?.terms.name ?? ''
  for (const host of mesh.cluster.hosts) host.kill()
  mesh.upgrade(leader.terms.name)
  const { site } = mesh.context(leader.terms.name).agreement
  const hear = site.hear.bind(site)
  site.hear = (message) =>
    void mesh.world.after(message.kind === 'MsgHeartbeatResp' ? 5_000 : 0, () => hear(message))
  mesh.upgrade(learner)
  mesh.run(30_000)
  t.is(site.level, OLD_LEVEL)
  mesh.until('the baseline', () => site.level === BASELINE_LEVEL, PASS_OVER_MS)
})

test('a peer outside the group that never answers the survey only delays the baseline', (t) => {
  const mesh = new OldMesh({ aa: 8 })
  const names = mesh.cluster.hosts.map(({ terms }) => terms.name)
  const members = membersOf(mesh.context('aa-1').agreement.mesh.status().configuration).map(peerOf)
  const mute = mesh.cluster.hosts.find(({ terms }) => !members.includes(terms.id))!.terms.id
  for (const name of names) mesh.host(name).kill()
  for (const name of names) {
    mesh.host(name).levelMax = undefined
    mesh.host(name).start()
    const { transport } = mesh.context(name).ports
    const request = transport.request.bind(transport)
    transport.request = (to, protocol, frame, afterMs, done) =>
      to === mute && protocol === ROLES
        ? void mesh.world.after(afterMs, () => done(failed({ code: 'TIMEOUT', what: protocol, afterMs })))
        : request(to, protocol, frame, afterMs, done)
  }
  mesh.run(BASELINE_SILENCE_MS / 2)
  t.is(mesh.level('aa-1', 'mesh'), OLD_LEVEL)
  mesh.until('the baseline', () => mesh.level('aa-1', 'mesh') === BASELINE_LEVEL, PASS_OVER_MS)
  mesh.run(60_000)
  t.is(mesh.level('aa-1', 'mesh'), BASELINE_LEVEL, 'later levels wait for its answer')
})

test('a standby takes a VM over below the baseline', async (t) => {
  const mesh = new OldMesh({ aa: 3 })
  await mesh.type('vm protect web --rpo 0 --replica aa-2 --failover automatic --yes')
  mesh.upgrade('aa-2')
  mesh.run(30_000)
  mesh.host('aa-1').cutPower()
  mesh.until('the takeover', () => mesh.whereRuns(mesh.web).includes('aa-2'), 60_000)
  t.is(mesh.level('aa-2'), OLD_LEVEL)
})

test('a peer without a quorum reads its old state, starts its VMs, and recovers its groups', async (t) => {
  const mesh = new OldMesh({ aa: 3 })
  const host = mesh.host('aa-1')
  for (const each of mesh.cluster.hosts) each.cutPower()
  mesh.upgrade('aa-1')
  mesh.until('web runs again', () => mesh.whereRuns(mesh.web).length > 0, 120_000)
  t.regex(await mesh.type('vm list'), /web +aa +aa-1 +running/)
  t.is(codeOf(mesh.label('aa-1', 'a')), 'NO_QUORUM')
  await mesh.type('vm stop web')
  t.deepEqual(mesh.whereRuns(mesh.web), [])
  await mesh.type('vm start web')
  t.deepEqual(mesh.whereRuns(mesh.web), ['aa-1'])
  mesh.run(PASS_OVER_MS)
  t.is(mesh.level('aa-1'), OLD_LEVEL)

  const groups = ['mesh', mesh.context('aa-1').agreement.siteGroup]
  host.kill()
  for (const group of groups) {
    host.recover(group, () => {})
    mesh.run(1_000)
  }
  host.start()
  mesh.until('the baseline', () => mesh.level('aa-1') >= BASELINE_LEVEL, PASS_OVER_MS)
  mesh.until('that of the mesh', () => mesh.level('aa-1', 'mesh') >= BASELINE_LEVEL, PASS_OVER_MS)
  t.is(codeOf(mesh.label('aa-1', 'b')), 'ok')
  t.deepEqual(mesh.whereRuns(mesh.web), ['aa-1'])
})

test('members that stopped with unequal tails come to the same state', (t) => {
  const mesh = new OldMesh({ aa: 3 })
  const leader = mesh.cluster.leader('site')?.terms.name ?? ''
  const names = mesh.cluster.hosts.map(({ terms }) => terms.name)
  const [behind = '', follower = ''] = names.filter((name) => name !== leader)
  mesh.host(behind).kill()
  t.is(codeOf(mesh.label(leader, 'committed')), 'ok')
  mesh.host(follower).kill()
  mesh
    .context(leader)
    .agreement.proposeSite({ kind: 'vm-want', vm: mesh.web, wanted: 'stopped', kill: false }, () => {})
  mesh.run(100)
  const { commit, lastIndex } = mesh.context(leader).agreement.site.status()
  t.true(lastIndex > commit)

  mesh.upgrade(...names)
  mesh.untilLevel(FEATURE_LEVEL, names)
  mesh.run(10_000)
  for (const name of names) t.deepEqual(mesh.siteBytes(name), mesh.siteBytes(leader), name)
  t.is(
    mesh.context(behind).agreement.site.state.hosts[mesh.host('aa-1').terms.id]?.labels['rack'],
    'committed',
  )
})

test('a member that reports less is never passed over, whether it leads or follows', async (t) => {
  const mesh = new OldMesh({ aa: 3 })
  const old = mesh.host('aa-3')
  const handTo = (name: string): void => {
    const { member } = mesh.context(name).agreement.site
    mesh.cluster.leader('site')?.node?.context.agreement.site.transfer(member, () => {})
    mesh.until(`${name} leads`, () => mesh.cluster.leader('site') === mesh.host(name))
    mesh.run(1_000)
  }
  const commit = (name: string): string => {
    const answers: Outcome<unknown>[] = []
    const command = { kind: 'site-protect', protect: '{"every":"1h"}' } as const
    mesh.context(name).agreement.proposeSite(command, (outcome) => answers.push(outcome))
    mesh.until('an answer', () => answers.length > 0)
    return answers.map(codeOf).join()
  }
  mesh.upgrade('aa-1')
  mesh.upgrade('aa-2')
  for (const leader of ['aa-3', 'aa-2']) {
    handTo(leader)
    t.is(commit('aa-1'), 'FEATURE_OFF')
    t.is(commit('aa-3'), 'ok', 'a leader takes what the older peer proposes')
    await mesh.type('vm stop web')
    await mesh.type('vm start web')
    mesh.run(PASS_OVER_MS)
    t.deepEqual([mesh.level('aa-1'), mesh.level('aa-1', 'mesh')], [OLD_LEVEL, OLD_LEVEL])
  }
  mesh.upgrade(old.terms.name)
  mesh.untilLevel(FEATURE_LEVEL, ['aa-1', 'aa-2', 'aa-3'])
  t.is(commit('aa-1'), 'ok')
})

test("a copy of a cut-off site's log stays readable at its old level, and the site's VM is recovered", async (t) => {
  const mesh = new OldMesh({ aa: 1, bb: 1, cc: 1 })
  mesh.value('cc-1', 'image.import', { name: 'base', path: 'base.raw', format: 'raw' })
  mesh.run(2_000)
  const { id } = mesh.value<{ id: string }>('cc-1', 'vm.create', { spec: specNamed('till'), start: true })
  await mesh.type('vm protect till --replica aa --rpo 30s', 'cc-1')
  mesh.run(120_000)
  const { siteGroup } = mesh.context('cc-1').agreement
  const holder = ['aa-1', 'bb-1'].find((name) => mesh.context(name).copies.get(siteGroup)) ?? ''
  mesh.host('cc-1').cutPower()
  mesh.upgrade('aa-1', 'bb-1')
  mesh.until('the baseline', () => mesh.level('aa-1', 'mesh') >= BASELINE_LEVEL, PASS_OVER_MS)
  const copy = mesh.context(holder).copies.get(siteGroup)
  t.is(copy?.level, OLD_LEVEL)
  t.is(copy?.state.vms[id]?.name, 'till')
  await mesh.type('site recover cc --to aa --force --yes')
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
})

test('a peer of a release before 0.3.0 gets no requests until it is upgraded', async (t) => {
  const mesh = new TypedMesh([2, 1])
  for (const name of ['aa-2', 'bb-1'])
    for (const version of ['0.2.0', '0.3.0']) {
      const host = mesh.host(name)
      host.kill()
      host.version = version
      host.start()
      mesh.run(60_000)
      const answers: Outcome<unknown>[] = []
      mesh.context('aa-1').rpc.call(host.terms.id, 'host.abilities', {}, (outcome) => answers.push(outcome))
      mesh.run(5_000)
      t.deepEqual(answers.map(codeOf), [version === '0.2.0' ? 'UNSUPPORTED' : 'ok'], `${name} ${version}`)
    }
})

test('a peer below the baseline cannot join, even a mesh of its own level', (t) => {
  const mesh = new OldMesh({ aa: 1 })
  const made = mesh.value<{ token: string }>('aa-1', 'token.create', { site: 'aa', expiryMs: 600_000 })
  const { id: tokenId, issuer, secret } = must(decodeToken(made.token))
  const { joinListener } = mesh.cluster.network.join('late11111111111111', 'aa')
  const hello = {
    version: 1 as const,
    level: OLD_LEVEL,
    tokenId,
    secret,
    name: 'late',
    site: 'aa',
    addresses: [],
  }
  const answers: Outcome<unknown>[] = []
  joinListener.knock(issuer, hello, 5_000, (outcome) => answers.push(outcome))
  mesh.run(6_000)
  t.like(answers, [{ failure: { code: 'FEATURE_UNKNOWN', level: BASELINE_LEVEL, known: OLD_LEVEL } }])
})

/** Returns a fleet of hosts whose groups are at the old level, although its hosts have 0.3.0. */
function heldFleet(shops: Readonly<Record<string, number>>): HostFleet {
  const fleet = new HostFleet(shops)
  for (const host of fleet.cluster.hosts) {
    host.levelMax = OLD_LEVEL
    upgradesOf(host).firstLevel = BASELINE_LEVEL
  }
  return fleet
}

test('a rollout of hosts goes back while a group is below the baseline', async (t) => {
  const fleet = heldFleet({ cove: 1 })
  const cove = fleet.cluster.host('cove-1')
  await fleet.play(async () => {
    await fleet.apply({ release: 'v2' })
    await fleet.until('the host goes back', () => upgradesOf(cove).record.failed !== undefined)
    const refusal = /cove-1 exits: .*group mesh is at level 39, and group site\/cove is at level 39/
    t.true(fleet.world.trace.some((line) => refusal.test(line)))
    t.not(upgradesOf(cove).installed.current, idOf('v2'))
    await fleet.until('its peer is back', () => cove.node?.ready())
  })
})

test('the mesh of a fleet of hosts reaches the baseline without a site that stays cut off', async (t) => {
  const fleet = heldFleet({ cove: 1, isle: 1 })
  const { cluster, terminals } = fleet
  const others = [cluster.host('office-1'), cluster.host('cove-1')]
  await fleet.play(async () => {
    await fleet.apply({ config: { labels: { shop: 'yes' } } })
    await terminals.sleep(300_000)
    cluster.host('isle-1').cutPower()
    for (const host of others) host.kill()
    for (const host of others) {
      host.levelMax = undefined
      host.start()
    }
    const level = (): number | undefined => others[0]?.node?.context.agreement.mesh.level
    await terminals.sleep(60_000)
    t.is(level(), OLD_LEVEL)
    await fleet.until('the baseline', () => level() === BASELINE_LEVEL, PASS_OVER_MS)
  })
})

test('a host that has slept under the old release does not keep the mesh below the baseline', (t) => {
  const mesh = new OldMesh({ aa: 3 })
  const { id: peer } = mesh.host('aa-3').terms
  const sleep = { isAsleep: true, level: OLD_LEVEL }
  mesh.context('aa-1').agreement.proposeMesh({ kind: 'peer-sleep', peer, sleep }, () => {})
  mesh.until('the record', () => mesh.context('aa-2').agreement.mesh.state.peers[peer]?.sleep !== undefined)
  mesh.upgrade('aa-1', 'aa-2', 'aa-3')
  mesh.untilLevel(FEATURE_LEVEL, ['aa-1', 'aa-2', 'aa-3'], 60_000)
  t.is(codeOf(mesh.label('aa-1', 'a')), 'ok')
})
