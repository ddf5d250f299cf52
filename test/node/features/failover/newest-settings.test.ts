/** A VM that is started from a replica has the replica's disks and hardware, and its newest other settings. */
import test from 'ava'
import type { VmSpec } from '../../../../node/vm/spec/spec.ts'
import { settingsOf } from '../../../../node/vm/settings.ts'
import { specOf } from '../../../../node/vm/spec/stored-spec.ts'
import { failed } from '../../../../protocols/outcome.ts'
import { Sites } from './sites.ts'

const hourly = { replicas: ['bb'], rpo: '1h' }

/** Makes three sites and the VM `web`, whose only replica at bb is from before all later changes. */
function replicated(): { mesh: Sites; id: string } {
  const mesh = new Sites()
  const id = mesh.add('web', { failover: 'manual', protect: hourly })
  mesh.until('bb has a replica', () => mesh.context('bb-1').points.holdings.of(id).length > 0)
  mesh.run(5_000)
  return { mesh, id }
}

async function type(mesh: Sites, line: string, at = 'aa-1'): Promise<void> {
  const { code, err } = await mesh.commandLine(line, at)
  if (code !== 0) throw new Error(`${line}: ${err}`)
}

/** Changes settings and hardware, and loses the VM's site a round trip later. */
async function changeAndLose(mesh: Sites): Promise<void> {
  await type(mesh, 'vm set web --memory 512MiB --tag gold')
  await type(mesh, 'vm protect web --rpo 2h')
  await type(mesh, 'vm rename web shop')
  mesh.run(300)
  mesh.host('aa-1').cutPower()
}

function vmAtBb(mesh: Sites): VmSpec & { wanted: string } {
  const records = () => Object.values(mesh.context('bb-1').agreement.site.state.vms)
  mesh.until('bb has the VM', () => records().length > 0, 60_000)
  return { ...specOf(records()[0]!), name: records()[0]!.name, wanted: records()[0]!.wanted }
}

/** Makes the requests with settings that leave aa-1 fail. Returns a function that ends this. */
function refuseSettings(mesh: Sites, failure: Parameters<typeof failed>[0]): () => void {
  const { rpc } = mesh.context('aa-1')
  const call = rpc.call.bind(rpc)
  rpc.call = (to, method, params, done, options) =>
    method === 'replica.settings' ? done(failed(failure)) : call(to, method, params, done, options)
  return () => (rpc.call = call)
}

const NEWEST = { memoryMiB: 256, tags: ['gold'], protect: { rpo: '2h' }, wanted: 'running' }

test('an automatic takeover keeps `failover: site` and later settings, also after a restart of the holder', async (t) => {
  const { id, mesh } = replicated()
  await type(mesh, 'vm protect web --failover site')
  await changeAndLose(mesh)
  mesh.reboot('bb-1')
  t.like(vmAtBb(mesh), { ...NEWEST, name: 'shop', failover: 'site' })
  mesh.host('aa-1').start()
  mesh.untilMark(id, 'armed', 'bb-1')
})

const COMMANDS = [
  ['site recover aa --to bb --force --yes', 'shop'],
  ['vm failover ID --force --yes', 'shop'],
  ['vm failover ID --as fork', 'fork'],
] as const

for (const [line, name] of COMMANDS) {
  test(`\`${line}\` gives the VM its newest settings`, async (t) => {
    const { id, mesh } = replicated()
    await changeAndLose(mesh)
    mesh.run(40_000)
    await type(mesh, line.replace('ID', id), 'cc-1')
    t.like(vmAtBb(mesh), { ...NEWEST, name })
  })

  test(`\`${line}\` leaves a VM stopped although only its holder still knows that`, async (t) => {
    const { id, mesh } = replicated()
    await type(mesh, 'vm stop web')
    mesh.host('aa-1').cutPower()
    for (const host of ['bb-1', 'cc-1']) mesh.reboot(host)
    mesh.run(40_000)
    await type(mesh, line.replace('ID', id), 'cc-1')
    t.is(vmAtBb(mesh).wanted, 'stopped')
  })
}

