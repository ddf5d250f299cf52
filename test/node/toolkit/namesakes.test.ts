/** Which VM a command means where several sites use one name, a site is cut off, or a VM has come back. Command lines on simulated peers. */
import test, { type ExecutionContext } from 'ava'
import type { BackupView } from '../../../node/rpc/operations/backups.ts'
import type { EventView, JobView, VmView } from '../../../node/rpc/views.ts'
import { realKeys } from '../../../simulator/peer-keys.ts'
import { ABILITIES, simulated } from '../../pairs/simulated.ts'
import { longSerial } from '../../tier.ts'

type Stage = Parameters<Parameters<typeof simulated>[0]>[0]

function deskOf(t: ExecutionContext, stage: Stage) {
  /** Returns what the command has printed: its error if it is to fail. */
  async function run(line: string, exit = 0, peer = 'harbour-1'): Promise<string> {
    const { code, err, out } = await stage.type({ peer }, line.split(' '))
    t.is(code, exit, `${line}: ${err}${out}`)
    return exit === 0 ? out : err
  }
  const json = async <T>(line: string): Promise<T> => {
    const { item, items } = JSON.parse(await run(`${line} -o json`)) as { item?: T; items: T }
    return item ?? items
  }
  return {
    stage,
    run,
    json,
    backups: (vm: string) => json<BackupView[]>(`backup list /nas ${vm}`),
    restores: async (vm: string) => (await json<unknown[]>(`vm snapshot list ${vm}`)).length,
    running: () =>
      ['harbour', 'hill']
        .flatMap((site) =>
          stage.cluster
            .hostsOf(site)
            .flatMap(({ hypervisor }) =>
              [...hypervisor.host.guests.values()].map(({ machine }) => `${site}/${machine.name}`),
            ),
        )
        .toSorted(),
  }
}

/** Both sites have a VM `till` with one backup. */
const withTills =
  (play: (t: ExecutionContext, desk: ReturnType<typeof deskOf>) => Promise<void>) => (t: ExecutionContext) =>
    simulated(async (stage) => {
      const desk = deskOf(t, stage)
      for (const site of ['harbour', 'hill']) {
        await desk.run(`vm create till --image guest --nic user --site ${site}`)
        await desk.run(`vm backup ${site}/till --to /nas`)
      }
      await stage.linger()
      await play(t, desk)
    })

test.serial(
  'restore and prune touch only the VM of the site that is named',
  withTills(async (t, { backups, restores, run }) => {
    await run('backup restore /nas harbour/till --yes')
    await run('backup restore /nas till --yes')
    t.deepEqual([await restores('harbour/till'), await restores('hill/till')], [2, 0])
    await run('vm backup harbour/till hill/till --to /nas')
    await run('backup prune /nas harbour/till --keep 5s --yes')
    t.deepEqual(
      (await backups('till')).map(({ site }) => site),
      ['hill', 'harbour', 'hill'],
    )
    await run('backup restore /nas nowhere/till', 8)
  }),
)

test.serial(
  'a bare name does not come to mean the VM of another site when its namesake gets another name',
  withTills(async (t, { restores, run, stage }) => {
    await run('vm rename harbour/till other')
    await stage.linger()
    t.regex(await run('backup restore /nas till', 2), /with harbour\/other/)
    await run('backup prune /nas till --keep 5s --yes', 2)
    t.is(await restores('hill/till'), 0)
  }),
)

test.serial(
  'a former name does not mean its VM once another has it, also before this site has heard of that',
  withTills(async (t, { restores, run, stage }) => {
    await run('vm rename hill/till old')
    await run('vm create new --image guest --site hill')
    await stage.linger()
    await run('vm rename new till', 0, 'hill-1')
    t.regex(await run('backup restore /nas hill/till', 8), /those named till are of .*hill\/old/)
    t.is(await restores('hill/old'), 0)
  }),
)

