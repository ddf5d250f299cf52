/** `vm restore --from`, and the refusals of `vm restore`, `vm failover` and `site recover` that name the right command. */
import test, { type ExecutionContext } from 'ava'
import type { VmView } from '../../../node/rpc/views.ts'
import { must } from '../../../protocols/outcome.ts'
import { simulated } from '../../pairs/simulated.ts'

type Stage = Parameters<Parameters<typeof simulated>[0]>[0]

const AT = 'harbour-1'

function deskOf(t: ExecutionContext, stage: Stage) {
  const type = (line: string) => stage.type({ peer: AT }, line.split(' '))
  const run = async (line: string): Promise<string> => {
    const { code, err, out } = await type(line)
    t.is(code, 0, `${line}\n${err}`)
    return out
  }
  /** Expects a refusal whose advice has this command. */
  const advises = async (line: string, exit: number, right: string): Promise<string> => {
    const { code, err } = await type(line)
    t.is(code, exit, `${line}\n${err}`)
    t.is(/try: .*?godwit ([^,;\n]*)/.exec(err)?.[1], right, `${line}\n${err}`)
    return right
  }
  const vms = async (): Promise<VmView[]> => must(await stage.ask<VmView[]>(AT, 'vm.list', {}))
  const lose = async (...hosts: string[]): Promise<void> => {
    for (const host of hosts) stage.cluster.host(host).cutPower()
    for (let rounds = 0; rounds < 24; rounds++) await stage.linger()
  }
  /** The peer that writes a backup keeps its recovery point for a while, so the VM's own host writes it. */
  const backUp = async (vm: string, peer: string): Promise<void> => {
    t.like(await stage.type({ peer }, ['vm', 'backup', vm, '--to', '/nas', '--plain']), { code: 0 })
    await run('backup list /nas --plain')
  }
  return { advises, backUp, lose, run, type, vms }
}

test('vm restore --from takes a VM back, copies it, and creates it again', (t) =>
  simulated(async (stage) => {
    const { advises, backUp, lose, run, type, vms } = deskOf(t, stage)
    const cpus = async (): Promise<string> => (await run('vm list -c name,cpus -o csv,noheader')).trim()
    await run(`vm create web --host ${AT} --image guest --cpus 1`)
    await run('vm backup web --to /nas --plain')
    await run('vm set web --cpus 2')
    await run('vm restore web --from /nas --plain --yes')
    t.is(await cpus(), 'web,1')
    const booted = await type('vm restore web --from /nas --no-memory --yes --verbose')
    t.is(booted.code, 0, booted.err)
    t.regex(booted.err, /^vm\.restore: /m, 'only this request can leave the memory out')
    await run('vm restore web --from /nas --as old')
    t.deepEqual((await vms()).map(({ name }) => name).toSorted(), ['old', 'web'])

    await run('vm create db --host harbour-2 --image guest')
    await backUp('db', 'harbour-2')
    await run('vm delete db --purge --yes')
    await stage.linger()
    const right = await advises('vm restore db --at 1s --yes', 8, 'vm restore db --from /nas --at 1s')
    await lose('harbour-2')
    await advises('vm failover db --force --yes', 8, 'vm restore db --from /nas')
    await advises('vm restore db --at 9d --yes', 8, 'vm list')
    await run(`${right} --to hill --no-start`)
    await stage.until('the report of hill', async () => (await vms()).some(({ site }) => site === 'hill'))
    t.like(
      (await vms()).find(({ name }) => name === 'db'),
      { site: 'hill', wanted: 'stopped' },
    )

    for (const flag of ['--to hill', '--force', '--no-start', '--plain', '--key-file key']) {
      const { code, err } = await type(`vm restore web --at 1s ${flag}`)
      t.is(code, 2)
      t.regex(err, /is for a backup, and needs --from/)
    }
    t.like(await type('vm restore web --from /nas --detach --yes'), { code: 2 })
  }))

test('while a host answers, a failover to an earlier time is a restore', (t) =>
  simulated(async (stage) => {
    const { advises, run } = deskOf(t, stage)
    await run('vm create web --host harbour-2 --image guest')
    await run('vm snapshot create web saved')
    await run(`${await advises('vm failover web --point saved', 4, 'vm restore web --point saved')} --yes`)
    await advises('vm failover web', 4, 'vm move web --to PEER')
    await advises('site recover hill --to harbour --force --yes', 4, 'vm move hill/VM --to SITE')
  }))

test('the VMs of a lost host need a failover, or a backup if they have no replica', (t) =>
  simulated(async (stage) => {
    const { advises, backUp, lose, run } = deskOf(t, stage)
    for (const name of ['web', 'db']) await run(`vm create ${name} --host harbour-2 --image guest`)
    await run(`vm protect web --replica harbour/${AT} --rpo 1h`)
    await backUp('db', 'harbour-2')
    await stage.until('the replica', async () => (await run('vm points web -c holders')).includes(AT))
    await lose('harbour-2')
    await run(await advises('vm restore web --at 1s --yes', 5, 'vm failover web --at 1s --dry-run'))
    await run(await advises('site recover web --to hill', 8, 'vm failover web --dry-run'))
    const ofHost = 'vm failover --host harbour/harbour-2 --dry-run'
    await advises('site recover harbour --to hill --force --yes', 4, ofHost)
    await advises('site recover harbour-2 --to hill', 8, ofHost)
    await advises('vm failover harbour-2', 8, ofHost)

    const right = await advises('vm failover db --force --yes', 8, 'vm restore db --from /nas')
    for (const line of ['peer remove harbour-2 --force --yes', 'vm delete db --force --yes', right])
      await run(line)
    t.regex(await run('vm list -c name,state'), /db +running/)
  }))

test('a lost site needs site recover, and the replica of a deleted VM a failover', (t) =>
  simulated(async (stage) => {
    const { advises, lose, run } = deskOf(t, stage)
    for (const name of ['far', 'gone']) {
      await run(`vm create ${name} --host hill-1 --image guest --yes`)
      await run(`vm protect hill/${name} --replica harbour/${AT} --rpo 1h`)
      await stage.until('the replica', async () =>
        (await run(`vm points hill/${name} -c holders`)).includes(AT),
      )
    }
    await run('vm backup hill/far --to /nas --plain')
    await run('vm delete hill/gone --yes')
    await stage.linger()
    await run('vm restore hill/gone --at 1s --yes')
    await lose(...stage.cluster.hostsOf('hill').map(({ terms }) => terms.name))
    await run(await advises('vm restore hill/far --at 1s --yes', 5, 'vm failover hill/far --at 1s --dry-run'))
    await advises('vm restore hill/far --from /nas --yes', 4, 'vm failover hill/far --dry-run')
    await run(await advises('vm failover hill --force --yes', 8, 'site recover hill --to harbour --dry-run'))
  }))
