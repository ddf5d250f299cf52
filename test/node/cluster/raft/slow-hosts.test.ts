/** Whole simulated peers with a tenth of a core. */
import test from 'ava'
import { PROPOSE_MS } from '../../../../protocols/limits.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { long } from '../../../tier.ts'
import { Mesh } from '../../mesh.ts'

const HOSTS = ['aa-1', 'aa-2', 'aa-3']
const create = (mesh: Mesh, at: string, name: string) =>
  mesh.answer(at, 'vm.create', { spec: specNamed(name), start: false, dryRun: false })

/** After a minute, the site has agreed on a short election timeout. */
function settled(): { mesh: Mesh; leader: string; follower: string } {
  const mesh = new Mesh([3], 3)
  mesh.run(90_000)
  const leader = HOSTS.find((host) => mesh.context(host).agreement.site.role === 'leader') ?? ''
  return { mesh, leader, follower: HOSTS.find((host) => host !== leader) ?? '' }
}

function electionsIn(minutes: number): number {
  const { mesh } = settled()
  const term = (): number => mesh.context('aa-1').agreement.site.status().term
  const before = term()
  for (const host of HOSTS) mesh.host(host).slow(10)
  mesh.run(minutes * 60_000)
  return term() - before
}

test('a site of slow hosts stops electing, and carries out every command', (t) => {
  const { mesh } = settled()
  for (const host of HOSTS) mesh.host(host).slow(10)
  mesh.run(60_000)
  const { term } = mesh.context('aa-1').agreement.site.status()
  const failures = Array.from({ length: 12 }, (_, n) => create(mesh, HOSTS[n % 3] ?? '', `vm${n}`))
  t.deepEqual(
    failures.filter(({ ok }) => !ok),
    [],
  )
  t.is(mesh.context('aa-1').agreement.site.status().term, term)
})

long('a site of slow hosts elects a few times in 75 minutes', (t) => {
  const elections = electionsIn(75)
  t.true(elections <= 6, `${elections} elections`)
})

test('a leader that crashes and is back within seconds does not lengthen the election timeout', (t) => {
  const { mesh } = settled()
  const group = (host: string) => mesh.context(host).agreement.site
  const before = group('aa-1').timing
  for (let crashes = 0; crashes < 6; crashes++) {
    const host = mesh.host(HOSTS.find((each) => group(each).role === 'leader') ?? '')
    host.kill()
    mesh.run(3_000)
    host.start()
    mesh.run(10_100)
  }
  t.deepEqual(group('aa-1').timing, before)
})

test('a command waits for a leader that answers late, and not for one that is silent', (t) => {
  const mesh = new Mesh([2])
  const { life } = mesh.host('aa-1').plug()
  life.lagMs = () => 800
  const startedMs = mesh.world.nowMs
  t.like(create(mesh, 'aa-2', 'late'), { ok: true })
  t.true(mesh.world.nowMs - startedMs > PROPOSE_MS)
  life.lagMs = undefined
  mesh.run(70_000)
  mesh.cluster.cutOff(mesh.host('aa-1'))
  const cutMs = mesh.world.nowMs
  t.like(create(mesh, 'aa-2', 'never'), { ok: false })
  t.true(mesh.world.nowMs - cutMs <= PROPOSE_MS + 100, `${mesh.world.nowMs - cutMs} ms`)
})

test('a command outlasts the first long stall of a leader whose heartbeats have come late', (t) => {
  const mesh = new Mesh([2])
  const { life } = mesh.host('aa-1').plug()
  const stall = (ms: number): void => {
    life.pause()
    mesh.world.after(ms, () => life.resume())
  }
  mesh.run(70_000)
  stall(1_800)
  mesh.run(5_000)
  stall(3_000)
  t.like(create(mesh, 'aa-2', 'late'), { ok: true })
})

test('a leader that stalls with a proposal in its log asks its successor when it goes on', (t) => {
  const { mesh, leader } = settled()
  t.like(create(mesh, leader, 'first'), { ok: true })
  const { life } = mesh.host(leader).plug()
  const { site } = mesh.context(leader).agreement
  const submit = site.submit.bind(site)
  site.submit = (...args) => {
    site.submit = submit
    submit(...args)
    life.pause()
    mesh.world.after(2 * PROPOSE_MS, () => life.resume())
  }
  t.like(create(mesh, leader, 'second'), { ok: true })
  t.not(mesh.context(leader).agreement.site.role, 'leader')
})

test('a change whose leader falls silent names the command that shows its outcome', (t) => {
  const mesh = new Mesh([2])
  t.like(create(mesh, 'aa-2', 'till'), { ok: true })
  mesh.run(1_000)
  mesh.host('aa-1').plug().life.pause()
  t.like(mesh.answer('aa-2', 'vm.set', { name: 'till', changes: { cpus: 2 }, dryRun: false }), {
    failure: { code: 'OUTCOME_UNKNOWN', check: 'godwit vm show aa/till' },
  })
})
