/** The command line against simulated peers: a dry run ends as the real command does, and a refused value names its flag. */
import test from 'ava'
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
  ['vm move web --to nowhere', false],
  ['vm move web --to harbour-1', false],
  ['vm move web --to harbour-3', true],
  ['vm delete db --yes', true],
  ['vm delete db --yes', false],
  ['volume create data --size 2MiB', true],
  ['volume create data --size 2MiB', false],
  ['volume delete data --yes', true],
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
  ['fleet pause nosuch', false],
  ['raft transfer --group site --to nosuch', false],
  ['peer remove harbour-1 --force --yes', true],
  ['site limit hill --yes', true],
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
      'run proxy --image nginx -p 8080:80 --dry-run'.split(' '),
    )
    t.is(code, 0, err)
    t.regex(err, /would be imported from docker.io\/nginx/)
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
