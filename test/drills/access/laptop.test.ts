/** The package for laptops, installed by npm, with logins to two meshes of real peers. */
import '../../own-network.ts'
import { type ChildProcess, execFileSync } from 'node:child_process'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import ava, { type ExecutionContext } from 'ava'
import { makeLaptopPackage } from '../../../node/packaging/laptop.ts'
import { macOf } from '../../../node/vm/mac.ts'
import { counted, createGuest, guestsOn, importGuest, newest, printed, vmNamed } from '../../e2e/guests.ts'
import { itemOf, Mesh, must, type Peer, type Ran, type RunOptions, until } from '../../e2e/support.ts'

const LIMIT_MS = 10 * 60_000
const mesh = new Mesh()
const prefix = join(mesh.folder, 'npm')
let quay: Peer | undefined
let attic: Peer | undefined

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, (t) => (t.timeout(LIMIT_MS), run(t)))
const at = (peer: Peer | undefined, line: string): Promise<Ran> => mesh.godwit(peer as Peer, line.split(' '))
const laptop = (line: string, options: RunOptions = {}): Promise<Ran> =>
  mesh.godwit(
    { ...(quay as Peer), launcher: join(prefix, 'bin/godwit'), config: '/dev/null' },
    line.split(' '),
    {
      env: { XDG_CONFIG_HOME: join(mesh.folder, 'home') },
      limitMs: LIMIT_MS,
      ...options,
    },
  )

/** @returns The token, which is used up. */
async function logIn(name: string, peer: Peer): Promise<string> {
  const { out: input } = must(await at(peer, 'token create --role admin --mesh'))
  await until('the login', async () => (await laptop(`login ${name}`, { input })).code === 0)
  return input
}

const untilBarred = (name: string) =>
  until('the bar', async () =>
    JSON.stringify(await mesh.ask(quay as Peer, 'vm.show', { name })).includes('barred'),
  )

ava.serial.before(async (t) => {
  t.timeout(LIMIT_MS)
  execFileSync('npm', [
    'install',
    '--global',
    '--offline',
    '--prefix',
    prefix,
    await makeLaptopPackage(mesh.folder),
  ])
  quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', operators: true })
  attic = await mesh.peer('attic', 'home', { driver: 'tcg', operators: true })
  for (const peer of [quay, attic]) await mesh.form(peer)
})
ava.after.always(() => mesh.close())

test('it has no native parts and no peer, and says so', async (t) => {
  const root = join(prefix, 'lib/node_modules/godwit-client')
  t.deepEqual(globSync('**/{*.node,level,hypercore,webtorrent}', { cwd: root }), [])
  t.notRegex(readFileSync(join(root, 'package.json'), 'utf8'), /"(os|cpu|scripts|dependencies)"/)
  t.regex((await laptop('up')).err, /this is the client for laptops/)
  t.regex((await laptop('vm list')).err, /not an operator of any mesh yet/)
  for (const line of ['version', 'completion zsh', 'schema', 'schema api', 'image catalog', 'mesh list'])
    must(await laptop(line))
})

test('the only login needs no name, and one of several does', async (t) => {
  const input = await logIn('shops', quay as Peer)
  t.regex((await laptop('login again', { input })).err, /try: .*godwit token create --role operator/)
  t.regex(must(await laptop('status')).out, /harbour\/quay sees/)
  await logIn('lab', attic as Peer)
  t.regex((await laptop('status')).err, /several logins \(lab, shops\)/)
  t.regex(must(await laptop('--mesh lab status')).out, /home\/attic sees/)
  t.regex((await laptop('--mesh lab vm show web')).err, /try: godwit --mesh lab vm list/)
  t.regex(must(await laptop('mesh list')).out, /^lab +attic .*\nshops +quay /m)
  const printedAddress = Promise.withResolvers<string>()
  void laptop('--mesh lab ui', { onStart: ({ stdout }) => stdout?.once('data', printedAddress.resolve) })
  const first = new URL(await printedAddress.promise)
  const { headers } = await fetch(first, { redirect: 'manual' })
  const own = { headers: { cookie: headers.get('set-cookie')?.split(';')[0] ?? '' } }
  const page = (path: string) => fetch(new URL(`${headers.get('location')}${path}`, first), own)
  t.regex(await (await page('console.js')).text(), /Create a VM/)
  t.like(await (await page('setup')).json(), { value: { rights: { role: 'admin' } } })
  t.like(await (await page('read/peer.show?params={"name":"attic"}')).json(), { value: { self: true } })
  for (const file of ['novnc/core/rfb.js', 'novnc/vendor/pako/lib/zlib/inflate.js', 'xterm/lib/xterm.mjs'])
    t.is((await page(`lib/${file}`)).status, 200)
})

