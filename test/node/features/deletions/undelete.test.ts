/** Deletions that are undone or made final, by the command line with simulated peers. The chain adds faults at any moment. */
import test, { type ExecutionContext } from 'ava'
import type { Answer } from '../../../../node/rpc/operations.ts'
import type { DeletedView } from '../../../../node/rpc/operations/deletions.ts'
import { DELETED_KEEP_MS } from '../../../../protocols/limits.ts'
import { must } from '../../../../protocols/outcome.ts'
import { openVolumes, stamp, stampOn } from '../../../../simulator/checkers/volumes.ts'
import type { Disk } from '../../../../simulator/disks.ts'
import { simulated } from '../../../pairs/simulated.ts'

type Stage = Parameters<Parameters<typeof simulated>[0]>[0]

const AT = 'harbour-1'

function deskOf(t: ExecutionContext, stage: Stage) {
  const exits = async (code: number, line: string, peer = AT): Promise<string> => {
    const ran = await stage.type({ peer }, line.split(' '))
    t.is(ran.code, code, `${line}\n${ran.err}`)
    return ran.out + ran.err
  }
  const run = (line: string, peer = AT) => exits(0, line, peer)
  const shown = async (name: string) => must(await stage.ask<Answer<'vm.show'>>(AT, 'vm.show', { name }))
  const contextOf = (host: string) => stage.cluster.host(host).node!.context
  const volume = (name: string): Disk =>
    openVolumes(stage.cluster).find((each) => each.name === name)?.disk as Disk
  return {
    stage,
    exits,
    run,
    shown,
    contextOf,
    write: (text: string) => stamp(volume('data'), text),
    read: () => stampOn(volume('data')),
    create: async (name: string, host: string, flags = ''): Promise<string> => {
      await run(`vm create ${name} --image guest --host ${host} ${flags}`.trim())
      return (await shown(name)).vm.id
    },
    deleted: async (kind = 'vm'): Promise<string[]> => {
      const { items } = JSON.parse(await run(`${kind} deleted --json`)) as { items: DeletedView[] }
      return items.map(({ name }) => name)
    },
    /** Returns the hosts that have disks, kept disks or their own recovery points of a VM. */
    holders: (vm: string): string[] =>
      stage.cluster.hosts.flatMap(({ disks, node, terms }) => {
        const hasPoints = node?.context.points.holdings.of(vm).some(({ role }) => role === 'own')
        return disks.has(vm) || hasPoints || disks.keptCopies().some((copy) => copy.vm === vm)
          ? terms.name
          : []
      }),
    lose: async (host: string): Promise<void> => {
      stage.cluster.host(host).cutPower()
      for (let turn = 0; turn < 8; turn++) await stage.linger()
    },
    /** Lets a host believe that it has run for so much longer. */
    age: (host: string, ms: number): void => {
      const { holdings } = contextOf(host).points
      const uptimeMs = holdings.uptimeMs.bind(holdings)
      holdings.uptimeMs = () => uptimeMs() + ms
    },
  }
}

const played =
  (play: (desk: ReturnType<typeof deskOf>, t: ExecutionContext) => Promise<void>) => (t: ExecutionContext) =>
    simulated((stage) => play(deskOf(t, stage), t))

test(
  'an undeleted VM is stopped, and has its id, disks, snapshots, address and volume, also after a restart of its host',
  played(async ({ create, deleted, read, run, shown, stage, write }, t) => {
    const id = await create('web', 'harbour-2', '--volume data --nic shop')
    await run('vm snapshot create web first')
    stage.scribble(id)
    write('one')
    await run('vm stop web')
    const before = [await shown('web'), await stage.look(id)] as const
    await run('vm delete web --yes')
    t.deepEqual(await deleted(), ['web'])
    await stage.end('harbour-2', 'SIGKILL')
    await stage.start('harbour-2')
    for (let turn = 0; turn < 8; turn++) await stage.linger()
    await run('image prune --force --yes', 'harbour-2')
    await run('vm undelete harbour/web', 'hill-1')
    const { networks, spec, vm } = await shown('web')
    t.deepEqual([vm.id, vm.wanted, spec, networks], [id, 'stopped', before[0].spec, before[0].networks])
    t.deepEqual((await stage.look(id)).disks, before[1].disks)
    t.deepEqual(await deleted(), [])
    await run('vm start web')
    t.is(read(), 'one')
    t.regex(await run('volume list'), /data +harbour +attached/)
    await run('vm snapshot restore web first --yes')
  }),
)

