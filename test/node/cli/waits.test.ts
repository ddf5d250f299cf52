/** How soon a command returns after what it waits for has happened, against simulated peers. */
import test from 'ava'
import type { Node } from '../../../node/compose.ts'
import { ok } from '../../../protocols/outcome.ts'
import { Homelab } from '../features/setups/homelab.ts'

/** A command that polls returns up to 250 ms late. */
const LATE_MS_MAX = 70

for (const at of ['home-1', 'home-2'])
  test.serial(`a command at ${at} returns as soon as its job has ended on home-1`, async (t) => {
    const lab = new Homelab(t, 1, [{ name: 'home', peers: 2 }])
    await lab.type('image import base /base --format raw')
    await lab.type('vm create web --image base --host home-1')
    for (const [index, lastsMs] of [30, 310, 1_090, 4_170].entries()) {
      const { jobs } = lab.context('home-1')
      const id = `01MCC6HEBJBM48W5GM9NRA81Q${index}`
      jobs.begin(id, 'snapshot', 'web')
      lab.world.after(lastsMs, () => jobs.end(id, undefined))
      const beganMs = lab.world.nowMs
      await lab.type(`job watch ${id}`, 0, at)
      t.true(
        lab.world.nowMs - beganMs - lastsMs < LATE_MS_MAX,
        `${lab.world.nowMs - beganMs} ms for ${lastsMs}`,
      )
    }
  })

test.serial('a start and a stop return as soon as the guest has started or stopped', async (t) => {
  const lab = new Homelab(t, 1, [{ name: 'home', peers: 1 }])
  let changedMs = 0
  lab.context().ports.events.watch(({ code }) => {
    if (code === 'vm-started' || code === 'vm-ended') changedMs = lab.world.nowMs
  })
  await lab.type('image import base /base --format raw')
  for (const line of ['vm create web --image base', 'vm stop web', 'vm start web']) {
    await lab.type(line)
    t.true(lab.world.nowMs - changedMs < LATE_MS_MAX, `${line}: ${lab.world.nowMs - changedMs} ms`)
  }
})

test.serial(
  'a command looks at most twenty times a second on a peer where something always changes',
  async (t) => {
    const lab = new Homelab(t, 1, [{ name: 'home', peers: 1 }])
    const { changes, jobs, ports } = lab.context()
    const id = '01MCC6HEBJBM48W5GM9NRA81QV'
    jobs.begin(id, 'snapshot', 'web')
    const announce = (): unknown => ports.clock.after(1, () => (changes.announce(), announce()))
    announce()
    lab.world.after(10_000, () => jobs.end(id, undefined))
    const typing = lab.terminals.type(lab.cluster.host('home-1'), ['job', 'watch', id])
    const { code, exchanges } = await lab.terminals.drive(typing, lab.world.nowMs + 20_000, () => {})
    t.is(code, 0)
    t.true(exchanges.filter(({ method }) => method === 'job.show').length < 280)
  },
)

test.serial('apply waits for a peer that does not know its site yet', async (t) => {
  const lab = new Homelab(t, 1, [{ name: 'home', peers: 1 }])
  await lab.type('image import base /base --format raw')
  const node = lab.cluster.host('home-1').node as Node
  const { ask } = node
  const readyMs = lab.world.nowMs + 2_000
  const early: Node['ask'] = (method, params, done) =>
    method === 'site.list' && lab.world.nowMs < readyMs ? done(ok([])) : ask(method, params, done)
  Object.assign(node, { ask: early })
  t.regex(await lab.type('apply -f - <<< { vm: web, disks: [{ image: base }] }'), /web/)
  t.true(lab.world.nowMs >= readyMs)
})

test.serial(
  'vm protect does not say "not found" of a VM that is deleted right after its change',
  async (t) => {
    const lab = new Homelab(t, 1, [{ name: 'home', peers: 1 }])
    await lab.type('image import base /base --format raw')
    await lab.type('vm create web --image base')
    const node = lab.cluster.host('home-1').node as Node
    const { ask } = node
    const thenDelete: Node['ask'] = (method, params, done) =>
      ask(method, params, (outcome) =>
        method === 'vm.protect'
          ? ask('vm.delete', { name: 'web', force: false }, () => done(outcome))
          : done(outcome),
      )
    Object.assign(node, { ask: thenDelete })
    t.regex(await lab.type('vm protect web --every 25s --yes', 4), /web is deleted, with its new rule/)
  },
)
