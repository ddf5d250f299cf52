/** A site of two hosts with a witness on its LAN, or in another site behind a link of 300 ms. */
import test from 'ava'
import type { Answer } from '../../../../node/rpc/operations.ts'
import { siteCommand } from '../../../../node/state/site-machine.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { peerOf } from '../../../../protocols/raft/member.ts'
import { copyAnswer, PROTOCOL as COPY } from '../../../../protocols/roles/copy-messages.ts'
import { long } from '../../../tier.ts'
import { PairMesh } from './support.ts'

const ALL = 'aa-1 aa-2 aa-3'
const WITH_REMOTE = 'aa-1 aa-2 bb-1'

const onLan = (): PairMesh => new PairMesh([{ name: 'aa', peers: 3, witnesses: 1 }])

function twoSites(hosts = 2): PairMesh {
  const sites = [
    { name: 'aa', peers: hosts },
    { name: 'bb', peers: 2 },
  ]
  return new PairMesh(sites, 1, undefined, { wanMs: { min: 150, max: 150 } })
}

function remote(hosts = 2): PairMesh {
  const mesh = twoSites(hosts)
  mesh.value('bb-2', 'site.witness', { name: 'aa', peer: 'bb-1' })
  return mesh
}

const groupAt = (mesh: PairMesh, at: string) => mesh.context(at).agreement.site
const nameOf = (mesh: PairMesh, peer: string): string =>
  mesh.cluster.hosts.find(({ terms }) => terms.id === peer)?.terms.name ?? ''

function voters(mesh: PairMesh, at = 'aa-1'): string {
  const { configuration } = groupAt(mesh, at).status()
  const all = new Set([...configuration.voters, ...configuration.votersOutgoing])
  return [...all]
    .map((member) => nameOf(mesh, peerOf(member)))
    .toSorted()
    .join(' ')
}

function untilVoters(mesh: PairMesh, names: string, ms = 30_000, at = 'aa-1'): number {
  try {
    return mesh.until(`${names} vote`, () => voters(mesh, at) === names, ms)
  } catch (error) {
    throw new Error(`${voters(mesh, at)} vote`, { cause: error })
  }
}

function lead(mesh: PairMesh, to: string): void {
  mesh.value('aa-1', 'raft.transfer', { group: 'site', to, dryRun: false })
}

test('a witness on the LAN votes within seconds, is listed as one, and gets no VM', (t) => {
  const mesh = onLan()
  t.is(voters(mesh), ALL)
  const peers = mesh.value<Answer<'peer.list'>>('aa-1', 'peer.list', {})
  t.deepEqual(
    peers.map(({ witness }) => witness),
    [undefined, undefined, true],
  )
  mesh.running('web', 'aa-1')
  t.false(mesh.typed('aa-1', 'vm.move', { name: 'web', to: 'aa-3', mode: 'cold' }).ok)
})

test('a peer of another site becomes a witness, and stops being one', (t) => {
  const mesh = remote()
  t.is(voters(mesh), WITH_REMOTE)
  t.like(mesh.value('bb-1', 'site.witnesses', { name: 'aa' }), [
    { peer: 'bb-1', peerSite: 'bb', votes: true },
  ])
  const usage = { failure: { code: 'USAGE' } }
  t.like(mesh.typed('aa-2', 'site.witness', { name: 'aa', peer: 'aa-1' }), usage)
  t.like(mesh.typed('aa-2', 'raft.transfer', { group: 'site', to: 'bb-1' }), usage)
  t.deepEqual(mesh.value('aa-2', 'site.witness', { name: 'aa' }), [])
  t.notRegex(voters(mesh, 'aa-2'), /bb/)
})

test('a witness gets its vote although its round trip is longer than the election timeout', (t) => {
  const mesh = twoSites()
  // A site that had three voters keeps the timing of its LAN.
  groupAt(mesh, 'aa-1').submit(
    { kind: 'timing', timing: { heartbeatTicks: 4, electionTicks: 15, staggerTicks: 1 } },
    () => {},
  )
  mesh.run(1_000)
  t.is(groupAt(mesh, 'aa-1').timing?.electionTicks, 15)
  mesh.value('bb-2', 'site.witness', { name: 'aa', peer: 'bb-1' })
  t.is(voters(mesh), WITH_REMOTE)
})

