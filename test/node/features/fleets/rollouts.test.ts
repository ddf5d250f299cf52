/** Rollouts in a simulated mesh of four sites, by the commands that an operator types. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { publishRevision, readFleet } from '../../../../node/cli/fleet-publish.ts'
import { runCli } from '../../../../node/cli/program.ts'
import { Session } from '../../../../node/cli/session.ts'
import { VERSION } from '../../../../node/base/version.ts'
import { CONTROL_MAJOR, REQUEST_BYTES_MAX } from '../../../../node/endpoints/control/protocol.ts'
import { type Answer, type Method, OPERATIONS } from '../../../../node/rpc/operations.ts'
import { failed, ok } from '../../../../protocols/outcome.ts'
import { longSerial } from '../../../tier.ts'
import { fakeIo } from '../../cli/support.ts'
import { Mesh } from '../../mesh.ts'

const SITES = ['aa', 'bb', 'cc', 'dd']
const mesh = new Mesh(SITES.map((name) => ({ name, peers: 1 })))
for (const name of ['next', 'broken'])
  mesh.value('aa-1', 'image.import', { name, path: `${name}.raw`, format: 'raw' })
mesh.run(30_000)

const env: Record<string, string> = { HOME: '/nonexistent' }
const ioAt = (peer: string) =>
  fakeIo({
    env,
    nowMs: () => mesh.world.nowMs,
    sleep: (ms) => Promise.resolve(mesh.run(ms)),
    connect: () =>
      ok({
        hello: { version: VERSION, protocol: CONTROL_MAJOR, peer },
        isClosed: () => false,
        close: () => {},
        ask(method, params) {
          const bytes = JSON.stringify(params).length
          if (bytes > REQUEST_BYTES_MAX)
            return Promise.resolve(failed({ code: 'FRAME_TOO_LARGE', bytes, bytesMax: REQUEST_BYTES_MAX }))
          const outcome = mesh.answer(
            peer,
            method,
            OPERATIONS[method as Method].params.parse(params) as object,
          )
          return Promise.resolve(outcome.ok ? ok({ value: outcome.value, asOf: '' }) : outcome)
        },
      }),
  })

/** The exit status, and all that it prints. */
async function fleet(line: string, at = 'bb-1'): Promise<string> {
  const io = ioAt(at)
  const exit = await runCli(['fleet', ...line.split(' ')], io)
  return `${exit} ${io.stderr}${io.stdout}`
}

async function apply(name: string, note = '', at = 'bb-1'): Promise<number> {
  const session = new Session({ io: ioAt(at), words: {}, names: [], values: {}, flags: {} }, '1m')
  const { bytes = 0, image = '' } = mesh.context('aa-1').agreement.site.state.images[name] ?? {}
  const { number } = await publishRevision(session, await readFleet(session, 'till'), {
    fleet: 'till',
    project: 'default',
    images: { [name]: { image, bytes, dataBytes: bytes } },
    template: {
      vm: { disks: [{ image: name, replace: true }] },
      update: { checks: ['true'], deadline: '5s', bake: '1s' },
    },
    sites: Object.fromEntries([...SITES, 'unbuilt'].map((site) => [site, { values: { note } }])),
  })
  return number
}

const WAIT = 'status till --wait --timeout 3m'
const revisions = (): string =>
  mesh
    .value<Answer<'fleet.sites'>>('bb-1', 'fleet.sites', {})
    .map(({ revision }) => revision ?? '-')
    .join('')

test.serial('a revision larger than a request is kept at three sites, and can be paused', async (t) => {
  t.regex(await fleet('status till'), /^8 /)
  await apply('base', 'x'.repeat(220_000))
  t.regex(await fleet('pause till'), /^0 /)
  t.regex(await fleet('status till --wait --timeout 10s'), /^5 .*paused/)
  const [first] = mesh.value<Answer<'fleet.history'>>('bb-1', 'fleet.history', { name: 'till' })
  const image = first?.images[0] ?? ''
  const holders = first?.keepers ?? []
  t.is(holders.length, 3)
  for (const peer of holders)
    t.true(
      mesh
        .context(peer)
        .retention.references()
        .get(image)
        ?.some(({ kind }) => kind === 'fleet'),
    )
  t.regex(await fleet('resume till'), /^0 /)
  t.regex(await fleet(WAIT), /^0 .*unbuilt: absent/s)
  t.is(revisions(), '1111-')
  t.regex(await fleet('promote till'), /^4 /)
})

