/** Peers of two other sites keep copies of a site's log, in meshes of whole peers. */
import test from 'ava'
import type { HealthView } from '../../node/rpc/views.ts'
import { followAsk, PROTOCOL as FOLLOW } from '../../protocols/follow/messages.ts'
import type { Outcome } from '../../protocols/outcome.ts'
import { message, PROTOCOL as RAFT } from '../../protocols/raft/messages.ts'
import { Mesh } from '../node/mesh.ts'

const SITES = ['aa', 'bb', 'cc', 'dd'].map((name) => ({ name, peers: 1 }))
const GROUP = 'site/aa'

const holders = (mesh: Mesh): string[] => {
  const ids = mesh.context('aa-1').agreement.site.state.copies ?? []
  return mesh.cluster.hosts.filter(({ terms }) => ids.includes(terms.id)).map(({ terms }) => terms.name)
}
const indexOn = (mesh: Mesh, host: string): number => mesh.context(host).copies.get(GROUP)?.appliedIndex ?? 0

/** A site with one host, whose log two other sites keep. */
function kept(): { mesh: Mesh; first: string; second: string } {
  const mesh = new Mesh(SITES)
  mesh.until('two others keep a copy', () => holders(mesh).length === 2, 120_000)
  const [first = '', second = ''] = holders(mesh)
  mesh.until('both have it', () => indexOn(mesh, first) > 0 && indexOn(mesh, second) > 0)
  return { mesh, first, second }
}

test("peers of two other sites keep a copy of a site's log, and are not members of its group", (t) => {
  const { mesh, first, second } = kept()
  t.not(first.slice(0, 2), second.slice(0, 2))
  mesh.running('web', 'aa-1')
  const { agreement } = mesh.context('aa-1')
  for (const host of [first, second])
    mesh.until('the entries are there', () => indexOn(mesh, host) === agreement.site.appliedIndex)
  t.deepEqual(agreement.site.status().configuration.learners, [])
  t.is(agreement.site.status().configuration.voters.length, 1)
  const other = mesh.cluster.hosts.find(({ terms: { name } }) => ![first, second, 'aa-1'].includes(name))
  const ask = {
    cluster: mesh.host('aa-1').identity?.mesh ?? '',
    group: GROUP,
    generation: 0,
    index: 0,
    waitMs: 0,
  }
  const answers: Outcome<unknown>[] = []
  for (const asker of [first, other?.terms.name ?? ''])
    mesh
      .context(asker)
      .ports.transport.request(mesh.host('aa-1').terms.id, FOLLOW, followAsk.encode(ask), 2_000, (outcome) =>
        answers.push(outcome),
      )
  mesh.until('both are answered', () => answers.length === 2)
  t.deepEqual(answers.map((outcome) => (outcome.ok ? 'ok' : outcome.failure.code)).toSorted(), [
    'FORBIDDEN',
    'ok',
  ])
  // Nor does it lead a group of which it is not a member.
  const { term, configuration } = agreement.site.status()
  const [member = ''] = configuration.voters
  const from = `${other?.terms.id}#1`
  const beat = { from, to: member, term: term + 9, commit: 0, read: 0, beat: 1 }
  const { cluster, group, generation } = { ...ask, generation: agreement.site.generation }
  const { transport } = mesh.context(other?.terms.name ?? '').ports
  transport.send(
    mesh.host('aa-1').terms.id,
    RAFT,
    message.encode({ kind: 'MsgHeartbeat', cluster, group, generation, ...beat }),
  )
  mesh.run(1_000)
  t.is(agreement.site.status().term, term)
})

test('a copy is behind until it has fetched the log', (t) => {
  const mesh = new Mesh(SITES)
  const copies = () =>
    mesh
      .value<HealthView[]>('aa-1', 'raft.health', { group: GROUP, askCopies: true })
      .filter(({ kind }) => kind === 'copy')
  mesh.until('another is chosen', () => holders(mesh).length > 0, 120_000)
  t.like(copies()[0], { verdict: 'behind', match: 0 })
  mesh.run(60_000)
  const well = { verdict: 'well', match: mesh.context('aa-1').agreement.site.appliedIndex }
  t.like(copies(), [well, well])
})

