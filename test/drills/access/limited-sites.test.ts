/** An office and two limited shops with real peers and QEMU: what root at one shop types, and what its data folder holds afterwards. */
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { Mesh, must, type Peer, type Ran, until } from '../../e2e/support.ts'

const SLOW_MS = 480_000
const mesh = new Mesh()
const peers: Record<string, Peer> = {}
const file = (name: string): string => join(mesh.folder, name)
/** In bytes that do not compress, so that a chunk has it as it is. */
const markers = Object.fromEntries(
  ['office', 'north', 'south', 'import'].flatMap((site) =>
    ['disk', 'user-data'].map((kind) => [`${site} ${kind}`, randomBytes(12).toString('hex')]),
  ),
)

function type(at: string, line: string, input = ''): Promise<Ran> {
  const laptop = { ...peers['office']!, config: '/dev/null' }
  const env = { GODWIT_OPERATOR_FILE: file('operator.json') }
  return mesh.godwit(peers[at] ?? laptop, line.split(' '), { env, input, limitMs: SLOW_MS })
}
const done = async (at: string, line: string, input = ''): Promise<string> =>
  must(await type(at, line, input)).out

function diskOf(site: string, path: string): string {
  writeFileSync(
    path,
    Buffer.concat([randomBytes(1 << 20), Buffer.from(markers[`${site} disk`]!), randomBytes((1 << 20) - 24)]),
  )
  return path
}

const foundAt = (site: string): string[] =>
  Object.keys(markers).filter(
    (name) => spawnSync('grep', ['-rqaF', '-D', 'skip', markers[name]!, peers[site]!.folder]).status === 0,
  )

test.before(async (t) => {
  t.timeout(SLOW_MS)
  for (const site of ['office', 'north', 'south'])
    peers[site] = await mesh.peer(`${site}-1`, site, { driver: 'tcg', operators: true })
  await mesh.form(peers['office']!)
  for (const site of ['north', 'south']) {
    await done(site, 'join', await done('office', `token create --site ${site} --limited`))
    await mesh.up(peers[site]!)
  }
  for (const site of Object.keys(peers)) {
    mkdirSync(file(site))
    diskOf(site, file(`${site}/disk0.raw`))
    const cloudInit = { userData: `#cloud-config\npassword: ${markers[`${site} user-data`]}\n` }
    const spec = { name: 'till', memory: '32MiB', disks: [{ image: 'disk0.raw' }], cloudInit }
    writeFileSync(file(`${site}/vm.yaml`), JSON.stringify(spec))
    await done(site, `vm import ${file(site)}`)
    await done(site, 'vm snapshot create till noon')
  }
  for (const site of ['north', 'south']) await done(site, 'vm protect till --replica office --rpo 1m')
  await until(
    'replicas',
    async () => (await done('office', 'vm replica list -o name')).trim().split('\n').length === 2,
  )
  await done('office', `vm backup south/till --to ${file('backups')} --plain`)
})
test.after.always(() => mesh.close())

test.serial('root at a shop is refused all that concerns others, and gets none of their data', async (t) => {
  t.timeout(SLOW_MS)
  const image = /[0-9a-f]{64}/.exec(await done('south', 'image list -o json'))?.[0]
  const lines = [
    ...['south/till', 'office/till'].flatMap((vm) => [
      `vm export ${vm} ${file('got')}`,
      `vm copy ${vm} mine`,
      `vm snapshot list ${vm}`,
      `vm show ${vm} --user-data`,
      `vm logs ${vm}`,
      `vm move ${vm} --to north --yes`,
      `vm delete ${vm} --yes`,
    ]),
    'vm move north/till --to office --yes',
    'image pull south/till-disk0 --as theirs',
    'peer remove office/office-1 --force --yes',
    'peer drain south-1',
    'site grant north --trusted',
    'token create',
    'token create --role admin --mesh',
    'project create mine',
    'network create mine --subnet 10.77.0.0/16',
  ]
  for (const line of lines) {
    const { code, err } = await type('north', line)
    t.true(
      code === 3 && /north is limited|only peers of the VM's site/.test(err),
      `${line}: exit ${code}, ${err}`,
    )
  }
  for (const line of [`image pull ${image} --timeout 20s`, 'image pull office/till-disk0 --as theirs'])
    t.not((await type('north', line)).code, 0, line)
  t.deepEqual(foundAt('north'), ['north disk', 'north user-data'])
  t.true(foundAt('office').includes('south disk'))
  t.regex(await done('office', 'events --filter code=peer-request'), /by north\/north-1, refused/)
})

test.serial("a laptop with a project's role imports a VM, whose disk no other project gets", async (t) => {
  t.timeout(SLOW_MS)
  await done('office', 'project create retail')
  const token = await done('office', 'token create --role operator --project retail --for 1d')
  await until('a login', async () => (await type('laptop', 'login --name anna', token)).code === 0)
  mkdirSync(file('import'))
  diskOf('import', file('import/disk0.raw'))
  writeFileSync(
    file('import/vm.yaml'),
    '{ name: scale, project: retail, memory: 32MiB, disks: [{ image: disk0.raw }] }',
  )
  await done('laptop', `--peer office-1 vm import ${file('import')} --no-start`)
  for (const line of ['vm create look --no-start', 'volume create look'])
    t.is((await type('laptop', `--peer office-1 ${line} --project retail --image till-disk0`)).code, 3, line)
  t.is(await done('laptop', '--peer office-1 image list -o name'), 'scale-disk0\n')
})

test.serial('the office follows no recovery at a shop, and removes its host as stolen', async (t) => {
  t.timeout(SLOW_MS)
  await mesh.end(peers['north']!, 'SIGTERM')
  t.is((await type('north', 'raft recover --group mesh --yes')).code, 3)
  await done('north', 'raft recover --group mesh --take-over --yes')
  await mesh.up(peers['north']!)
  await until('a warning', async () => (await done('office', 'status')).includes('has a recovered log'))
  await done('north', 'peer remove office/office-1 --force --yes')
  const { err } = must(await type('office', 'peer remove north/north-1 --stolen --yes'))
  t.regex(err, /secrets of the VMs at north: till/)
  await done('office', 'vm restart south/till --kill')
  await until(
    'the warning to end',
    async () => !(await done('office', 'status')).includes('has a recovered log'),
  )
  t.deepEqual(foundAt('north'), ['north disk', 'north user-data'])
})
