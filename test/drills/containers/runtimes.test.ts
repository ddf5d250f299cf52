/** The example driver programs with real Podman and Incus: `driver check`, and their workloads in a mesh of real peers. Needs root. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { Verdict } from '../../../node/drivers/program/check.ts'
import { importGuest, vmNamed } from '../../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../../e2e/support.ts'

const ROOT = join(import.meta.dirname, '../../..')
const LIMIT_MS = 1_200_000
const drill = process.getuid?.() === 0 ? test.serial : test.serial.skip

/** The program hangs while the file `hang` exists. */
async function hostWith(t: ExecutionContext, kind: string) {
  t.timeout(LIMIT_MS)
  const folder = mkdtempSync(join(tmpdir(), 'godwit-runtime-'))
  const host = spawn('bash', [join(ROOT, 'test/lab/runtime-host.sh'), kind, folder], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  const ended = once(host, 'close')
  const mesh = new Mesh()
  t.teardown(async () => {
    await mesh.close()
    host.stdin.end()
    await ended
    rmSync(folder, { recursive: true })
  })
  t.is(String(await Promise.race([once(host.stdout, 'data'), ended])), 'ready\n')
  const program = join(folder, 'program')
  const hang = join(folder, 'hang')
  const call = `${folder}/inside ${ROOT}/docs/examples/runtimes/${kind} "$@"`
  writeFileSync(program, `#!/bin/sh\nwhile [ -e ${hang} ]; do sleep 1; done\nexec ${call}\n`, { mode: 0o755 })
  const tool = (line: string): string =>
    execFileSync(`${folder}/inside`, [kind, ...line.split(' ')], { encoding: 'utf8' }).trim()
  return { hang, mesh, program, tool }
}

for (const [kind, image, list] of [
  ['podman', 'localhost/tiny', 'ps --all --quiet'],
  ['incus', 'tiny', 'list --format csv'],
] as const)
  drill(`the example for ${kind} keeps the contract`, async (t) => {
    const { mesh, program, tool } = await hostWith(t, kind)
    const peer = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
    const ran = await mesh.godwit(
      peer,
      ['driver', 'check', program, '--setting', `image=${image}`, '--json'],
      { limitMs: LIMIT_MS },
    )
    t.is(ran.code, 0, ran.out + ran.err)
    const { items } = JSON.parse(ran.out) as { items: Verdict[] }
    t.is(items.filter(({ result }) => result !== 'passed').length, 1, 'all but sleep')
    appendFileSync(peer.config, `runtimes: { ${kind}: ${program} }\n`)
    await mesh.form(peer)
    await until(
      'the site to reach its level',
      async () =>
        (await mesh.try(peer, 'vm.create', { spec: { name: 'web', runtime: kind }, dryRun: true })).ok,
    )
    for (const line of [
      `create web --runtime ${kind} --setting image=${image}`,
      'stop web',
      'delete web --yes',
    ])
      must(await mesh.godwit(peer, ['vm', ...line.split(' ')]))
    t.is(tool(list), '')
  })

drill('workloads of Podman in a mesh', async (t) => {
  const { hang, mesh, program, tool } = await hostWith(t, 'podman')
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  const heron = await mesh.peer('heron', 'harbour', { driver: 'tcg' })
  const mast = await mesh.peer('mast', 'hill')
  appendFileSync(heron.config, "sleep: { command: ['false'], interface: 'off' }\n")
  const plain = readFileSync(heron.config, 'utf8')
  const configure = (has: boolean): void =>
    writeFileSync(heron.config, plain + (has ? `runtimes: { podman: ${program} }\n` : ''))
  configure(true)
  appendFileSync(quay.config, 'runtimes: { podman: /no/such/program }\n')
  await mesh.form(quay, heron, mast)
  const ok = async (line: string, at: Peer = quay): Promise<string> =>
    must(await mesh.godwit(at, line.split(' '))).out
  const refused = async (line: string, why: RegExp, at: Peer = quay): Promise<void> => {
    const { code, err, out } = await mesh.godwit(at, line.split(' '))
    t.not(code, 0, line)
    t.regex(out + err, why, line)
  }
  const is = (name: string, state: string): Promise<void> =>
    until(`${name} to be ${state}`, async () => (await vmNamed(mesh, heron, name))?.state === state)

  const create = (name: string, setting: string): string =>
    `vm create ${name} --runtime podman --memory 64MiB --setting ${setting}`
  await until('quay to publish what it lacks', async () =>
    (await mesh.godwit(quay, `${create('a', 'a=b')} --host quay --dry-run`.split(' '))).err.includes(
      'does not exist',
    ),
  )
  await until('heron to offer its runtime', async () => {
    const { code } = await mesh.godwit(quay, `${create('a', 'a=b')} --host heron --dry-run`.split(' '))
    return code === 0
  })
  await refused('vm create web --runtime incus', /has no runtime incus/)
  await refused(create('typo', 'existing=nothing'), /Podman has no container nothing/)
  await ok('vm delete typo --yes')
  await ok('site protect --rpo 0')
  await ok(`${create('web', 'image=localhost/tiny')} --site harbour`, mast)
  const web = `godwit-${(await vmNamed(mesh, heron, 'web'))?.id}`
  const pidOf = (name: string): number => Number(tool(`inspect --format {{.State.Pid}} ${name}`))
  tool('run --detach --name theirs localhost/tiny')
  const theirs = pidOf('theirs')
  await ok(create('old', 'existing=theirs'), heron)
  for (const verb of ['pause', 'resume', 'reset', 'restart', 'stop', 'start'])
    await ok(`vm ${verb} harbour/web`, mast)
  t.regex(await ok('vm list -o wide'), /web +harbour +heron +running .* [1-9]\d* KiB .* podman/)
  t.notRegex(await ok('status -o wide'), /vm protect/)
  await refused('doctor', /podman: describe: the program .* does not exist/)
  await ok('vm set web --memory 96MiB')
  t.regex((await vmNamed(mesh, heron, 'web'))?.copy?.why ?? '', /none of its disks/)
  await ok('site protect --rpo off --yes')
  for (const line of [
    ...[
      'logs web',
      'exec web -- true',
      'console web',
      'ssh web',
      'snapshot create web',
      'copy web two',
      'move web --to auto',
      'move web --to hill --dry-run',
      `export web ${mesh.folder}/web`,
      `backup web --to ${mesh.folder}/backups`,
      'protect web --rpo 1h',
      'set web --add-disk 1GiB',
      'failover web --yes',
      'restore web --at 1m --yes',
      'files web ls /',
    ].map((each) => `vm ${each}`),
    'peer sleep heron --dry-run',
    'peer drain heron --move-vms',
  ])
    await refused(line, /driver program/)
  await refused('vm snapshot create harbour/web', /driver program/, mast)
  await ok('peer drain heron --undo')

  // Behind Godwit's back: a crash, a shutdown, and a start.
  tool(`kill ${web}`)
  await until('a restart', () => pidOf(web) > 0)
  await is('web', 'running')
  tool(`stop ${web}`)
  await until('it is wanted stopped', async () => (await vmNamed(mesh, heron, 'web'))?.wanted === 'stopped')
  tool(`start ${web}`)
  await until('it is shut down again', () => pidOf(web) === 0)
  await ok('vm start web')
  const limit = existsSync('/sys/fs/cgroup/memory') ? 'memory/memory.limit_in_bytes' : 'memory.max'
  t.is(tool(`exec ${web} busybox cat /sys/fs/cgroup/${limit}`), String(96 * 1024 ** 2))
  const pid = pidOf(web)

  writeFileSync(hang, '')
  await is('web', 'unknown')
  t.regex((await vmNamed(mesh, heron, 'web'))?.why ?? '', /did not end within 20 s/)
  await mesh.kill(heron)
  await mesh.up(heron)
  await importGuest(mesh, heron, 'guest')
  await ok('vm create real --image guest --memory 32MiB --host heron')
  await ok('vm delete real --yes')
  t.is((await vmNamed(mesh, heron, 'web'))?.state, 'unknown')
  rmSync(hang)
  await is('web', 'running')

  await ok(create('lost', 'image=localhost/tiny'))
  await mesh.end(heron, 'SIGTERM')
  configure(false)
  await mesh.up(heron)
  await refused('vm start web', /has no runtime podman/, heron)
  await ok('vm delete lost --force --yes', heron)
  await mesh.end(heron, 'SIGTERM')
  configure(true)
  await mesh.up(heron)
  await is('web', 'running')
  t.is(pidOf(web), pid)

  await ok('vm delete web old --yes')
  await until('only theirs runs', () => tool('ps --format {{.Names}}') === 'theirs')
  t.is(pidOf('theirs'), theirs)
  t.false(tool('ps --all').includes(web))
})