test.serial(
  'a command means the VM that has the name now, also before this site has heard of a change',
  withTills(async (t, { json, run, running, stage }) => {
    await run('vm create new --image guest --site hill')
    await stage.linger()
    await run('vm rename till old', 0, 'hill-1')
    await run('vm delete hill/till --yes', 8)
    await run('vm rename new till', 0, 'hill-1')
    t.is((await json<{ vm: VmView }>('vm show hill/till')).vm.name, 'till')
    await run('vm delete hill/till --yes')
    t.is((await json<{ vm: VmView }>('vm show hill/old')).vm.name, 'old')
    t.is(running().length, 2)
  }),
)

test.serial(
  'the name that a VM had at another site does not mean it at its new one',
  withTills(async (t, { restores, run, stage }) => {
    await run('vm create db --image guest')
    await run('vm backup db --to /nas')
    await run('vm rename db books')
    await run('vm move books --to hill --mode cold')
    await stage.linger()
    t.regex(await run('backup restore /nas hill/db', 8), /those named db are of hill\/books/)
    t.is(await restores('hill/books'), 0)
  }),
)

test.serial(
  'a VM that a recovered log lacks comes back only by force while a host has not reported',
  withTills(async (t, { run, running, stage }) => {
    await run('vm delete hill/till --yes')
    const holder = stage.cluster.host('hill-1')
    const other = stage.cluster.host('hill-2')
    await stage.linger()
    other.cutPower()
    holder.stop(() => holder.recover('site/hill', () => holder.start(() => {})))
    await stage.until(
      'hill-1 has the new log',
      () => (holder.node?.context.agreement.site.generation ?? 0) > 0,
    )
    await stage.linger()
    t.regex(await run('backup restore /nas hill/till', 2), /may run on hill\/hill-2, which has not reported/)
    await run('backup restore /nas hill/till --force')
    t.deepEqual(running(), ['harbour/till', 'hill/till'])
  }),
)

test.serial(
  'advice from another site names that site, in errors, jobs and views',
  withTills(async (t, { json, run, stage }) => {
    for (const { hypervisor } of stage.cluster.hostsOf('hill')) hypervisor.refuse = 'no room'
    t.regex(await run('backup restore /nas hill/till --yes', 1), /the change stands.*vm logs hill\/till/s)
    const job = (await json<JobView[]>('job list')).find(({ kind }) => kind === 'restore')
    t.is(job?.next, 'godwit vm logs hill/till')
    t.is((await json<JobView>(`job show ${job?.id}`)).next, 'godwit vm logs hill/till')

    await run('vm delete hill/till --yes')
    for (const { hypervisor } of stage.cluster.hostsOf('hill'))
      hypervisor.refuse = '`godwit vm seal till --for hill`, or godwit volume delete sales'
    const advice = /vm seal hill\/till --for hill.*volume delete hill\/sales/
    t.regex(await run('vm create till --image guest --site hill', 1), advice)
    await stage.until('the list has the advice', async () => advice.test(await run('vm list -o json')))
    t.regex(await run('vm show till -o json', 0, 'hill-1'), /vm seal till /)
  }),
)

test.serial(
  'all VMs come back, each at its site, and can go back to an earlier backup',
  withTills(async (t, { backups, json, restores, run, running, stage }) => {
    await run('vm create db --image guest --site hill')
    t.true((await stage.ask('hill-1', 'vm.set', { name: 'till', changes: { dependsOn: ['db'] } })).ok)
    await run('vm backup hill/till hill/db --to /nas')
    for (const vm of ['harbour/till', 'hill/till', 'hill/db']) await run(`vm delete ${vm} --yes`)
    t.like(await json('backup restore /nas till'), { result: { vmSite: 'harbour' } })
    await run('vm delete till --yes')
    t.notRegex(await run('backup restore /nas --all'), /without/)
    t.regex(await run('backup restore /nas --all'), /^(left \w+\/\w+ alone: it exists\n){3}$/)
    t.deepEqual(running(), ['harbour/till', 'hill/db', 'hill/till'])
    t.is(await restores('hill/till'), 0)

    const macOf = async () => /mac: \S+/.exec(await run('vm show hill/till -o yaml'))?.[0]
    const mac = await macOf()
    t.truthy(mac)
    await run(`backup restore /nas hill/till --point ${(await backups('hill/till'))[0]?.id} --yes`)
    t.deepEqual([await restores('hill/till'), await macOf()], [1, mac])

    await run('vm rename hill/till front')
    t.regex(await run('backup restore /nas hill/till', 2), /lives on as hill\/front/)
  }),
)

