/** The command line against simulated peers: a dry run ends as the real command does, and a refused value names its flag. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { Stage } from '../../pairs/stage.ts'
import { ABILITIES, simulated } from '../../pairs/simulated.ts'

/** Commands in the order in which they are typed, each with whether it works. */
const LINES: readonly (readonly [line: string, works: boolean, peer?: string])[] = [
  ['vm create web --image guest --host harbour-1', true],
  ['vm create web --image guest', false],
  ['vm create big --image guest --memory 900GiB', false],
  ['vm create none --image nosuch', false],
  ['vm create db --image guest --no-start', true],
  ['vm set db --name web', false],
  ['vm set db --cpus 2', true],
  ['vm set db --now', true],
  ['vm set db --nic shop', true],
  ['vm create till --image guest --nic shop --no-start --host harbour-3', true],
  ['vm move web --to nowhere', false],
  ['vm move web --to harbour-1', false],
  ['vm move web --to harbour-3', true],
  ['vm delete db --yes', true],
  ['vm delete db --yes', false],
  ['vm undelete db', true],
  ['vm undelete db', false],
  ['vm set db --deletion-lock', true],
  ['vm delete db --purge --yes', false],
  ['vm set db --no-deletion-lock', true],
  ['vm delete db --yes', true],
  ['vm purge db --yes', true],
  ['vm purge db --yes', false],
  ['volume create data --size 2MiB', true],
  ['volume create data --size 2MiB', false],
  ['volume delete data --yes', true],
  ['volume undelete data', true],
  ['volume delete data --yes', true],
  ['volume create data --size 2MiB', true],
  ['volume undelete data', false],
  ['volume purge data --yes', true],
  ['volume delete data --purge --yes', true],
  ['volume purge data --yes', false],
  ['project create office', true],
  ['project create office', false],
  ['project set office --cpus 2', true],
  ['project delete office --yes', true],
  ['project delete default --yes', false],
  ['network create lab --subnet 10.77.0.0/24', true],
  ['network create other --subnet 10.77.0.0/24', false],
  ['network rule default lab deny', true],
  ['network rule remove lab 7', false],
  ['network route lab --host harbour-1 --remove', false],
  ['network delete lab --yes', true],
  ['site evacuate harbour --to harbour-1', false],
  ['site evacuate harbour --to nowhere', false],
  ['site evacuate harbour --to hill', true],
  ['site return nowhere', false],
  ['site return harbour', true],
  ['image pull guest --as near', true],
  ['vm create far --image harbour/near --no-start', true, 'hill-1'],
  ['image pull guest --as second', true],
  ['vm set far --cdrom second', true, 'hill-1'],
  ['image pull guest --as Not/Valid', false],
  ['image pull guest --bwlimit fast', false],
  ['peer label harbour-1 rack=a', true],
  ['peer drain harbour-1 --move-vms --to nowhere', false],
  ['peer drain harbour-1', true],
  ['peer drain harbour-1 --undo', true],
  ['peer wake harbour-1', true],
  ['peer remove harbour-3 --yes', false],
  ['site remove hill --yes', false],
  ['site overdraw hill', false],
  ['policy rollback', false],
  ['site confirm', true],
  ['site release', true],
  ['site restore /nowhere', false],
  ['owner-key set --site hill', false],
  ['fleet pause nosuch', false],
  ['raft transfer --group site --to nosuch', false],
  ['peer remove harbour-1 --force --yes', true],
  ['site limit hill --yes', true],
  ['peer drain harbour-2', false, 'hill-1'],
  ['project create foreign', false, 'hill-1'],
  ['site limit harbour --yes', false],
  ['site grant hill --trusted', true],
  ['image rm guest --yes', true],
]