longSerial(
  'with a site away, a broken revision stops at the first wave and a good one becomes stable',
  async (t) => {
    mesh.cluster.network.cutSite('dd')
    await apply('broken')
    t.regex(await fleet(WAIT), /^1 .*revision 2 has failed at aa: \w/s)
    t.regex(revisions(), /^.111-/)
    t.regex(await fleet('rollback till'), /^2 .*withdrawn already/)
    await apply('next')
    t.regex(await fleet(WAIT), /^0 .*dd: cut-off/s)
    t.is(revisions(), '3331-')
    t.regex(await fleet('status till', 'dd-1'), /^0 .*may have changed/)
    t.regex(await fleet('status till --wait --timeout 1s', 'dd-1'), /^5 .*no contact/)
    mesh.cluster.network.heal()
  },
)

longSerial('a rollback withdraws a candidate, or publishes an earlier revision anew', async (t) => {
  await apply('base')
  t.regex(await fleet('rollback till --wait --timeout 3m'), /^0 revision 4 was withdrawn/)
  t.regex(await fleet('rollback till --to 2'), /^2 /)
  t.regex(await fleet('rollback till --to 1 --dry-run'), /^0 would publish revision 1 as revision 5/)
  t.regex(await fleet('rollback till --to 1 --wait --timeout 3m'), /^0 /)
  t.is(revisions(), '5555-')
  t.regex(await fleet('rollback till'), /^2 .*no earlier revision/)
})

longSerial('after a recovery of the log, numbers go above those that it has lost', async (t) => {
  mesh.cluster.network.cutSite('dd')
  t.is(await apply('next'), 6)
  t.regex(await fleet(WAIT), /^0 /)
  const host = mesh.host('dd-1')
  host.kill()
  host.recover('mesh', () => host.start())
  mesh.run(5_000)
  const base = (): Answer<'fleet.base'> => mesh.value('dd-1', 'fleet.base', { name: 'till' })
  t.like(base(), { newest: 5, next: 106 })
  mesh.cluster.network.heal()
  mesh.until('all sites report', () => base().ahead.length === 3, 120_000)
  t.true((await apply('base', '', 'dd-1')) > 6)
  t.regex(await fleet(WAIT, 'dd-1'), /^0 .*at 4 of 5 sites/s)
})

longSerial('the advice after a failed rollout ends the problem', async (t) => {
  const advice = (): string | undefined =>
    mesh
      .value<Answer<'status'>>('bb-1', 'status', {})
      .problems.find(({ kind }) => kind === 'stopped-rollout')
      ?.next.slice(2)
      .join(' ')
  await apply('broken')
  t.regex(await fleet(WAIT), /^1 /)
  t.regex(await fleet(`${advice()} --wait --timeout 3m`), /^0 .*changes no site/s)
  t.is(advice(), undefined)
})

longSerial('a rollback signs only what a signer has signed, and a site with signers takes it', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-rollback-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  const key = join(folder, 'key')
  const io = fakeIo()
  t.is(await runCli(['signer', 'create', key], io), 0)
  Object.assign(mesh.context('cc-1').config, { signers: [/AAAA\S+/.exec(io.stdout)?.[0]] })
  await apply('next')
  t.regex(await fleet(WAIT), /^7 .*cc: blocked/s)
  env['GODWIT_SIGN_WITH'] = key
  t.teardown(() => void delete env['GODWIT_SIGN_WITH'])
  t.regex(await fleet('rollback till'), /^2 .*no signature/)
  for (const image of ['next', 'base']) {
    await apply(image)
    t.regex(await fleet(WAIT), /^0 /)
  }
  t.regex(await fleet('rollback till --wait --timeout 3m'), /^0 .*at 4 of 5 sites/s)
})

longSerial('an operator opens the next wave, and then all', async (t) => {
  const status = (): Answer<'fleet.status'> => mesh.value('bb-1', 'fleet.status', { name: 'till' })
  const number = await apply('base')
  t.regex(await fleet('promote till'), /^0 /)
  t.like(status(), { candidate: number, wave: 2 })
  t.regex(await fleet('promote till --all'), /^0 /)
  t.like(status(), { candidate: null, stable: number })
})
