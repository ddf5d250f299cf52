/** Volumes by the command line, with simulated peers. The chain adds faults at any moment. */
import test, { type ExecutionContext } from 'ava'
import type { VolumeView } from '../../../../node/rpc/operations/volumes.ts'
import { openVolumes, stamp, stampOn } from '../../../../simulator/checkers/volumes.ts'
import type { Disk } from '../../../../simulator/disks.ts'
import { simulated } from '../../../pairs/simulated.ts'
import { long } from '../../../tier.ts'

type Stage = Parameters<Parameters<typeof simulated>[0]>[0]

function deskOf(t: ExecutionContext, stage: Stage) {
  const run = (line: string, stdin?: string, peer = 'harbour-2') =>
    stage.type({ peer }, line.split(' '), stdin)
  const typed = async (...args: Parameters<typeof run>): Promise<string> => {
    const { code, err, out } = await run(...args)
    if (code !== 0) throw new Error(`${args[0]}: ${code} ${err}${out}`)
    return out
  }
  const disk = (name: string): Disk =>
    openVolumes(stage.cluster).find((each) => each.name === name)?.disk as Disk
  const all = async (): Promise<string[]> =>
    (JSON.parse((await run('volume list --json')).out) as { items: VolumeView[] }).items.map(
      ({ holder, host, name, state }) => `${name} ${state} ${holder ?? '-'} ${host ?? '-'}`,
    )
  return {
    stage,
    run,
    typed,
    create: (name: string, host: string, flags = '--volume data') =>
      typed(`vm create ${name} --image guest --host ${host} ${flags}`),
    write: (text: string, name = 'data') => stamp(disk(name), text),
    has: (text: string, name = 'data') => t.is(stampOn(disk(name)), text),
    refused: async (line: string, why: RegExp, stdin?: string) => {
      const { code, err } = await run(line, stdin)
      t.not(code, 0, line)
      t.regex(err, why)
    },
    listed: async (...rows: string[]) => {
      await stage.until('the list', async () => String(await all()) === String(rows)).catch(() => {})
      t.deepEqual(await all(), rows)
    },
  }
}

const played =
  (play: (desk: ReturnType<typeof deskOf>, t: ExecutionContext) => Promise<void>) => (t: ExecutionContext) =>
    simulated((stage) => play(deskOf(t, stage), t))

test(
  'a volume outlives its holders, has one at a time, and follows to another host',
  played(async ({ create, has, listed, refused, typed, write }) => {
    await typed('volume create harbour/data --size 2MiB', '', 'hill-1')
    await refused('volume create data', /exists already/)
    await create('web', 'harbour-1')
    write('one')
    await refused('vm create db --image guest --volume data --dry-run', /attached to web/)
    await refused('volume delete data --yes', /attached to web/)
    await typed('vm delete web --yes')
    await listed('data free - harbour-1')
    await typed('image pin guest', '', 'harbour-1')
    await typed('image prune --force --yes', '', 'harbour-1')
    await create('db', 'harbour-3')
    has('one')
    await typed('vm set db --remove-volume data')
    await refused('vm create web --image guest --volume data', /once db has stopped/)
    write('two')
    await typed('vm restart db')
    await create('web', 'harbour-2')
    has('two')
    await typed('vm delete web --yes')
    await typed('volume delete data --yes')
    await listed()
  }),
)

long(
  'moves, copies and restores touch no other volume',
  played(async ({ create, has, listed, refused, typed, write }) => {
    await create('web', 'harbour-1')
    write('one')
    await typed('vm snapshot create web first')
    await typed('vm copy web twin')
    await typed('vm restore web --as look --point first')
    await listed('data attached web harbour-1', 'data-twin attached twin harbour-1')
    await typed('vm set web --volume logs')
    await refused('vm snapshot restore web first --yes', /logs would be gone/)
    write('two')
    await typed('vm set web --remove-volume data --remove-volume logs')
    await typed('vm restart web')
    await typed('vm set twin --volume data')
    await refused('vm move twin --to hill', /cannot leave the site before/)
    await typed('vm restart twin')
    await typed('vm snapshot restore web first --yes')
    await typed('vm snapshot restore web first --yes')
    has('one', 'data-web')
    await typed('volume create hill/data')
    await refused('vm move twin --to hill', /name of another volume/)
    await typed('volume delete hill/data --yes')
    await typed('vm move twin --to hill-1')
    has('two')
    has('one', 'data-twin')
    await listed(
      'data-web attached web harbour-1',
      'logs free - -',
      'data attached twin hill-1',
      'data-twin attached twin hill-1',
    )
  }),
)

