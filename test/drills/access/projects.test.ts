/** Real peers in two sites and a laptop, through the command line: roles, a quota at a site that is cut off, and usage. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { importGuest } from '../../e2e/guests.ts'
import { Mesh, type Peer, until } from '../../e2e/support.ts'
import { openLab } from '../../lab/lab.ts'
import type { Method } from '../../../node/rpc/operations.ts'
import type { GroupView } from '../../../node/rpc/views.ts'

test('a project is held to its rights and its quota, and its usage is counted', async (t) => {
  t.timeout(900_000)
  const sites = [
    { name: 'harbour', peers: ['quay', 'crane', 'laptop'] },
    { name: 'hill', peers: ['mast'] },
  ]
  const lab = await openLab({ sites, rateMbit: 200, rttMs: 10 })
  const mesh = new Mesh()
  t.teardown(() => mesh.close(() => lab.close()))
  if (lab.link === 'loopback') throw new Error(`no network namespaces: ${lab.why}`)
  const host = (name: string, site: string): Promise<Peer> =>
    mesh.peer(name, site, {
      driver: 'tcg',
      listen: 4_710,
      prefix: lab.exec(site, name),
      address: lab.address(site, name),
    })
  const quay = await host('quay', 'harbour')
  const crane = await host('crane', 'harbour')
  const mast = await host('mast', 'hill')
  await mesh.form(quay, crane, mast)
  await importGuest(mesh, quay, 'guest')
  const laptop = { ...quay, name: 'laptop', config: '/dev/null', prefix: lab.exec('harbour', 'laptop') }
  const env = { GODWIT_OPERATOR_FILE: join(mesh.folder, 'operator.json') }
  const type = async (at: Peer, line: string, exit = 0, input = ''): Promise<string> => {
    const { code, err, out } = await mesh.godwit(at, line.split(' '), { env, input, limitMs: 120_000 })
    t.log(`${at.name}$ godwit ${line}\n${out}${err}`)
    t.is(code, exit)
    return out + err
  }
  const anna = (line: string, exit = 0): Promise<string> => type(laptop, `--peer crane ${line}`, exit)
  const works = (at: Peer, method: Method, params: object): Promise<void> =>
    until(method, async () => (await mesh.try(at, method, params)).ok, 120_000)
  const VM = '--image guest --memory 32MiB'

  await works(crane, 'project.create', { name: 'retail', dryRun: true })
  t.notRegex(await type(crane, 'project create retail --cpus 2 --memory 1GiB'), /these sites/)
  await type(crane, `vm create web ${VM} --no-start`)
  await type(
    laptop,
    'login --name anna',
    0,
    await type(crane, 'token create --role operator --project retail --site hill -q'),
  )
  t.regex(await anna(`vm create till ${VM}`, 3), /--project retail --site hill/)
  await anna(`vm create till ${VM} --project retail --site hill`)
  await anna('vm snapshot create till before')
  await anna('vm copy till spare --no-start')
  await anna('vm logs till -n 1')
  await anna('vm start web', 3)
  for (const line of ['vm list', 'status', 'events', 'job list']) t.notRegex(await anna(line), /web/)
  t.regex(await type(quay, 'vm list --project retail'), /^(?!.*web).*till .*retail/s)
  await anna('operator set anna --role admin --mesh', 3)

  await type(crane, 'operator set anna --project retail')
  const file = join(mesh.folder, 'kiosk.yml')
  writeFileSync(join(mesh.folder, 'shops.csv'), 'name\nharbour\nhill\n')
  for (const [project, exit] of [
    ['default', 3],
    ['retail', 0],
  ] as const) {
    const vm = '{ memory: 32MiB, disks: [{ image: guest, replace: true }] }'
    writeFileSync(
      file,
      `{ fleet: kiosk, project: ${project}, sites: shops.csv, vm: ${vm}, update: { waves: [100%], bake: 0s } }`,
    )
    await anna(`apply -f ${file} --yes`, exit)
  }
  await until(
    'hill to be blocked',
    async () => JSON.stringify(await mesh.ask(crane, 'fleet.sites')).includes('quota'),
    120_000,
  )
  await anna('fleet hold kiosk --site hill')

  // A command can be queued only for a VM that a copy of its site's log has.
  const groups = await mesh.ask<GroupView[]>(mast, 'raft.list')
  const { commit } = groups.find(({ group }) => group === 'site/hill') as GroupView
  await until(
    'a copy of the log of hill',
    async () => {
      const seen = await Promise.all([quay, crane].map((at) => mesh.ask<GroupView[]>(at, 'raft.list')))
      return seen.flat().some(({ applied, role }) => role === 'copy' && applied >= commit)
    },
    120_000,
  )
  await lab.down('hill')
  await mesh.end(mast, 'SIGTERM')
  await mesh.up(mast)
  t.regex(await type(crane, 'project set retail --cpus 3'), /do not answer.*hill/)
  t.regex(await type(mast, 'vm set till --cpus 2', 4), /2 of 2 are in use/)
  await type(mast, 'vm set till --memory 48MiB')
  t.regex(await type(quay, 'usage --by site', 7), /hill\/mast/)
  await anna('vm set hill/spare --memory 48MiB --queue')
  await anna(`vm create other ${VM} --site hill --queue`, 3)
  const job = await anna(`vm create third ${VM} --project retail --site hill --queue -q -o name`)
  await anna('vm set hill/third --memory 48MiB --queue --dry-run')
  await anna(`job cancel ${job.trim()}`)
  t.regex(await anna('job list'), /queued +spare/)
  await lab.up('hill')
  await works(mast, 'vm.set', { name: 'till', changes: { cpus: 2 } })
  await works(crane, 'vm.show', { name: 'till' })
  await type(crane, 'project show retail')
  await type(mast, 'vm delete till --yes')
  t.regex(await type(crane, 'usage --by project -o csv'), /^default,1,0,0,0,0,0\.\d+.*^retail,3,0\.\d+/ms)
  t.regex(await anna('usage --by vm'), /^(?!.*web).*till +retail +hill/s)
})