long('a site whose witness was removed from the mesh is advised to take another', (t) => {
  const mesh = twoSites()
  mesh.value('bb-1', 'site.witness', { name: 'aa', peer: 'bb-2' })
  const id = mesh.paired('web', 'aa-1', 'aa-2')
  mesh.value('aa-1', 'peer.remove', { name: 'bb/bb-2', force: true })
  mesh.run(60_000)
  const problems = mesh.problems('aa-1')
  t.is(problems.find(({ kind }) => kind === 'unarmed-vm')?.next.join(' '), 'godwit site witness aa bb/bb-1')
  mesh.value('aa-1', 'site.witness', { name: 'aa', peer: 'bb-1' })
  mesh.untilCopy('aa-1', id, 'armed')
})

for (const [kind, form, witness, three] of [
  ['on the LAN', onLan, 'aa-3', ALL],
  ['in another site', remote, 'bb-1', WITH_REMOTE],
] as const) {
  for (const leader of ['aa-1', 'aa-2']) {
    long(`with a witness ${kind} and ${leader} as leader, the standby takes the VM`, (t) => {
      const mesh = form()
      const id = mesh.paired('web', 'aa-1', 'aa-2')
      lead(mesh, leader)
      mesh.host('aa-1').cutPower()
      const ms = mesh.until('it runs again', () => mesh.whereRuns(id).length > 0)
      t.log(ms)
      t.true(ms < 13_000, `${ms} ms`)
      mesh.run(120_000)
      t.is(voters(mesh, 'aa-2'), three)
      t.not(nameOf(mesh, groupAt(mesh, 'aa-2').leader), 'bb-1')
      mesh.host('aa-1').start()
      mesh.untilCopy('aa-2', id, 'armed')
    })

    for (const afterMs of [0, 240_000])
      long(
        `with a witness ${kind} and ${leader} as leader for ${afterMs} ms, a guest outlives its standby`,
        (t) => {
          const mesh = form()
          const id = mesh.paired('web', 'aa-1', 'aa-2')
          lead(mesh, leader)
          mesh.run(afterMs)
          mesh.host('aa-2').cutPower()
          const ms = mesh.longestStall(id, 15_000)
          t.log(ms, groupAt(mesh, 'aa-1').timing)
          t.true(ms <= 3_000, `${ms} ms`)
        },
      )
  }

  long(`a witness ${kind} keeps its vote while it is down, and the VM is disarmed meanwhile`, (t) => {
    const mesh = form()
    const id = mesh.paired('web', 'aa-1', 'aa-2')
    mesh.host(witness).cutPower()
    t.true(mesh.untilCopy('aa-1', id, 'in-sync') < 8_000)
    t.true(mesh.longestStall(id, 120_000) <= 200)
    t.is(voters(mesh), three)
    t.like(mesh.copy('aa-1', id), { why: `${witness} cannot vote now` })
    mesh.host(witness).start()
    mesh.untilCopy('aa-1', id, 'armed')
  })

  long(`a VM waits when its standby and a witness ${kind} vanish together`, (t) => {
    const mesh = form()
    const id = mesh.paired('web', 'aa-1', 'aa-2')
    for (const name of ['aa-2', witness]) mesh.host(name).cutPower()
    mesh.run(30_000)
    t.deepEqual(mesh.whereRuns(id), [])
    mesh.host(witness).start()
    mesh.until('it runs', () => mesh.whereRuns(id).length > 0, 60_000)
    t.deepEqual(mesh.whereRuns(id), ['aa-1'])
  })

  long(
    `with a witness ${kind}, a drain leaves the vote to a host, and a restart gives all three back`,
    (t) => {
      const mesh = form()
      const id = mesh.paired('web', 'aa-1', 'aa-2')
      for (const name of ['aa-2', witness, 'aa-2', witness]) {
        mesh.value('aa-1', 'peer.drain', { name, undo: false, dryRun: false })
        t.regex(voters(mesh), /^aa-[12]$/)
        mesh.host(name).stop(() => {})
        t.true(mesh.longestStall(id, 10_000) <= 200)
        t.notRegex(mesh.copy('aa-1', id)?.why ?? '', /no witness/)
        mesh.host(name).start()
        mesh.run(3_000)
        mesh.value('aa-1', 'peer.drain', { name, undo: true, dryRun: false })
        t.log(untilVoters(mesh, three, 12_000))
        mesh.untilCopy('aa-1', id, 'armed')
      }
    },
  )

  long(`a witness ${kind} votes again after a recovery`, (t) => {
    const mesh = form()
    const id = mesh.paired('web', 'aa-1', 'aa-2')
    const { name } = groupAt(mesh, 'aa-1')
    mesh.host('aa-1').kill()
    mesh.host('aa-1').recover(name, () => mesh.host('aa-1').start())
    mesh.run(1_000)
    untilVoters(mesh, three)
    mesh.run(15_000)
    mesh.untilCopy('aa-1', id, 'armed')
    mesh.host('aa-1').cutPower()
    mesh.until('it runs again', () => mesh.whereRuns(id).length > 0)
    t.deepEqual(mesh.whereRuns(id), ['aa-2'])
  })
}