long(
  'a volume counts once for its project, in every state',
  played(async ({ create, refused, typed }) => {
    await typed('project set retail --disk 10MiB')
    await typed('volume create data --size 8MiB --project retail')
    await refused('project delete retail --yes', /volumes at harbour/)
    await refused('vm create web --image guest --volume data', /belongs to project retail/)
    const isFull = () => refused('volume create more --size 3MiB --project retail', /disk quota/)
    await isFull()
    await create('web', 'harbour-1', '--volume data --project retail')
    await refused('vm set web --disk-size data=10MiB', /disk quota/)
    await typed('vm set web --disk-size data=+1MiB')
    await typed('vm set web --remove-volume data')
    await isFull()
  }),
)

long(
  'the second host of a free volume takes the place of one that is removed, and drops its copy when the volume is attached',
  played(async ({ create, has, listed, run, stage, typed, write }, t) => {
    const copies = (): number =>
      stage.cluster.hosts.filter(({ node }) => node?.context.volumes.references().length).length
    await create('web', 'harbour-3')
    write('one')
    await typed('vm delete web --yes')
    await stage.until('two copies', () => copies() === 2)
    stage.cluster.host('harbour-3').cutPower()
    await stage.until('the silence', async () =>
      (await run('volume show data')).out.includes('does not answer'),
    )
    await typed('peer remove harbour-3 --force --yes')
    await stage.until('another host', async () =>
      /host: +harbour-[12]/.test((await run('volume show data')).out),
    )
    await stage.until('two copies again', () => copies() === 2)
    const second = /host: +harbour-1/.test((await run('volume show data')).out) ? 'harbour-2' : 'harbour-1'
    await typed(`peer drain ${second}`)
    await stage.linger()
    t.is(copies(), 2)
    await typed(`peer drain ${second} --undo`)
    await create('db', 'harbour-2')
    has('one')
    await listed('data attached db harbour-2')
    await stage.until('no copy', () => copies() === 0)
  }),
)

long(
  'no host leaves with a volume unnoticed',
  played(async ({ create, has, listed, refused, run, stage, typed, write }, t) => {
    await create('web', 'harbour-3')
    write('one')
    stage.cluster.host('harbour-3').cutPower()
    await typed('vm delete web --force --yes')
    await listed('data lost - harbour-3')
    await refused('vm create db --image guest --volume data', /host that is gone/)
    t.regex((await run('status')).out, /Volume data cannot be attached/)
    await stage.start('harbour-3')
    await listed('data free - harbour-3')
    await refused('peer remove harbour-3 --yes', /data on harbour-3 alone/)
    await typed('peer drain harbour-3 --move-vms')
    await typed('peer remove harbour-3 --yes')
    await create('db', 'harbour-2')
    has('one')
  }),
)

long(
  'a failover takes the volume along, under another name if its own is taken',
  played(async ({ create, has, stage, typed, write }) => {
    await typed('volume create hill/data')
    await create('web', 'harbour-3')
    await create('db', 'harbour-3', '--volume logs --rpo 0 --failover automatic')
    write('one')
    await typed('vm protect web --replica hill --rpo 15s')
    for (let round = 0; round < 4; round++) await stage.linger()
    stage.cluster.host('harbour-3').cutPower()
    for (let round = 0; round < 6; round++) await stage.linger()
    await typed('vm failover web --to hill --as fork --yes')
    has('one', 'data-fork')
    has('', 'logs')
  }),
)

long(
  'a host presents its volumes to a log that was restored from before them',
  played(async ({ create, has, listed, stage, typed, write }) => {
    const host = stage.cluster.host('harbour-1')
    await stage.ask('harbour-1', 'raft.snapshot.save', { group: 'site', path: '/group.snap' })
    await create('web', 'harbour-3')
    write('one')
    await typed('vm delete web --yes')
    for (const each of stage.cluster.hostsOf('harbour')) await stage.end(each.terms.name, 'SIGKILL')
    host.restoreGroup([...host.snapshots.values()][0] as Uint8Array, () => host.start())
    await stage.linger()
    for (const name of ['harbour-2', 'harbour-3']) await stage.start(name)
    await stage.until('the new log', () => host.node?.context.agreement.site.state.volumes !== undefined)
    await listed('data free - harbour-3')
    await create('db', 'harbour-1')
    has('one')
  }),
)

long(
  'a host that has missed a recovery does not present a volume that was used and deleted since',
  played(async ({ create, listed, stage, typed, write }) => {
    await create('web', 'harbour-3')
    write('one')
    await typed('vm delete web --yes')
    await listed('data free - harbour-3')
    await stage.linger()
    const host = stage.cluster.host('harbour-1')
    for (const each of stage.cluster.hostsOf('harbour')) await stage.end(each.terms.name, 'SIGKILL')
    host.recover('site/harbour', () => host.start())
    await stage.linger()
    await stage.start('harbour-2')
    await create('db', 'harbour-1')
    write('two')
    await typed('vm delete db --yes')
    await typed('volume delete data --yes')
    await stage.start('harbour-3')
    for (let turn = 0; turn < 8; turn++) await stage.linger()
    await listed()
  }),
)

