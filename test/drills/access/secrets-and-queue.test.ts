/** Real peers at three sites: a secret reaches a real guest and nothing else, and commands wait for a site that is cut off. Needs root. */
import { spawnSync } from 'node:child_process'
import { appendFileSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { Answer } from '../../../node/rpc/operations.ts'
import type { JobView } from '../../../node/rpc/views.ts'
import { itemOf, must, type Ran, until } from '../../e2e/support.ts'
import { openSites, type Sites } from '../../lab/sites.ts'

const STEP_MS = 10 * 60_000
/** Part of every value. It has no repetition, so it stays whole in a compressed block. */
const MARK = 'Zq7xKw9vJ3pYb5Tm'
const VALUES = { file: `${MARK} "a": 'b'\n- c\n`, env: `${MARK}-env`, exec: `${MARK}-env $HOME` }
const USER_DATA = '#cloud-config\nfile: ${secret.a}\nenv: ${secret.b}\nexec: ${secret.c}\n'
const SEED = Object.entries(VALUES)
  .map(([key, value]) => `${key}: ${JSON.stringify(value)}\n`)
  .join('')
const secrets = {
  a: { file: 'pay.key' },
  b: { env: 'PAY' },
  c: { exec: ['sh', '-c', 'echo "$PAY $0"', '$HOME'] },
}
const vm = {
  memory: '128MiB',
  disks: [{ image: 'small', replace: true }],
  cloudInit: { userData: USER_DATA },
}

let sites: Sites
const at = (name: string): string => join(sites.mesh.folder, 'operator', name)
const typed = (host: string, line: string, env: Record<string, string> = { PAY: VALUES.env }): Promise<Ran> =>
  sites.mesh.godwit(sites.peer(host), line.split(' '), { env, limitMs: STEP_MS })
const done = async (host: string, line: string): Promise<string> => must(await typed(host, line)).out

/** What the guest reads on its seed. */
async function seedOf(name: string, host: string): Promise<string> {
  await until(`${name} to answer`, async () => (await sites.inGuest(name, 'true', host)).code === 0, STEP_MS)
  return must(await sites.inGuest(name, 'strings /dev/vdb', host)).out
}

/** Data folders, logs and exports. */
const filesWithValue = (): string[] =>
  spawnSync('grep', ['-rlaF', '-D', 'skip', '--exclude-dir=operator', MARK, sites.mesh.folder], {
    encoding: 'utf8',
  })
    .stdout.split('\n')
    .filter(Boolean)

test.before(async (t) => {
  t.timeout(STEP_MS)
  sites = await openSites({
    harbour: 'open',
    hill: 'open',
    hosts: { harbour: ['quay', 'heron'] },
    forms: false,
  })
  await sites.mesh.form(...['tower', 'quay', 'mast'].map((name) => sites.peer(name)))
  for (const host of ['tower', 'quay', 'mast']) await sites.importImage(host)
  mkdirSync(at(''))
  writeFileSync(at('pay.key'), VALUES.file)
  writeFileSync(at('shops.csv'), 'name\nhill\n')
  writeFileSync(
    at('till.yaml'),
    JSON.stringify({ fleet: 'till', sites: 'shops.csv', secrets, vm, update: { bake: '0s' } }),
  )
  writeFileSync(
    at('web.yaml'),
    JSON.stringify({ vm: 'web', site: 'harbour', secrets, ...vm, disks: [{ image: 'small' }] }),
  )
})
test.after.always(() => sites.close())

test.serial('values reach the guests of a fleet and of a file, and are only in their seeds', async (t) => {
  t.timeout(STEP_MS)
  t.is((await typed('tower', `diff -f ${at('')}`, {})).code, 0)
  t.regex(
    (await typed('tower', `apply -f ${at('')} --yes`, {})).err,
    /secret b .*PAY: the variable is not set/,
  )
  await done('tower', `apply -f ${at('')} --yes`)
  t.true((await seedOf('till', 'mast')).includes(SEED))
  t.true((await seedOf('web', 'quay')).includes(SEED))
  await done('quay', 'vm snapshot create web one')
  await done('quay', `vm export web ${join(sites.mesh.folder, 'export')}`)
  t.true((await done('quay', 'vm show web --user-data')).startsWith(USER_DATA))
  for (const line of [
    'vm show web --user-data',
    'events -o json',
    'job list -o json',
    `diff -f ${at('')} --detailed-exitcode`,
  ])
    t.false((await done('quay', line)).includes(MARK), line)
  t.deepEqual(
    filesWithValue().map((file) => [file.split('/').at(-1), statSync(file).mode & 0o777]),
    [
      ['cidata.iso', 0o600],
      ['cidata.iso', 0o600],
    ],
  )
  await done('tower', 'vm stop hill/till harbour/web --kill --queue')
  t.deepEqual(filesWithValue(), [])
})

test.serial('a host that joined later starts the VM alone, and another site needs vm seal', async (t) => {
  t.timeout(STEP_MS)
  const { mesh } = sites
  const heron = sites.peer('heron')
  const quay = sites.peer('quay')
  must(
    await mesh.godwit(heron, ['join', '--site', 'harbour'], { input: await done('tower', 'token create') }),
  )
  await mesh.up(heron)
  await until('heron to take the VM', async () => (await typed('quay', 'vm move web --to heron')).code === 0)
  await mesh.kill(quay)
  await done('heron', 'vm start web')
  t.true((await seedOf('web', 'heron')).includes(SEED))
  await mesh.up(quay)
  t.regex(
    (await typed('heron', 'vm move web --to town')).err,
    /sealed for another site: .*vm seal web --for town/,
  )
  await done('heron', 'vm stop web --kill')

  await typed('tower', `vm import ${join(mesh.folder, 'export')} back`)
  t.regex((await typed('tower', 'vm start back')).err, /vm seal back --for town/)
  await done(
    'heron',
    `vm seal town/back --secret a=file:${at('pay.key')} --secret b=env:PAY --secret c=env:PAY`,
  )
  await done('tower', 'vm start back')
  t.true((await seedOf('back', 'tower')).includes(`exec: "${VALUES.env}"`))
  await done('tower', 'vm delete back --yes')
})

test.serial('commands wait for a site with signers, through restarts of all other peers', async (t) => {
  t.timeout(STEP_MS)
  const { lab, mesh } = sites
  const mast = sites.peer('mast')
  await done('tower', `apply -f ${at('till.yaml')} --yes --wait`)
  await done('tower', 'vm stop hill/till --kill')
  await done('tower', 'vm create sign --site hill --image small --memory 64MiB --no-start --queue')
  await done('tower', `signer create ${at('key')}`)
  await until('a copy of the log of hill', async () =>
    (await done('tower', 'raft list')).includes('site/hill'),
  )
  const peers = mesh.peers.filter((peer) => peer.process !== undefined)
  await lab.down('hill')
  appendFileSync(mast.config, `signers: ['${readFileSync(at('key.pub'), 'utf8').trim()}']\n`)
  await Promise.all(peers.map((peer) => mesh.end(peer, 'SIGKILL')))
  await Promise.all(peers.map((peer) => mesh.up(peer)))
  await until('the mesh to commit', async () => (await typed('quay', 'token create')).code === 0)
  await done('mast', 'vm set sign --cpus 2')
  const queue = async (line: string, key = ` --sign-with ${at('key')}`): Promise<string> =>
    itemOf<JobView>(must(await typed('quay', `${line} --queue -o json${key}`))).id
  const expected = {
    [await queue('vm delete hill/till --yes')]: 'CANCELLED',
    [await queue('vm delete hill/till --yes --expires 1s')]: 'EXPIRED',
    [await queue('vm delete hill/till --yes', '')]: 'SIGNATURE_NEEDED',
    [await queue('vm set hill/till --memory 160MiB --add-disk 8MiB')]: '',
    [await queue('vm delete hill/sign --yes')]: 'VM_CHANGED',
    [await queue(`vm create kiosk --site hill --template ${at('till.yaml')} --no-start`)]: '',
    [await queue('vm start hill/kiosk')]: '',
  }
  const ids = Object.keys(expected)
  await done('tower', `job cancel ${ids[0]}`)
  t.is((await typed('quay', 'vm set hill/sign --memory 1x --queue')).code, 2)
  t.regex(await done('tower', 'job list'), /pending +vm set at hill/)
  t.regex(await done('tower', 'vm show hill/till'), /pending, vm set at hill/)
  await lab.up('hill')
  await done('tower', `job watch ${ids.at(-1)}`)
  const jobs = await Promise.all(
    ids.map((name) => mesh.ask<JobView>(sites.peer('tower'), 'job.show', { name })),
  )
  t.deepEqual(
    jobs.map(({ code }) => code),
    Object.values(expected),
    jobs.map(({ error }) => error).join('\n'),
  )
  t.is((await mesh.ask<Answer<'vm.show'>>(mast, 'vm.show', { name: 'till' })).spec.memoryMiB, 160)
  t.true((await seedOf('kiosk', 'mast')).includes(SEED))
})