test(
  'the name and the quota are free at once, and an undelete takes back only what is still free',
  played(async ({ create, exits, read, run, shown, write }, t) => {
    await run('project set retail --cpus 1')
    const id = await create('web', 'harbour-2', '--volume data --project retail')
    write('one')
    await run('vm delete web --yes')
    await create('web', 'harbour-3', '--volume data --project retail')
    write('two')
    t.regex(await exits(4, 'vm undelete web'), /vm rename harbour\/web/)
    await run('vm rename web other')
    t.regex(await exits(4, 'vm undelete web'), /quota/)
    await run('vm delete other --purge --yes')
    t.regex(await run('vm undelete web'), /volume data was used or deleted since/)
    t.like((await shown('web')).vm, { id })
    await run('project set retail --cpus 9')
    await create('reader', 'harbour-1', '--volume data --project retail')
    t.is(read(), 'two')
  }),
)

test(
  'a VM that never ran comes back, and a name that was deleted twice means the last VM',
  played(async ({ create, deleted, exits, run, shown }, t) => {
    await create('web', 'harbour-2')
    await run('vm delete web --yes')
    const last = await create('web', 'harbour-3', '--no-start')
    await run('vm delete web --yes')
    t.regex(await exits(2, 'vm purge web --yes'), /matches more than one/)
    t.regex(await exits(8, 'vm delete web --purge --yes'), /godwit vm purge web/)
    await run('vm undelete web')
    await run('vm start web')
    t.like((await shown('web')).vm, { id: last, state: 'running' })
    t.deepEqual(await deleted(), ['web'])
  }),
)

test(
  'a purge reaches former hosts at other sites and hosts that were off, and leaves and names replicas and backups',
  played(async ({ exits, holders, lose, run, shown, stage }, t) => {
    await run('vm create web --image guest --host hill-2 --yes')
    await run('vm move hill/web --to harbour-3 --yes')
    await run('vm move web --to harbour-2 --yes')
    const id = (await shown('web')).vm.id
    await run('vm snapshot create web first')
    await run('vm protect web --replica hill-1 --rpo 1h')
    await run('vm backup web --to /nas --plain')
    await stage.until('the replica', async () => /web/.test(await run('vm replica list', 'hill-1')))
    await lose('harbour-3')
    const said = await run('vm delete web --purge --yes')
    t.regex(said, /replicas of web stay on hill-1/)
    t.regex(said, /backups of web stay in \/nas/)
    t.regex(said, /harbour-3 may still have data of web/)
    t.false(holders(id).includes('harbour-2'))
    await exits(8, 'vm undelete web')
    await stage.start('harbour-3')
    await stage.until('all hosts to purge it', () => holders(id).length === 0)
    await run('vm restore web --at 1s --yes')
    t.regex(await run('vm list'), /web +harbour .*running/)
  }),
)

test(
  'a purge deletes user data that a host has without disks, and a plain deletion keeps what an undelete needs',
  played(async ({ create, run, stage }, t) => {
    const id = await create('web', 'harbour-2')
    const having = (): string[] =>
      stage.cluster.hosts.flatMap(({ terms, userData }) => (userData.has(id) ? terms.name : []))
    // harbour-3 stands for a standby that has lost its copy.
    for (const host of ['harbour-2', 'harbour-3']) stage.cluster.host(host).userData.set(id, '#cloud-config')
    await run('vm delete web --yes')
    await stage.linger()
    t.true(having().includes('harbour-2'))
    await run('vm purge web --yes')
    await stage.until('all hosts to delete the user data', () => having().length === 0)
  }),
)

for (const flag of ['', ' --purge'])
  test(
    `after vm delete --force${flag} the volume comes back with its host, which ${flag ? 'then deletes' : 'keeps'} the disks`,
    played(async ({ create, holders, lose, read, run, stage, write }, t) => {
      const id = await create('web', 'harbour-3', '--volume data')
      write('one')
      await stage.linger()
      await lose('harbour-3')
      await run(`vm delete web --force${flag} --yes`)
      await stage.start('harbour-3')
      await stage.until('the volume', async () => /data +harbour +free/.test(await run('volume list')))
      for (let turn = 0; turn < 8; turn++) await stage.linger()
      t.deepEqual(holders(id), flag ? [] : ['harbour-3'])
      await create('db', 'harbour-2', '--volume data')
      t.is(read(), 'one')
    }),
  )

