/** A host reboots without the disk that has the disks of its VMs. */
import test, { type ExecutionContext } from 'ava'
import { simulated } from '../../pairs/simulated.ts'
import { long } from '../../tier.ts'

type Stage = Parameters<Parameters<typeof simulated>[0]>[0]

const SLOT = 1
const CHUNK = 3

/** A VM on harbour-2 that has written to its second disk. */
async function till(t: ExecutionContext, stage: Stage, flags: string) {
  const type = (line: string) => stage.type({ peer: 'harbour-1' }, line.split(' '))
  const run = async (line: string): Promise<void> => {
    const { code, err } = await type(line)
    t.is(code, 0, `${line}\n${err}`)
  }
  await run(`vm create till --image guest --host harbour-2 ${flags}`)
  const host = stage.cluster.host('harbour-2')
  const [vm = ''] = host.hypervisor.host.guests.keys()
  t.true(host.hypervisor.write(vm, SLOT, CHUNK, Buffer.from('sold'), () => {}))
  await stage.linger()
  const hasData = (): boolean =>
    stage.cluster.hosts.some(
      ({ hypervisor }) =>
        hypervisor.host.guests.has(vm) &&
        Buffer.from(hypervisor.read(vm, SLOT, CHUNK) ?? []).includes('sold'),
    )
  return {
    host,
    run,
    type,
    vm,
    isBack: () => stage.until('a guest with its data', hasData),
    advised: (line: string) => stage.until(line, async () => (await type('status')).out.includes(line)),
  }
}

test('disks are not made again by a start or a snapshot, and a mount or a restore brings the VM back', (t) =>
  simulated(async (stage) => {
    const { advised, host, isBack, run, type, vm } = await till(t, stage, '--disk 1MiB')
    await run('vm snapshot create till')
    const mount = host.unmountDisks()
    await advised('peer restart')
    await stage.linger()
    for (const line of ['vm start till', 'vm snapshot create till'])
      t.regex((await type(line)).err, /its disks are missing/)
    t.false(host.disks.has(vm))
    mount()
    await isBack()
    const mountOld = host.unmountDisks()
    await advised('delete disks.id')
    await stage.linger()
    t.regex((await type('vm restore till --at 1s --yes')).err, /delete disks.id/)
    host.acceptDisks()
    await advised('vm restore harbour/till --at 1s')
    await stage.linger()
    await run('vm restore harbour/till --at 1s --yes')
    await isBack()
    mountOld()
    await advised('delete disks.id')
    t.false(host.hypervisor.host.guests.has(vm))
  }))

long('a host without its folder of disks gets no VM and no copy, and other sites know why', (t) =>
  simulated(async (stage) => {
    const { advised, run, type, vm } = await till(t, stage, '--disk 1MiB')
    const { cluster } = stage
    const mount = cluster.host('harbour-3').unmountDisks()
    await advised('delete disks.id')
    await stage.linger()
    t.regex((await stage.type({ peer: 'hill-1' }, ['status'])).out, /missing on harbour\/harbour-3/)
    for (const line of ['vm create new --image guest --host harbour-3', 'vm move till --to harbour-3'])
      t.regex((await type(line)).err, /lacks its folder of disks/)
    await run('vm protect till --rpo 0')
    await stage.until(
      'a copy elsewhere',
      () => cluster.host('harbour-1').node?.context.pairs.copies.of(vm) !== undefined,
    )
    mount()
    await stage.linger()
    await run('vm create new --image guest --host harbour-3')
  }),
)

long('a restore is advised only while the place of the rule has a backup', (t) =>
  simulated(async (stage) => {
    const { advised, host, run, vm } = await till(t, stage, '--disk 1MiB')
    await run('vm create other --image guest --host harbour-1')
    await run('vm backup other --to /nas --plain --every 1d')
    host.unmountDisks()
    host.acceptDisks()
    await stage.linger()
    const protect = { backups: [{ to: '/nas', via: 'harbour-1', every: '1d' }] }
    t.like(await stage.ask('harbour-1', 'vm.set', { name: vm, changes: { protect } }), { ok: true })
    await advised('it has no backup')
    const { rpc } = host.node?.context ?? t.fail()
    const writer = stage.cluster.host('harbour-1')
    const [name = ''] = writer.hypervisor.host.guests.keys()
    let answer: unknown
    for (const rule of protect.backups)
      rpc.call(writer.terms.id, 'backup.exists', { name, rule }, (told) => (answer = told))
    await stage.linger()
    t.like(answer, { value: { exists: true } })
  }),
)

long('a VM without its disks does not move, and leaves no empty volume', (t) =>
  simulated(async (stage) => {
    await stage.type({ peer: 'harbour-1' }, 'volume create data --size 1MiB'.split(' '))
    const { advised, host, run, type } = await till(t, stage, '--volume data')
    host.unmountDisks()
    host.acceptDisks()
    await advised('vm delete harbour/till --force')
    await stage.linger()
    t.regex((await type('vm move till --to harbour-3')).err, /its disks are missing/)
    t.regex((await type('vm delete till --yes')).err, /volumes cannot be stored/)
    await run('vm delete harbour/till --force --yes')
    t.regex((await type('volume list')).out, /data .*lost/)
    await stage.linger()
  }),
)

long('a deletion that waits for volumes on missing disks can be forced', (t) =>
  simulated(async (stage) => {
    await stage.type({ peer: 'harbour-1' }, 'volume create data --size 1MiB'.split(' '))
    const { advised, host, run, type } = await till(t, stage, '--volume data')
    await run('vm snapshot create till')
    host.cutPower()
    await stage.linger()
    t.regex((await type('vm delete till --yes')).err, /is recorded/)
    host.unmountDisks()
    host.start()
    await advised('vm delete harbour/till --force')
    await stage.linger()
    await run('vm delete harbour/till --force --yes')
    t.regex((await type('volume list')).out, /data .*lost/)
    await stage.linger()
  }),
)

for (const failover of ['automatic', 'manual'])
  long(`the standby takes a VM whose host lacks its disks: ${failover}`, (t) =>
    simulated(async (stage) => {
      const { advised, host, isBack, run } = await till(
        t,
        stage,
        `--disk 1MiB --rpo 0 --failover ${failover}`,
      )
      host.unmountDisks()
      if (failover === 'manual') {
        await advised('vm failover harbour/till --force')
        await run('vm failover harbour/till --force --yes')
      }
      await isBack()
    }),
  )