long(
  'files name volumes, and find them again',
  played(async ({ has, refused, typed, write }) => {
    const file = (disks: string): string => `name: web\ndisks: [{image: guest}, ${disks}]\n`
    const applied = async (text: string): Promise<void> => {
      await typed('apply -f - --yes', text)
      await typed('diff -f - --detailed-exitcode', text)
    }
    await applied(file('{volume: data, image: data}'))
    write('one')
    await applied(file('{volume: logs}, {volume: data, image: data, size: 4MiB}'))
    await refused('apply -f - --yes', /removes none/, file('{volume: logs}, {volume: other}'))
    const shown = await typed('vm show web -o yaml')
    await typed('vm delete web --yes')
    await typed('vm create web -f -', shown)
    has('one')
    await typed('vm delete web --yes')
    await applied(file('{volume: data, image: data, size: 2MiB}'))
    has('one')
  }),
)

long(
  'each VM of a fleet has its own volumes, which outlast updates',
  played(async ({ has, stage, typed, write }) => {
    const fleet = (disks: string): string =>
      `fleet: till\nsites: [harbour]\ncount: 2\nupdate: {checks: [selftest], bake: 1s}\nvm: {disks: [{image: guest, replace: true}, ${disks}]}\n`
    const rolledOut = async (disks: string, count: number): Promise<void> => {
      await typed('apply -f - --yes', fleet(disks))
      await stage.until('the volumes', () => openVolumes(stage.cluster).length === count)
      await stage.linger()
    }
    await rolledOut('{volume: data}', 2)
    write('one')
    write('two', 'data-2')
    await typed('vm create web --image guest --volume logs')
    write('three', 'logs')
    await typed('vm delete web --yes')
    await rolledOut('{volume: data}, {volume: logs}', 4)
    has('one')
    has('two', 'data-2')
    has('three', 'logs')
    has('', 'logs-2')
  }),
)

long(
  'a volume that a failover leaves behind is lost until its host returns',
  played(async ({ create, has, listed, stage, typed, write }) => {
    await create('web', 'harbour-3')
    await typed('vm protect web --replica harbour-1 --rpo 1h')
    await stage.linger()
    await typed('vm set web --volume logs')
    await typed('vm restart web')
    write('one', 'logs')
    stage.cluster.host('harbour-3').cutPower()
    await stage.until('the failover', () =>
      typed('vm failover web --to harbour-1 --force --yes').then(Boolean, () => false),
    )
    await listed('data attached web harbour-1', 'logs lost - harbour-3')
    await stage.start('harbour-3')
    await listed('data attached web harbour-1', 'logs free - harbour-3')
    await typed('vm create db --image guest --volume logs --site auto')
    has('one', 'logs')
  }),
)

/** Forces a failover with a log that has never heard of the volume `logs`, and returns the VM's former host. */
async function failOverWithOlderLog({ create, stage, typed }: ReturnType<typeof deskOf>) {
  const host = stage.cluster.host('harbour-1')
  await create('web', 'harbour-3')
  await typed('vm protect web --replica harbour-1 --rpo 1h')
  await stage.linger()
  await stage.ask('harbour-1', 'raft.snapshot.save', { group: 'site', path: '/group.snap' })
  await typed('vm set web --volume logs')
  await typed('vm restart web')
  stage.cluster.host('harbour-3').cutPower()
  for (const name of ['harbour-1', 'harbour-2']) await stage.end(name, 'SIGKILL')
  host.restoreGroup([...host.snapshots.values()][0] as Uint8Array, () => host.start())
  await stage.linger()
  await stage.start('harbour-2')
  await stage.until('the failover', () =>
    typed('vm failover web --to harbour-1 --force --yes').then(Boolean, () => false),
  )
  return stage.cluster.host('harbour-3')
}

long(
  'a salvaged volume that was deleted stays away when the kept disks are mounted again',
  played(async (desk) => {
    const { listed, stage, typed } = desk
    const former = await failOverWithOlderLog(desk)
    await stage.start('harbour-3')
    await listed('data attached web harbour-1', 'logs free - harbour-3')
    await typed('volume delete logs --yes')
    const mount = former.unmountDisks()
    for (let turn = 0; turn < 3; turn++) await stage.linger()
    mount?.()
    for (let turn = 0; turn < 8; turn++) await stage.linger()
    await listed('data attached web harbour-1')
  }),
)

