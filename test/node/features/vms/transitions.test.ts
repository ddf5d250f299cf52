/** What becomes of the spec and the volumes of a VM that gets other disks or another host. */
import test, { type ExecutionContext } from 'ava'
import { OPERATIONS } from '../../../../node/rpc/operations.ts'
import { specOf } from '../../../../node/vm/spec/stored-spec.ts'
import { openVolumes, stamp, stampOn } from '../../../../simulator/checkers/volumes.ts'
import type { Disk } from '../../../../simulator/disks.ts'
import { simulated } from '../../../pairs/simulated.ts'
import { long } from '../../../tier.ts'
import { PointMesh } from '../points/support.ts'

type Stage = Parameters<Parameters<typeof simulated>[0]>[0]

function deskOf(stage: Stage) {
  const disk = (name: string) => openVolumes(stage.cluster).find((each) => each.name === name)?.disk as Disk
  const typedAt = async (peer: string, ...lines: string[]): Promise<void> => {
    for (const line of lines) {
      const { code, err, out } = await stage.type({ peer }, line.split(' '))
      if (code !== 0) throw new Error(`${line}: ${code} ${err}${out}`)
    }
  }
  return {
    stage,
    typedAt,
    typed: (...lines: string[]) => typedAt('harbour-3', ...lines),
    write: (name: string, text: string) => stamp(disk(name), text),
    read: (name: string) => stampOn(disk(name)),
    cut: (name: string) => stage.cluster.host(name).cutPower(),
    wait: async (seconds: number) => {
      for (let passed = 0; passed < seconds; passed += 5) await stage.linger()
    },
  }
}

const played =
  (play: (desk: ReturnType<typeof deskOf>, t: ExecutionContext) => Promise<void>) => (t: ExecutionContext) =>
    simulated((stage) => play(deskOf(stage), t))

for (const [where, before] of [
  ['a new slot', []],
  ['the slot of another', ['vm set db --remove-volume scratch', 'vm stop db']],
] as const)
  long(
    `a volume in ${where}, which a forced copy has missed, comes back with its host`,
    played(async ({ cut, read, stage, typed, wait, write }, t) => {
      await typed(
        'vm create db --image guest --host harbour-1 --volume scratch',
        'vm protect db --rpo 0 --replica harbour-2',
      )
      cut('harbour-2')
      await wait(20)
      await typed(...before)
      await wait(5)
      await typed('vm start db', 'vm set db --volume data', 'vm restart db')
      write('data', 'orders')
      await wait(5)
      cut('harbour-1')
      await stage.start('harbour-2')
      await wait(60)
      await typed('vm failover db --force --yes')
      await stage.start('harbour-1')
      await wait(60)
      await typed('vm create reader --image guest --volume data')
      t.is(read('data'), 'orders')
    }),
  )

long(
  'a standby starts a VM without a waiting volume that only the lost host has',
  played(async ({ cut, read, stage, typed, wait, write }, t) => {
    await typed('vm create old --image guest --host harbour-1 --volume data')
    write('data', 'orders')
    await typed('vm create db --image guest --host harbour-1')
    await typed('vm protect db --rpo 0 --failover automatic --replica harbour-2')
    // The other hosts have no room for a second copy of the volume.
    const others = ['harbour-2', 'harbour-3'].map((name) => stage.cluster.host(name))
    for (const { chunks } of others) chunks.full = true
    await typed('vm delete old --yes', 'vm set db --volume data')
    cut('harbour-1')
    for (const { chunks } of others) chunks.full = false
    await wait(40)
    t.is(stage.cluster.host('harbour-2').hypervisor.runningGuests().length, 1)
    await stage.start('harbour-1')
    await wait(20)
    await typed('vm create reader --image guest --volume data')
    t.is(read('data'), 'orders')
  }),
)

test(
  'a detached volume does not leave the site with its former holder',
  played(async ({ read, typed, wait, write }, t) => {
    await typed(
      'vm create web --image guest --host harbour-1 --volume data',
      'vm set web --remove-volume data',
    )
    write('data', 'orders')
    await t.throwsAsync(typed('vm move web --to hill --mode cold'), { message: /once web has stopped/ })
    await typed('vm stop web')
    await wait(5)
    await typed('vm move web --to hill', 'vm create db --image guest --volume data')
    t.is(read('data'), 'orders')
  }),
)

long(
  'a volume that the recovery of its site has left behind is there when the site returns',
  played(async ({ cut, read, stage, typed, typedAt, wait, write }, t) => {
    await typedAt(
      'hill-1',
      'vm create db --image guest --site hill',
      'vm protect db --rpo 1h --replica harbour',
    )
    await wait(20)
    await typedAt('hill-1', 'vm set db --volume data', 'vm restart db')
    write('data', 'orders')
    await typedAt('hill-1', 'vm stop db')
    const hosts = stage.cluster.hostsOf('hill').map(({ terms }) => terms.name)
    for (const host of hosts) cut(host)
    await wait(180)
    await typed('site recover hill --to harbour --force --yes')
    for (const host of hosts) await stage.start(host)
    await wait(90)
    await typedAt('hill-1', 'vm create reader --image guest --site hill --volume data')
    t.is(read('data'), 'orders')
  }),
)

test('a restore and a vm set at the same time both count', (t) => {
  const mesh = new PointMesh([3])
  const id = mesh.running('db', 'aa-2')
  const { point } = mesh.done('aa-2', 'vm.snapshot', { name: 'db' })
  for (let ms = 0; ms < 12; ms++) {
    const origin = mesh.vm('aa-1', id)?.origin?.id
    mesh.ask('aa-2', 'vm.restore', OPERATIONS['vm.restore'].params.parse({ name: 'db', point }) as object)
    mesh.run(ms)
    const every = `${ms + 1}h`
    t.true(mesh.typed('aa-1', 'vm.set', { name: 'db', changes: { protect: { every } } }).ok)
    mesh.run(3_000)
    const vm = mesh.vm('aa-1', id)
    t.is(vm && specOf(vm).protect?.every, every)
    t.not(vm?.origin?.id, origin)
  }
})
