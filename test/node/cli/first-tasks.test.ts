/** The memory that hosts keep, lists and files of backups, and leaving a mesh, on simulated peers. */
import test, { type ExecutionContext } from 'ava'
import { ABILITIES, simulated } from '../../pairs/simulated.ts'
import { Mesh } from '../mesh.ts'

type Stage = Parameters<Parameters<typeof simulated>[0]>[0]

const terminal =
  (t: ExecutionContext, stage: Stage, peer: string) =>
  async (line: string, exit = 0): Promise<string> => {
    const { code, err, out } = await stage.type({ peer }, line.split(' '))
    t.is(code, exit, `${line}\n${err}${out}`)
    return err + out
  }

test.serial('only new and growing VMs leave hosts their reserved memory', (t) =>
  simulated(async (stage) => {
    const run = terminal(t, stage, 'harbour-3')
    const sees = (line: string, text: RegExp) => stage.until(line, async () => text.test(await run(line)))
    await run('vm create db --image guest --host harbour-1 --memory 16000')
    for (const host of stage.cluster.hosts) host.abilities = { ...ABILITIES, reservedMemoryMiB: 1_024 }
    const big = 'vm create big --image guest --memory 15361'
    await stage.until(
      'the hosts have published it',
      async () => (await stage.type({ peer: 'harbour-3' }, `${big} --dry-run`.split(' '))).code === 4,
    )
    await stage.linger()
    for (const line of [big, 'vm set db --memory 16001', 'vm copy db two'])
      t.regex(await run(line, 4), /keeps 1024 MiB for itself \(capacity.reservedMemoryMiB/)
    await run('vm create big --image guest --memory 15360 --dry-run')
    const outlooks = await run('capacity --site harbour -o json')
    t.regex(outlooks, new RegExp(`"totalBytes": ?${(16_000 + 2 * 15_360) * 1024 ** 2}`))
    await run('vm set db --memory 15872')
    await run('vm restart db')
    await run('peer drain harbour-1 --move-vms --to harbour-2')
    await run('peer drain harbour-1 --undo')
    await run('vm backup db --to /nas --plain')
    await run('backup drill /nas db')
    await run('vm protect db --rpo 0 --failover automatic')
    await sees('vm show db', /armed, copy on/)
    stage.cluster.host('harbour-2').cutPower()
    await sees('vm list -c host,state', /harbour-[13] +running/)
    await run('vm delete db --yes')
    await run('backup restore /nas db --yes')
  }),
)

test.serial('backups are found without their place, and the last host of a site leaves', (t) =>
  simulated(async (stage) => {
    const run = terminal(t, stage, 'hill-1')
    t.regex(await run('backup list'), /no repository yet/)
    await run('vm create db --image guest --site harbour')
    for (const place of ['/nas', '/usb']) await run(`vm backup db --to ${place} --plain`)
    t.regex(await run('backup list'), /REPOSITORY\n.* db .*\/nas\n.* db .*\/usb\n/)
    t.notRegex(await run('backup list /nas -o csv'), /repository/i)
    t.notRegex(await run('peer remove hill/hill-2 --yes'), /site remove/)
    t.regex(await run('leave --yes'), /godwit site remove hill/)
    await terminal(t, stage, 'harbour-1')('site remove hill --yes')
  }),
)

test('files are read from the backup of a deleted VM, and the last host then ends its mesh', (t) => {
  const mesh = new Mesh([1])
  const backup = { name: 'web', path: '/nas' }
  const resultOf = (method: string) => {
    const { job } = mesh.value<{ job: string }>('aa-1', method, backup)
    mesh.until(`${method} is done`, () => mesh.job('aa-1', job)?.state === 'done')
    return mesh.job('aa-1', job)?.result ?? {}
  }
  const id = mesh.running('web', 'aa-1')
  mesh.value('aa-1', 'backup.open', { path: '/nas', plain: true, writes: true })
  resultOf('backup.create')
  t.like(mesh.answer('aa-1', 'peer.remove', { name: 'self', force: true }), { ok: false })
  mesh.value('aa-1', 'vm.delete', { name: 'web' })
  mesh.until('web is gone', () => mesh.vm('aa-1', id) === undefined)

  const { ports, removal } = mesh.context('aa-1')
  const failure = { code: 'TOOL_MISSING', tool: 'guestfish', package: 'guestfish' }
  Object.assign(ports.drivers.main, { whyNoFiles: () => failure })
  t.like(mesh.answer('aa-1', 'backup.load', backup), { failure })
  Object.assign(ports.drivers.main, { whyNoFiles: undefined, files() {} })
  const { of: name, point } = resultOf('backup.load')
  t.like(mesh.value('aa-1', 'backup.files', { ...backup, name, point, action: 'ls', file: '/' }), {
    vm: 'web',
  })

  mesh.value('aa-1', 'peer.remove', { name: 'self', dryRun: true })
  t.false(removal.isOut())
  t.like(mesh.value('aa-1', 'peer.remove', { name: 'self' }), { lastOf: 'mesh' })
  t.true(removal.isOut())
})