test(
  'a deleted VM or volume ends after seven days of running, and not before',
  played(async ({ age, create, deleted, holders, run, stage }, t) => {
    const id = await create('web', 'harbour-2', '--volume data')
    await run('vm snapshot create web first')
    await run('vm delete web --yes')
    await run('volume delete data --yes')
    await stage.linger()
    age('harbour-2', DELETED_KEEP_MS - 300_000)
    for (let turn = 0; turn < 8; turn++) await stage.linger()
    t.deepEqual([await deleted(), await deleted('volume')], [['web'], ['data']])
    age('harbour-2', 300_000)
    await stage.until(
      'their end',
      async () => [...(await deleted()), ...(await deleted('volume'))].length === 0,
    )
    t.deepEqual(holders(id), [])
    t.regex(
      await run('events', 'harbour-2'),
      /deleted VM web cannot be undeleted any more, because its seven days/,
    )
  }),
)

test(
  'a host that lacks room gives up its oldest deleted VM first, and no more than it needs',
  played(async ({ create, deleted, holders, run, stage }, t) => {
    const host = stage.cluster.host('harbour-2')
    const older = await create('older', 'harbour-2')
    await create('newer', 'harbour-2')
    await create('web', 'harbour-2', '--no-start')
    await run('vm delete older --yes')
    await stage.linger()
    await run('vm delete newer --yes')
    // The disk has no room for new disks for as long as it has those of the older VM.
    Object.defineProperty(host.disks.shelf, 'isFull', {
      get: () => host.disks.has(older),
      configurable: true,
    })
    await run('vm start web')
    await stage.until('the list', async () => (await deleted()).length === 1)
    t.deepEqual([await deleted(), holders(older)], [['newer'], []])
    t.regex(
      await run('events', 'harbour-2'),
      /deleted VM older cannot be undeleted any more, because this host needs/,
    )
  }),
)

test(
  'a deleted volume comes back with its data, unless it was purged',
  played(async ({ create, deleted, exits, read, run, stage, write }, t) => {
    await create('web', 'harbour-2', '--volume data')
    write('one')
    await run('vm delete web --purge --yes')
    await run('volume delete data --yes')
    await stage.linger()
    await run('image prune --force --yes', 'harbour-2')
    await run('volume undelete harbour/data', 'hill-1')
    await create('db', 'harbour-2', '--volume data')
    t.is(read(), 'one')
    await run('vm delete db --purge --yes')
    await run('volume delete data --purge --yes')
    t.deepEqual(await deleted('volume'), [])
    await exits(8, 'volume undelete data')
  }),
)

test(
  'a locked VM is not deleted in any way, and its copy is not locked',
  played(async ({ create, exits, lose, run }, t) => {
    await create('web', 'harbour-3', '--deletion-lock')
    await run('vm copy web twin')
    await run('vm delete twin --yes')
    t.regex(await exits(4, 'vm delete web --purge --yes'), /vm set web --no-deletion-lock/)
    await lose('harbour-3')
    await exits(4, 'vm delete web --force --yes')
    await run('vm set web --no-deletion-lock')
    await run('vm delete web --force --yes')
  }),
)

test(
  'a failover makes no fork of a deleted VM unasked, and a twin that runs prevents an undelete',
  played(async ({ create, exits, run }, t) => {
    await create('web', 'harbour-2')
    await run('vm snapshot create web first')
    await run('vm delete web --yes')
    t.regex(await exits(2, 'vm failover web --yes'), /godwit vm undelete/)
    t.regex(await exits(2, 'vm failover web --point first'), /needs --yes/)
    await run('vm failover web --as twin')
    t.regex(await exits(4, 'vm undelete web'), /runs already as harbour\/twin/)
    await run('vm stop twin')
    await run('vm undelete web')
  }),
)

test(
  'a deleted VM comes back after its site has restored a log from before the VM',
  played(async ({ create, deleted, run, stage }, t) => {
    const host = stage.cluster.host(AT)
    await stage.ask(AT, 'raft.snapshot.save', { group: 'site', path: '/group.snap' })
    const id = await create('web', 'harbour-3', '--nic shop')
    stage.scribble(id)
    await run('vm stop web')
    const { disks } = await stage.look(id)
    await run('vm delete web --yes')
    for (const each of stage.cluster.hostsOf('harbour')) await stage.end(each.terms.name, 'SIGKILL')
    host.restoreGroup([...host.snapshots.values()][0] as Uint8Array, () => host.start())
    await stage.linger()
    for (const name of ['harbour-2', 'harbour-3']) await stage.start(name)
    await stage.until('the deletion', async () => (await deleted()).includes('web'))
    await run('vm undelete web')
    t.deepEqual((await stage.look(id)).disks, disks)
    await run('vm start web')
  }),
)