test('a stopped VM goes to another mesh, and its source stays barred with its disks', async (t) => {
  const source = quay as Peer
  const destination = attic as Peer
  await importGuest(mesh, source, 'tiny', { randomMiB: 40 })
  const { id } = await createGuest(mesh, source, 'web', 'tiny')
  must(await at(source, 'vm set web --nic user --add-disk 8MiB'))
  await counted(source, id, 5)
  const transfer = '--mesh shops vm transfer web --to lab --yes'
  t.regex((await laptop(transfer)).err, /only a stopped VM is transferred/)
  must(await at(source, 'vm stop web'))
  t.regex((await laptop('--mesh shops vm transfer web --to shops')).err, /shops is the mesh of harbour\/web/)
  t.regex((await laptop('--mesh= vm delete web --yes')).err, /--mesh names no login/)
  must(await laptop(`${transfer} --dry-run`))
  t.notRegex(must(await at(source, 'vm show web')).out, /barred/)

  // The destination dies as soon as the bar is set.
  const broken = laptop(`${transfer} --timeout 20s`)
  await untilBarred(id)
  await mesh.kill(destination)
  t.regex((await broken).err, /did not finish its transfer\. Repeat the command.*godwit --mesh shops vm set/)
  const partial = await laptop('vm list --all-meshes')
  t.like(partial, { code: 7 })
  t.regex(partial.err, /the VMs of lab are missing/)
  await mesh.up(destination)

  const made = itemOf<{ id: string }>(must(await laptop(`${transfer} --start -o json`)))
  const last = newest(source, id)
  await counted(destination, made.id, last + 1)
  t.true((printed(destination, made.id)[0]?.count ?? 0) >= last)
  t.regex(must(await at(destination, 'vm show web')).out, new RegExp(macOf(id, 0)))
  t.regex(
    must(await laptop('vm list --all-meshes')).out,
    /^lab +web +home +attic +running.*\nshops +web +harbour +quay +stopped/m,
  )
  t.is(must(await laptop('vm list --all-meshes -o name')).out, 'lab:home/web\nshops:harbour/web\n')

  await mesh.kill(source)
  await mesh.up(source)
  for (const line of ['vm start web', 'vm start web --force --yes', 'vm restart web'])
    t.regex((await at(source, line)).err, /web is barred from starting: it was transferred to lab/)
  t.deepEqual(await guestsOn(source), [])
  must(await at(destination, 'vm delete web --yes'))
  t.is((await laptop(`${transfer} -o json`)).error?.code, 'VM_BARRED')
  for (const line of ['vm set web --no-barred', 'vm start web']) must(await at(source, line))
  await counted(source, id, last + 1)
  t.is((await vmNamed(mesh, source, 'web'))?.state, 'running')
})

test('a transfer that ends midway says why, and in which mesh to look', async (t) => {
  type Job = { id: string; kind: string; state: string; step: { totalBytes: number } }
  async function running(peer: Peer | undefined, kind: string): Promise<Job> {
    let found: Job | undefined
    await until(kind, async () => {
      const jobs = await mesh.ask<Job[]>(peer as Peer, 'job.list', {})
      found = jobs.find((job) => job.kind === kind && job.state === 'running')
      return found !== undefined
    })
    return found as Job
  }
  /** The laptop is stopped during `strike`, so that the disk cannot arrive first. */
  async function struck(strike: (job: Job, command: ChildProcess) => unknown): Promise<Ran> {
    const started = Promise.withResolvers<ChildProcess>()
    const ended = laptop('--mesh shops vm transfer web --to lab --yes', { onStart: started.resolve })
    const command = await started.promise
    const job = await running(attic, 'image-import')
    command.kill('SIGSTOP')
    await strike(job, command)
    command.kill('SIGCONT')
    return ended
  }
  must(await at(quay, 'vm stop web'))
  const interrupted = await struck(async (_, command) => {
    t.true((await running(quay, 'export')).step.totalBytes < 50 * 1024 ** 2, 'holes do not count')
    command.kill('SIGINT')
  })
  t.is(interrupted.code, 130, interrupted.err)
  const cancelled = await struck(({ id }) => at(attic, `job cancel ${id}`))
  t.regex(cancelled.err, /try: godwit --mesh lab job show/)
  must(await at(quay, 'vm set web --no-barred'))
})

test('a bar that is lifted midway ends the transfer, and two transfers at once make one VM', async (t) => {
  const transfer = () => laptop('--mesh shops vm transfer web --to lab --yes')
  const arrived = async () => must(await at(attic, 'vm list')).out.match(/^web /gm)?.length ?? 0
  must(await at(quay, 'vm stop web'))
  const lifted = transfer()
  await untilBarred('web')
  must(await at(quay, 'vm set web --no-barred'))
  t.regex((await lifted).err, /the bar of web was changed meanwhile/)
  t.is(await arrived(), 0)

  const both = await Promise.all([transfer(), transfer()])
  t.is(both.filter(({ code }) => code === 0).length, 1, both.map(({ err }) => err).join('\n'))
  t.is(await arrived(), 1)
  t.regex((await at(quay, 'vm start web')).err, /it was transferred to lab/)
})

test('a logout deletes one key', async (t) => {
  t.regex(must(await laptop('--mesh lab --peer attic operator list')).out, /^NAME/)
  must(await laptop('logout lab --yes'))
  t.regex((await laptop('--mesh lab status')).err, /no login named lab \(shops\)/)
})