test('a dry run has the exit status of the real command', (t) =>
  simulated(async (stage) => {
    for (const host of stage.cluster.hosts) host.abilities = { ...ABILITIES, arch: 'x86_64' }
    const wrong: string[] = []
    for (const [line, works, peer = 'harbour-2'] of LINES) {
      const dry = await stage.type({ peer }, [...line.split(' '), '--dry-run'])
      const real = await stage.type({ peer }, line.split(' '))
      if (dry.code !== real.code || works !== (real.code === 0))
        wrong.push(`${line}: dry ${dry.code} ${dry.err}, real ${real.code} ${real.err}`)
    }
    t.deepEqual(wrong, [])
    const { code, err } = await stage.type(
      { peer: 'harbour-2' },
      'run proxy --image nginx -p 8080:80 --dry-run -v -- http://web/'.split(' '),
    )
    t.is(code, 0, err)
    t.regex(err, /would be imported from docker.io\/nginx/)
  }))

/** Types a dry run and then the real command, expects `exit` of both, and returns what the dry run has printed. */
const comparing = (t: ExecutionContext, stage: Stage, peer: string) => async (line: string, exit: number) => {
  const dry = await stage.type({ peer }, [...line.split(' '), '--dry-run'])
  const real = await stage.type({ peer }, line.split(' '))
  t.deepEqual([dry.code, real.code], [exit, exit], `${line}\n${dry.err}${real.err}`)
  return dry
}

test('a dry run leaves a host asleep that the real command wakes', (t) =>
  simulated(async (stage) => {
    const both = comparing(t, stage, 'harbour-2')
    await both('vm create web --image guest --host harbour-1', 0)
    await both('peer sleep harbour-3', 0)
    await stage.linger()
    await stage.type({ peer: 'harbour-2' }, 'vm move web --to harbour-3 --dry-run'.split(' '))
    await stage.linger()
    t.regex((await both('vm move web --to harbour-3', 0)).err, /harbour-3 would be woken/)
  }))

test('a dry run of the end of a drain names the VMs that could not move back', (t) =>
  simulated(async (stage) => {
    const both = comparing(t, stage, 'harbour-2')
    await both('vm create web --image guest --host harbour-1', 0)
    await both('vm create db --image guest --host harbour-1', 0)
    await both('peer drain harbour-1 --move-vms', 0)
    t.regex((await both('peer drain harbour-1 --undo --move-back', 0)).err, /2 VMs would be moved back/)
    await both('peer drain harbour-1 --move-vms', 0)
    await both('vm set db --policy pinned', 0)
    const { err } = await both('peer drain harbour-1 --undo --move-back', 7)
    t.regex(err, /db stays away: .*pinned[^]*1 VM would be moved back/)
    await both('peer drain harbour-1 --undo --move-back', 4)
  }))

test('a dry run of moves of which none can be made has the exit status of their refusal', (t) =>
  simulated(async (stage) => {
    const both = comparing(t, stage, 'harbour-2')
    await both('vm create db --image guest --host harbour-1', 0)
    await both('vm set db --policy pinned', 0)
    await both('site evacuate harbour --to hill', 4)
    await both('peer drain harbour-1 --move-vms', 4)
  }))

test('a dry run needs a quorum where the real command does', (t) =>
  simulated(async (stage) => {
    const both = comparing(t, stage, 'harbour-2')
    for (const bake of ['1s', '2s']) {
      const fleet = {
        fleet: 'kiosk',
        sites: ['harbour'],
        vm: { disks: [{ image: 'guest' }] },
        update: { bake },
      }
      await stage.type({ peer: 'harbour-2' }, 'apply -f - --yes --wait'.split(' '), JSON.stringify(fleet))
    }
    await both('fleet rollback kiosk --to 1 --yes --wait', 0)
    await both('site limit hill --yes', 0)
    await comparing(t, stage, 'hill-1')('fleet rollback kiosk --to 2 --yes', 3)
    for (const peer of ['harbour-1', 'harbour-3']) await stage.end(peer, 'SIGKILL')
    await stage.linger()
    await both('peer drain harbour-2', 4)
    await both('peer drain harbour-2 --undo', 4)
    await both('fleet rollback kiosk --to 2 --yes', 4)
    await both('project create office', 4)
    await both('volume create data --size 2MiB', 4)
    await both('peer label harbour-2 rack=a', 4)
    await both('vm create web --image guest', 4)
  }))