// A regular learner would receive two heartbeats a second: with their answers 200 frames in these 50 s, all over the
// WAN.
test('in an idle site a group with a single voter sends no heartbeats because of its copies', (t) => {
  const { mesh, first, second } = kept()
  mesh.run(40_000)
  const beats: string[] = []
  for (const host of [first, second])
    Object.assign(mesh.context(host).copies.get(GROUP) ?? {}, { hear: () => beats.push(host) })
  mesh.run(50_000)
  t.deepEqual(beats, [])
  for (const host of [first, second]) t.true(mesh.context(host).following.followed(GROUP).ageMs < 10_000)
})

test('a removed peer that keeps a copy is replaced, and a copy that the log no longer names is deleted', (t) => {
  const { mesh, first } = kept()
  const drained = mesh.answer('bb-1', 'peer.drain', { name: first, undo: false, dryRun: false })
  t.like(drained, { ok: true })
  mesh.until('another keeps it', () => holders(mesh).length === 2 && !holders(mesh).includes(first), 60_000)
  mesh.until('its copy is gone', () => mesh.context(first).copies.get(GROUP) === undefined, 60_000)
  t.is(mesh.host(first).store.recovered(`raft/member/${GROUP}`).length, 0)
})

test('a peer that was replaced while it was off deletes its copy when it returns', (t) => {
  const { mesh, first, second } = kept()
  mesh.host(first).kill()
  t.like(mesh.answer(second, 'peer.drain', { name: first, undo: false, dryRun: false }), { ok: true })
  mesh.until('another keeps it', () => holders(mesh).length === 2 && !holders(mesh).includes(first), 60_000)
  mesh.host(first).start()
  mesh.until('it has it from its own disk', () => indexOn(mesh, first) > 0)
  mesh.until('its copy is gone', () => mesh.context(first).copies.get(GROUP) === undefined, 60_000)
  t.true(indexOn(mesh, second) > 0)
})

test('a killed peer resumes its copies', (t) => {
  const { mesh, first } = kept()
  const before = indexOn(mesh, first)
  mesh.host(first).kill()
  mesh.host(first).start()
  mesh.until('it has it from its own disk', () => indexOn(mesh, first) >= before)
  mesh.running('web', 'aa-1')
  const { site } = mesh.context('aa-1').agreement
  mesh.until('and what is new', () => indexOn(mesh, first) === site.appliedIndex)
  t.pass()
})

test('a site that is lost for good is recovered from a copy, and given back to its first host that returns', (t) => {
  const { mesh, first } = kept()
  const id = mesh.running('web', 'aa-1')
  mesh.until('the copy has it', () => mesh.context(first).copies.get(GROUP)?.state.vms[id] !== undefined)
  mesh.host('aa-1').cutPower()
  mesh.run(5_000)
  mesh.host(first).kill()
  mesh.host(first).recover(GROUP, () => mesh.host(first).start())
  mesh.until('the copy leads', () => mesh.host(first).node?.context.copies.get(GROUP)?.role === 'leader')
  t.is(mesh.context(first).copies.get(GROUP)?.state.vms[id]?.name, 'web')
  // A grant does not expire, so no other host runs the VM.
  mesh.run(20_000)
  t.deepEqual(mesh.whereRuns(id), [])
  mesh.host('aa-1').start()
  mesh.until('its host runs it', () => mesh.whereRuns(id).join() === 'aa-1')
  mesh.until(
    'its host leads again, alone',
    () => {
      const { site } = mesh.context('aa-1').agreement
      return site.generation > 0 && site.role === 'leader' && site.status().configuration.voters.length === 1
    },
    120_000,
  )
  t.is(mesh.context('aa-1').agreement.site.state.vms[id]?.host, mesh.host('aa-1').terms.id)
  t.like(mesh.answer('aa-1', 'vm.stop', { name: 'web', kill: false }), { ok: true })
  mesh.until('the copy is only a copy', () => mesh.context(first).copies.get(GROUP)?.role === 'follower')
})