test.serial(
  'a VM of a site that is cut off comes back only by force, also after a restart',
  withTills(async (t, { run, running, stage }) => {
    await run('vm delete harbour/till --yes')
    stage.cluster.network.cutSite('hill')
    for (const host of stage.cluster.hostsOf('harbour')) host.cutPower()
    await Promise.all([1, 2, 3].map((n) => stage.start(`harbour-${n}`)))
    await stage.linger()
    t.regex(await run('backup restore /nas hill/till', 4), /cut off or has no majority: hill/)
    t.deepEqual(running(), ['hill/till'])
    await run('backup restore /nas hill/till --force')
    t.deepEqual(running(), ['harbour/till', 'hill/till'])

    stage.cluster.network.heal('hill')
    const isReported = async () =>
      (await stage.type({ peer: 'harbour-1' }, ['status'])).out.includes('godwit vm stop hill/till')
    await stage.until('status names the twins', isReported)
    await run('vm stop hill/till')
    await stage.until('the problem ends', async () => !(await isReported()))
  }),
)

longSerial(
  'each refusal leads on from a lost site to its VM on a new box, and spares the namesake',
  withTills(async (t, { run, running, stage }) => {
    const { cluster } = stage
    const says = (line: string, text: RegExp) =>
      stage.until(`${line} says ${text}`, async () => {
        const { err, out } = await stage.type({ peer: 'harbour-1' }, line.split(' '))
        return text.test(err + out)
      })
    await run('vm protect hill/till --replica harbour')
    await says('raft health --group site/hill', /harbour-\d +copy/)
    await says('vm points hill/till', /harbour-/)
    for (const host of cluster.hostsOf('hill')) host.cutPower()
    await says('vm failover hill/till --dry-run', /moves to the site of harbour-\d, as till-hill/)
    t.regex(await run('vm failover hill/till --dry-run --as till', 4), /exists already.*--as till-hill/s)
    await run('vm failover hill/till --dry-run --as till-hill')
    t.regex(await run('backup restore /nas --all', 7), /hill\/till may be.*--force --site hill --to/s)
    const refusal = await run('backup restore /nas hill/till --force', 2)
    t.regex(refusal, /no peer answers.*join a host to site hill/s)
    t.notRegex(refusal, /delete/)
    t.regex(await run('raft health --group site/hill', 5), /on harbour-\d.*raft recover/)

    const box = cluster.add({ ...cluster.host('hill-1').terms, name: 'hill-3', ...realKeys('hill-3') })
    box.abilities = ABILITIES
    cluster.join(box, cluster.host('harbour-1'), () => {})
    await says('peer list', /hill-3.*alive/)
    await stage.linger()
    t.regex(await run('backup restore /nas --all --force', 7), /no leader.*raft health --group site\/hill/s)
    t.regex(await run('vm failover hill/till --to hill-3', 4), /no majority.*raft health --group site\/hill/s)
    const health = await run('raft health --group site/hill', 4, 'hill-3')
    t.regex(health, /unreachable: hill-[12]/)
    const holder = cluster.host(/has the log: (\S+)/.exec(health)?.[1] ?? '')
    await run('peer remove hill/hill-1 --force --yes')
    await run('peer remove hill/hill-2 --force --yes')
    holder.stop(() => holder.recover('site/hill', () => holder.start(() => {})))
    await stage.until('the new box knows a leader', () => box.node?.context.agreement.site.leader !== '')
    // While the holder hands the group over, the site has its majority.
    await stage.until('the new box leads', async () => {
      const plan = await stage.type({ peer: 'harbour-1' }, 'vm failover hill/till --dry-run'.split(' '))
      t.notRegex(plan.err + plan.out, /has no majority/)
      return box.node?.context.agreement.site.role === 'leader'
    })
    await says('backup restore /nas hill/till', /vm delete hill\/till --force/)
    t.regex(await run('backup restore /nas --all', 7), /which was removed/)
    await run('vm delete hill/till --force --yes')
    // The site's log is confirmed only once the new box leads it.
    await says('backup restore /nas --all', /restored till/)
    t.deepEqual(running(), ['harbour/till', 'hill/till'])
  }),
)