test('a VM whose replication has been ended comes back without that rule', async (t) => {
  const { mesh } = replicated()
  await type(mesh, 'vm protect web --no-replicas --yes')
  const { protect } = specOf(mesh.context('aa-1').vms.grants()[0]!)
  mesh.run(2_000)
  mesh.host('aa-1').cutPower()
  mesh.run(40_000)
  await type(mesh, 'site recover aa --to bb --force --yes', 'cc-1')
  t.deepEqual(vmAtBb(mesh).protect, protect)
  t.is(protect?.replicas, undefined)
})

test('a VM is armed only once its holder knows `failover: site`', async (t) => {
  const { id, mesh } = replicated()
  const mend = refuseSettings(mesh, { code: 'TIMEOUT', what: 'the request', afterMs: 0 })
  await type(mesh, 'vm protect web --failover site --detach')
  mesh.run(30_000)
  t.like(mesh.mark(id), { state: 'unarmed', why: 'bb-1 does not have its newest settings yet' })
  mend()
  mesh.untilMark(id, 'armed')
})

test('a VM whose new settings rule out its holder is disarmed at once', async (t) => {
  const { id, mesh } = replicated()
  await type(mesh, 'vm protect web --failover site')
  await type(mesh, 'peer label aa-1 rack=one')
  mesh.run(3_000)
  await type(mesh, 'vm set web --label rack=one')
  t.true(mesh.until('web is disarmed', () => mesh.mark(id)?.state === 'unarmed', 60_000) < 5_000)
})

test('a holder that takes no settings gets a new replica with `failover: site`, and then arms the VM', async (t) => {
  const { id, mesh } = replicated()
  refuseSettings(mesh, { code: 'UNSUPPORTED', what: 'replica.settings' })
  await type(mesh, 'vm protect web --failover site')
  mesh.run(30_000)
  const replicas = mesh.context('bb-1').points.holdings.of(id)
  t.deepEqual(
    replicas.map(({ point }) => specOf(point).failover),
    ['manual', 'site'],
  )
  t.is(mesh.mark(id)?.state, 'armed')
})

test('a holder refuses settings that are late, malformed or of an invented epoch, and takes no hardware from them', (t) => {
  const { id, mesh } = replicated()
  const { points } = mesh.context('bb-1')
  const { point } = points.holdings.of(id)[0]!
  const tell = (more: object): unknown => {
    let answer: unknown
    const settings = { ...points.settings.of(id)!, serial: 9, ...more }
    const params = { vm: id, host: mesh.host('aa-1').terms.id, settings }
    mesh
      .context('aa-1')
      .rpc.call(mesh.host('bb-1').terms.id, 'replica.settings', params, (each) => (answer = each))
    mesh.until('the holder answers', () => answer !== undefined)
    return answer
  }
  const named = (name: string, more = {}): string =>
    JSON.stringify({ ...JSON.parse(settingsOf(specOf(point))), name, ...more })
  for (const settings of ['[', '7', '{}', named('no name'), named('web', { failover: 'always' })])
    t.like(tell({ settings }), { failure: { code: 'FRAME_INVALID' } }, settings)
  t.like(tell({ epoch: [point.epoch[0], 9, 1, ...point.epoch.slice(3)] }), { failure: { code: 'STALE' } })
  t.deepEqual(tell({ settings: named('new', { memoryMiB: 9_000 }) }), { ok: true, value: {} })
  t.like(tell({ settings: named('late'), serial: 8 }), { value: { behind: 9 } })
  t.like(specOf(points.settings.applyTo(point)), { name: 'new', memoryMiB: 256 })

  // The host begins its serial numbers anew, and its settings win all the same.
  mesh.reboot('aa-1')
  mesh.until('the holder has the true name', () => points.settings.applyTo(point).name === 'web', 60_000)
})