long(
  'a volume that was deleted while its former host was off does not return with that host',
  played(async (desk) => {
    const { listed, stage, typed } = desk
    await failOverWithOlderLog(desk)
    await typed('vm set web --remove-volume data')
    await typed('vm restart web')
    await listed('data free - harbour-1')
    await typed('volume delete data --yes')
    await stage.start('harbour-3')
    for (let turn = 0; turn < 8; turn++) await stage.linger()
    await listed('logs free - harbour-3')
  }),
)

long(
  'status leads VMs out of disks whose only host was removed, and gives up nothing before',
  played(async ({ create, listed, run, stage, typed, write }, t) => {
    const advice = async (peer: string): Promise<string[]> =>
      (
        (await run('status -o wide', '', peer)).out.match(/vm (set \S+ --remove-\S+|delete) \S+/g) ?? []
      ).toSorted()
    const others = ['harbour-2', 'harbour-3'].map((name) => stage.cluster.host(name))
    await create('old', 'harbour-1', '--volume aa --volume bb --volume cc')
    for (const name of ['aa', 'bb', 'cc']) write(name, name)
    for (const name of ['db', 'disc', 'web']) await create(name, 'harbour-3', '--memory 64MiB')
    // The other hosts have no room for second copies.
    for (const { chunks } of others) chunks.full = true
    await typed('vm delete old --yes')
    stage.cluster.host('harbour-1').cutPower()
    for (const { chunks } of others) chunks.full = false
    await stage.until('the silence', async () =>
      (await run('volume show aa')).out.includes('does not answer'),
    )
    t.regex((await run('vm set web --volume aa')).err, /volume aa is on harbour-1, which does not answer/)
    await typed('vm set db --volume bb')
    await typed('vm set disc --cdrom data')
    await create('new', 'harbour-3', '--volume cc --detach')
    await run('vm restart db disc')
    t.deepEqual(await advice('harbour-2'), [])
    await typed('peer remove harbour-1 --force --yes')
    await listed('aa lost web harbour-1', 'bb lost db harbour-1', 'cc lost new harbour-1')
    const ofFailed = [
      'vm delete harbour/new',
      'vm set harbour/db --remove-volume bb',
      'vm set harbour/disc --remove-disk 1',
    ]
    const all = [...ofFailed, 'vm set harbour/web --remove-volume aa']
    await stage
      .until('the advice', async () => (await advice('harbour-2')).length === all.length)
      .catch(async () => t.log((await run('status')).out))
    t.deepEqual(await advice('harbour-2'), all)
    t.deepEqual(await advice('hill-1'), ofFailed)
    for (const line of all) await typed(`${line} --yes`)
    await listed('aa lost - harbour-1', 'bb lost - harbour-1', 'cc lost - harbour-1')
    await stage.until('the starts', async () => !/failed|starting/.test(await typed('vm list')))
    const far = await run('vm create far --site harbour --image guest --volume aa', '', 'hill-1')
    t.regex(far.err, /volume delete harbour\/aa/)
    t.regex((await run('status')).out, /volume delete harbour\/aa/)
  }),
)

long(
  'a command waits for a volume that the standby of its deleted holder still has',
  played(async ({ create, has, stage, typed, write }) => {
    await create('web', 'harbour-3')
    write('one')
    await typed('vm protect web --replica harbour-1 --rpo 0')
    await stage.linger()
    stage.cluster.host('harbour-3').cutPower()
    await stage.until('the deletion', () =>
      typed('vm delete web --force --yes').then(
        () => true,
        () => false,
      ),
    )
    await create('db', 'harbour-1')
    has('one')
  }),
)

long(
  'a lost volume is found again on a host that died before it carried out a restore',
  played(async ({ create, has, listed, run, stage, typed, write }, t) => {
    const host = stage.cluster.host('harbour-3')
    await create('web', 'harbour-3')
    await typed('vm snapshot create web monday')
    write('tuesday')
    const { site } = stage.cluster.host('harbour-1').node!.context.agreement
    const cutOnceCommitted = (): void => {
      if (Object.values(site.state.vms).some(({ origin }) => origin !== undefined)) host.cutPower()
      else stage.cluster.world.after(0.1, cutOnceCommitted)
    }
    cutOnceCommitted()
    await run('vm snapshot restore web monday --yes --timeout 5s')
    t.false(host.running)
    await stage.until('the deletion', async () => (await run('vm delete web --force --yes')).code === 0)
    await stage.start('harbour-3')
    await listed('data free - harbour-3')
    await create('db', 'harbour-1')
    has('tuesday')
  }),
)