long('two hosts without a witness arm no VM, whichever of them votes', (t) => {
  const mesh = twoSites()
  for (const [name, host, standby] of [
    ['web', 'aa-1', 'aa-2'],
    ['db', 'aa-2', 'aa-1'],
  ] as const) {
    const id = mesh.paired(name, host, standby, 'manual')
    mesh.value(host, 'vm.set', { name, changes: { failover: 'automatic' }, dryRun: false })
    mesh.run(10_000)
    t.like(mesh.copy(host, id), { state: 'in-sync', why: 'its site has no witness' })
  }
})

long('a witness on the LAN holds no replica', (t) => {
  const mesh = onLan()
  const id = mesh.running('web', 'aa-1')
  mesh.value('aa-1', 'vm.set', {
    name: 'web',
    changes: { protect: { replicas: ['aa'], rpo: '10s' } },
    dryRun: false,
  })
  mesh.run(60_000)
  const holds = (name: string): boolean => mesh.context(name).points.holdings.of(id).length > 0
  t.deepEqual(['aa-2', 'aa-3'].map(holds), [true, false])
  const changes = { protect: { replicas: ['aa-3'] } }
  t.like(mesh.typed('aa-1', 'vm.set', { name: 'web', changes }), { failure: { code: 'USAGE' } })
})

long('cuts of the WAN freeze nothing, hold up no command, and arm the VM only when they are over', (t) => {
  const mesh = remote()
  const id = mesh.paired('web', 'aa-1', 'aa-2')
  mesh.cluster.network.cutSite('aa')
  const startedMs = mesh.world.nowMs
  t.true(mesh.create('db').ok)
  t.true(mesh.world.nowMs - startedMs < 1_000)
  t.true(mesh.untilCopy('aa-1', id, 'in-sync') <= 5_000)
  for (let cuts = 0; cuts < 6; cuts++) {
    mesh.cluster.network.heal()
    t.true(mesh.longestStall(id, 6_000) <= 200)
    t.like(mesh.copy('aa-1', id), { state: 'in-sync', why: 'bb-1 cannot vote now' })
    mesh.cluster.network.cutSite('aa')
    t.true(mesh.longestStall(id, 8_000) <= 200)
  }
  t.is(voters(mesh), WITH_REMOTE)
  mesh.cluster.network.heal()
  mesh.untilCopy('aa-1', id, 'armed')
})

long('a witness in another site that has to win an election hands over to the host', (t) => {
  const mesh = remote()
  lead(mesh, 'aa-1')
  mesh.host('aa-2').cutPower()
  mesh.value('aa-1', 'site.protect', { changes: { every: '1h' } })
  mesh.host('aa-1').cutPower()
  mesh.host('aa-2').start()
  t.log(mesh.until('the host leads', () => groupAt(mesh, 'aa-2').role === 'leader', 15_000))
  t.regex(groupAt(mesh, 'aa-2').state.protect ?? '', /1h/)
})

long('a witness in another site may propose nothing', (t) => {
  const mesh = remote()
  lead(mesh, 'aa-1')
  const copy = mesh.context('bb-1').copies.get(groupAt(mesh, 'aa-1').name)
  const command = siteCommand.encode({ kind: 'site-protect', protect: '{"every":"1h"}' })
  const answers: boolean[] = []
  copy?.propose(command, ({ ok }) => answers.push(ok))
  mesh.until('it is answered', () => answers.length > 0)
  t.deepEqual(answers, [false])
  t.is(groupAt(mesh, 'aa-1').state.protect, undefined)
})

long('a witness in another site votes only while the third host is missing', (t) => {
  const mesh = remote(3)
  mesh.run(20_000)
  t.is(voters(mesh), ALL)
  mesh.host('aa-3').cutPower()
  untilVoters(mesh, WITH_REMOTE, 60_000)
  mesh.host('aa-3').start()
  mesh.until('it is back', () => voters(mesh).split(' ').length < 3 || voters(mesh) === ALL, 90_000)
  t.is(voters(mesh), ALL)
})

long('a witness is replaced by another, and one that leaves the mesh is forgotten', (t) => {
  const mesh = remote()
  mesh.value('aa-2', 'site.witness', { name: 'aa', peer: 'bb-2' })
  t.is(voters(mesh, 'aa-2'), 'aa-1 aa-2 bb-2')
  mesh.host('bb-2').cutPower()
  mesh.run(10_000)
  mesh.value('aa-1', 'peer.remove', { name: 'bb/bb-2', force: true, dryRun: false })
  mesh.until('one host votes', () => /^aa-.$/.test(voters(mesh)))
  mesh.until('it is forgotten', () => groupAt(mesh, 'aa-1').state.witness === undefined)
  mesh.run(60_000)
  const copy = mesh.context('bb-1').copies.get(groupAt(mesh, 'aa-1').name)
  t.not(copy?.isMember(mesh.host('bb-1').terms.id), true)
})