for (const { exit, lost, to } of [
  { lost: 'hill', to: 'harbour', exit: 0 },
  { lost: 'harbour', to: 'hill', exit: 4 },
])
  test(`site recover ${lost} --dry-run prints its plan, and exits with ${exit} like the recovery`, (t) =>
    simulated(async (stage) => {
      const run = (line: string) => stage.type({ peer: `${to}-1` }, line.split(' '))
      const both = comparing(t, stage, `${to}-1`)
      const recover = `site recover ${lost} --to ${to}`
      await both(`${recover} --drill`, 8)
      await run(`vm create web --image guest --site ${lost}`)
      await run(`vm protect ${lost}/web --replica ${to}/${to}-1 --rpo 30s`)
      await stage.until('a replica', async () =>
        /web +ready/.test((await run(`${recover} --drill --dry-run`)).out),
      )
      for (const host of stage.cluster.hosts) if (host.terms.name.startsWith(lost)) host.cutPower()
      await stage.until('the loss', async () => (await run(`${recover} --dry-run`)).out !== '')
      t.regex((await both(`${recover} --force --yes`, exit)).out, /web +ready/)
    }))

test('vm import --dry-run prints the spec, also where the import is refused', (t) =>
  simulated(async (stage) => {
    const folder = mkdtempSync(join(tmpdir(), 'godwit-import-'))
    t.teardown(() => rmSync(folder, { recursive: true }))
    const file = join(folder, '101.conf')
    const disk = join(folder, 'disk.raw')
    writeFileSync(disk, Buffer.alloc(2 ** 20))
    writeFileSync(file, `name: wiki\nmemory: 256\ncores: 1\nvirtio0: ${disk},size=1M\n`)
    const both = comparing(t, stage, 'harbour-2')
    t.regex((await both(`vm import ${file} --disks ${folder} --memory 900GiB`, 4)).out, /name: wiki/)
    const { code, err } = await stage.type({ peer: 'harbour-2' }, [
      'vm',
      'import',
      file,
      '--disks',
      folder,
      '--dry-run',
    ])
    t.is(code, 0, err)
    t.notRegex(err, /would fail/)
  }))

/** Each line ends with a flag whose value is wrong. */
const VALUES = [
  'vm backup web --to /backups --plain --every 1d --keep=7',
  'vm protect web --every=often',
  'site protect --every 1h --keep=7',
  'vm snapshot create web noon --timeout=soon',
  'vm move web --to hill --max-downtime=9h',
  'vm set web --disk-size=big',
  'vm set web --name=A_B',
  ...[
    '--barred=',
    '--uuid=1',
    '--pool=A',
    '--project=A',
    '--cpu-model=a,b',
    '--cpus=0',
    '--memory=1',
    '--forward=x',
    '--tag=A!',
    '--label=a!=b',
    '--apart=!',
    '--require=(',
    '--nic=bridge=br0,mac=1',
    '--nic user --health tcp:80 --health-failures=999',
  ].flatMap((flag) => [`vm set web ${flag}`, `vm create new --image guest ${flag}`]),
]

test('an error about a value names the typed flag, and has no regular expression', (t) =>
  simulated(async (stage) => {
    const run = (line: string) => stage.type({ peer: 'harbour-2' }, line.split(' '))
    await run('vm create web --image guest')
    const wrong: string[] = []
    for (const line of VALUES) {
      const { code, err } = await run(line)
      const flag = line.split(' ').at(-1)?.split('=')[0] ?? ''
      if (code !== 2 || !err.includes(`: ${flag}`) || err.includes('/^')) wrong.push(`${line}: ${err}`)
    }
    t.deepEqual(wrong, [])
  }))

test('a forward to a port that another VM of the host has is accepted with a warning', (t) =>
  simulated(async (stage) => {
    const type = (line: string) => stage.type({ peer: 'harbour-1' }, line.split(' '))
    await type('vm create menu --image guest --host harbour-1 --forward 8080:80')
    await type('vm create till --image guest --host harbour-1')
    t.notRegex((await type('vm set till --forward 8081:80')).err, /in use/)
    for (const flags of [' --dry-run', '']) {
      const { code, err } = await type(`vm set till --forward 8080:80${flags}`)
      t.is(code, 0)
      t.regex(err, /warning: port 8080\/tcp is in use by menu, so till cannot start/)
    }
  }))