longSerial(
  'backups without a site go by the log of the mesh, and those of another mesh are listed',
  withTills(async (t, { backups, run, running, stage }) => {
    const records = stage.cluster.places.repositories.get('/nas')!.records
    for (const [key, { site: _site, ...older }] of records) records.set(key, older)
    t.deepEqual(
      (await backups('till')).map(({ site }) => site),
      ['harbour', 'hill'],
    )

    await run('vm delete harbour/till hill/till --yes')
    await stage.linger()
    for (const [key, each] of records)
      records.set(key, { ...each, point: { ...each.point, vm: `else${each.point.vm.slice(4)}` } })
    const ids = (await backups('till')).map(({ vm }) => vm)
    for (const line of [
      'restore /nas till',
      'restore /nas hill/till',
      'restore /nas --all',
      'prune /nas hill/till --keep 1d --yes',
    ])
      t.regex(await run(`backup ${line}`, 2), new RegExp(ids.join('.*')))
    t.regex(
      await run('backup restore /nas --all --site hill', 2),
      new RegExp(`left out.*${ids[1]} --to hill`),
    )
    await run(`backup restore /nas ${ids[1]} --to hill`)
    t.deepEqual(running(), ['hill/till'])
  }),
)

longSerial(
  'the old site of a VM that has moved does not name it',
  withTills(async (t, { restores, run, stage }) => {
    await run('vm delete hill/till --yes')
    await run('vm move till --to hill --mode cold')
    await stage.linger()
    for (const peer of ['harbour-1', 'hill-1'])
      t.regex(await run('vm show harbour/till', 8, peer), /godwit vm show hill\/till/)
    t.regex(await run('backup restore /nas harbour/till', 8), /same command with hill\/till: it has moved/)
    await run('backup restore /nas hill/till --yes')
    t.is(await restores('hill/till'), 1)
  }),
)

longSerial(
  'jobs, events and advice keep the site',
  withTills(async (t, { json, run, stage }) => {
    for (const [name, site] of [
      ['till', 'harbour'],
      ['harbour/till', 'harbour'],
      ['hill/till', 'hill'],
    ])
      t.is((await json<JobView>(`job show ${name}`)).result['vmSite'], site)
    await run('vm backup harbour/till --to /nas --detach')
    await run('job cancel hill/till', 4)
    await run('vm stop hill/till')
    t.regex(await run('vm pause hill/till', 4), /hill\/till/)

    const [own, other] = await json<[VmView, VmView]>('vm list')
    const told = async (name: string): Promise<boolean[]> => {
      const events = JSON.stringify(await json<EventView[]>(`events --vm ${name}`))
      return [own, other].map(({ id }) => events.includes(id))
    }
    t.deepEqual(await told('till'), [true, false])
    await run('vm delete harbour/till hill/till --yes')
    await stage.linger()
    t.deepEqual(await told('hill/till'), [false, true])
  }),
)

longSerial(
  'a VM with a volume and a network comes back among the VMs of one site',
  withTills(async (t, { run, running, stage }) => {
    await run('volume create hill/data --size 1MiB')
    await run('vm create db --image guest --site hill --volume data --nic shop')
    await run('vm backup hill/db --to /nas')
    await run('vm delete hill/db harbour/till --yes')
    await stage.linger()
    t.regex(await run('backup restore /nas --all --site hill'), /volume data is data-db now/)
    t.deepEqual(running(), ['hill/db', 'hill/till'])
    await run('backup restore /nas hill/db --yes')
    await run('backup restore /nas --all --site harbour --to hill', 2)
  }),
)