for (const [what, peer, after] of [
  ['replaced', 'bb-2', 'aa-1 aa-2 bb-2'],
  ['removed', undefined, 'aa-1'],
] as const)
  long(`a site keeps its majority when its witness is ${what} just after a host has died`, (t) => {
    const mesh = remote()
    lead(mesh, 'aa-1')
    mesh.host('aa-2').cutPower()
    mesh.value('aa-1', 'site.witness', { name: 'aa', ...(peer && { peer }) })
    t.is(voters(mesh), after)
    t.true(mesh.typed('aa-1', 'site.protect', { changes: { every: '1h' } }).ok)
  })

long('a witness that has recovered the group of its lost site gives it back to the hosts', (t) => {
  const mesh = remote()
  const { name } = groupAt(mesh, 'aa-1')
  for (const host of ['aa-1', 'aa-2', 'bb-1']) mesh.host(host).cutPower()
  mesh.host('bb-1').recover(name, () => mesh.host('bb-1').start())
  mesh.run(20_000)
  for (const host of ['aa-1', 'aa-2']) mesh.host(host).start()
  mesh.run(90_000)
  t.is(voters(mesh), WITH_REMOTE)
  t.is(groupAt(mesh, 'aa-1').generation, mesh.context('bb-1').copies.get(name)?.generation ?? 0)
  t.regex(nameOf(mesh, groupAt(mesh, 'aa-1').leader), /^aa/)
})

long('a peer of an older version is refused as a witness', (t) => {
  const mesh = twoSites()
  const { transport } = mesh.context('aa-1').ports
  const request = transport.request.bind(transport)
  transport.request = (to, protocol, frame, timeoutMs, done) =>
    request(to, protocol, frame, timeoutMs, (outcome) => {
      if (protocol !== COPY || !outcome.ok) return done(outcome)
      const { level: _, noVote: __, ...older } = copyAnswer.decode(outcome.value)
      done(ok(copyAnswer.encode(older)))
    })
  t.like(mesh.typed('aa-1', 'site.witness', { name: 'aa', peer: 'bb-1' }), {
    failure: { code: 'FEATURE_OFF', lacking: ['bb-1'] },
  })
  t.is(groupAt(mesh, 'aa-1').state.witness, undefined)
})

test('other sites see the changes of a site that its remote witness leads, and the witness answers no request for it', (t) => {
  const mesh = new PairMesh(['aa', 'bb', 'cc'].map((name) => ({ name, peers: name === 'aa' ? 2 : 1 })))
  mesh.value('bb-1', 'site.witness', { name: 'aa', peer: 'bb-1' })
  const id = mesh.running('web', 'aa-1')
  mesh.run(30_000)
  // A host that lacks an entry cannot win the election, and one that drains is not handed the lead.
  lead(mesh, 'aa-1')
  mesh.host('aa-2').kill()
  mesh.value('aa-1', 'site.protect', { changes: { every: '1h' } })
  mesh.host('aa-1').kill()
  mesh.run(10_000)
  for (const host of ['aa-1', 'aa-2']) {
    const peer = mesh.host(host).terms.id
    mesh.context('cc-1').agreement.proposeMesh({ kind: 'peer-drain', peer, draining: true }, () => {})
  }
  mesh.run(5_000)
  mesh.host('aa-2').start()
  const isLedByWitness = (): boolean => nameOf(mesh, groupAt(mesh, 'aa-2').leader) === 'bb-1'
  mesh.until('the witness leads', isLedByWitness)
  mesh.host('aa-1').start()
  mesh.run(10_000)
  mesh.value('aa-1', 'vm.stop', { name: 'web', kill: true, dryRun: false })
  const listed = () => mesh.value<Answer<'vm.list'>>('cc-1', 'vm.list', { whole: false })
  mesh.until('cc sees it stopped', () => listed().find((vm) => vm.id === id)?.state === 'stopped', 90_000)
  t.like(mesh.create('db'), { failure: { code: 'NO_LEADER' } })
  t.like(mesh.answer('aa-1', 'vm.move', { name: 'web', to: 'auto', mode: 'cold' }), {
    failure: { code: 'NO_LEADER' },
  })
  t.true(isLedByWitness())
})
