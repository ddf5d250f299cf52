/** Rules, balance, sleep, networks and commands between sites beside a released peer: each works, or is refused for that peer's version. */
import { appendFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { createGuest, importGuest, vmNamed } from '../e2e/guests.ts'
import { LAUNCHER, Mesh, must, type Peer, until } from '../e2e/support.ts'
import { launcherOf, SECOND } from './released.ts'

const WORKS = 0
const REFUSED = 'refused'
/** A command, and its exit status. */
type Row = readonly [string, number | typeof REFUSED]

const VM = '--image guest --memory 32MiB --no-start'

/** Each would write to a log what an older member cannot read. */
const changes = (site: string, host: string, vm: string): Row[] =>
  [
    `vm create ruled ${VM} --site ${site} --apart db`,
    `vm set ${vm} --prefer kvm`,
    `vm set ${vm} --tag web`,
    `vm set ${vm} --project retail`,
    'project create retail',
    'token create --role viewer --mesh',
    `vm set ${vm} --nic shop`,
    `vm create linked ${VM} --site ${site} --nic shop`,
    'network create shop --subnet 10.177.0.0/16',
    `peer label ${host} rack=1`,
    `policy apply POLICY --site ${site}`,
    `site prices ${site} --file PRICES --unit ct/kWh`,
    `peer sleep ${host} --dry-run`,
    `peer drain ${host} --undo --move-back`,
  ].map((line) => [line, REFUSED])

const atLeader = (site: string, exit: Row[1]): Row[] => [
  [`plan --site ${site}`, exit],
  [`policy test POLICY --site ${site} --since 1h`, exit],
]

test('new commands work or name the older version, and released commands work', async (t) => {
  t.timeout(1_200_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const newer = { driver: 'tcg' } as const
  const older = { driver: 'tcg', launcher: launcherOf(SECOND) } as const
  const old = await mesh.peer('old', 'harbour', older)
  const quay = await mesh.peer('quay', 'harbour', newer)
  const heron = await mesh.peer('heron', 'harbour', newer)
  const mast = await mesh.peer('mast', 'hill', newer)
  const mill = await mesh.peer('mill', 'dale', older)
  appendFileSync(quay.config, 'sleep: { command: [/bin/false] }\n')
  await mesh.form(old, quay, heron, mast, mill)
  const files: Record<string, string> = {}
  const prices = Array.from({ length: 24 }, (_, hour) => `${hour}:00,${30 + hour}\n`).join('')
  for (const [name, text] of Object.entries({ POLICY: 'mode: confirm\n', PRICES: prices }))
    writeFileSync((files[name] = join(mesh.folder, name)), text)
  const faults: string[] = []
  const type = async (at: Peer, rows: readonly Row[]): Promise<void> => {
    for (const [line, exit] of rows) {
      const words = line.split(' ').map((word) => files[word] ?? word)
      const { code, err, out } = await mesh.godwit(at, words, { limitMs: 120_000 })
      const holds =
        exit === REFUSED
          ? code !== 0 &&
            /older godwit|upgrade/.test(err) &&
            (at.name === 'old' || !err.includes(`on ${at.name}, which`))
          : code === exit
      if (!holds) faults.push(`${at.name}$ godwit ${line}: ${code} ${err}${out}`)
    }
  }
  const leads = ({ name: to }: Peer): Promise<unknown> =>
    until(
      `${to} to lead`,
      async () => (await mesh.try(quay, 'raft.transfer', { group: 'site', to })).ok,
      120_000,
    )
  for (const [at, name] of [
    [old, 'web'],
    [mill, 'far'],
  ] as const) {
    await importGuest(mesh, at, 'guest')
    await createGuest(mesh, at, name, 'guest')
    must(await mesh.godwit(at, ['vm', 'stop', name, '--kill']))
    await until(`mast to have heard of ${name}`, async () => (await vmNamed(mesh, mast, name)) !== undefined)
  }

  for (const leader of [old, quay]) {
    await leads(leader)
    const ofLeader = leader === old ? REFUSED : WORKS
    for (const at of [heron, mast]) {
      await type(at, [
        ...changes('harbour', 'quay', 'web'),
        ['policy show --site harbour', WORKS],
        ['capacity --site harbour', WORKS],
        ['vm explain web', WORKS],
      ])
      const dependent: Row[] = [
        ...atLeader('harbour', ofLeader),
        [`vm create ${leader.name}-${at.name} ${VM} --site harbour`, at === heron ? WORKS : ofLeader],
        ['vm move web --to auto', WORKS],
      ]
      // On a busy machine the site may elect another leader at any time.
      for (const row of dependent) {
        await leads(leader)
        await type(at, [row])
      }
    }
    // A newer leader refuses only a plan that has steps, so a drain first leaves the site uneven for it.
    if (leader !== old)
      for (const flag of ['--move-vms', '--undo']) await type(heron, [[`peer drain old ${flag}`, WORKS]])
    await leads(leader)
    await type(heron, [['rebalance --even', REFUSED]])
    await type(old, [
      [`vm create under-${leader.name} ${VM}`, WORKS],
      ['vm move web --to auto', WORKS],
      ...['status', 'peer list', 'vm show web', 'job list', 'events'].map((line): Row => [line, WORKS]),
    ])
  }

  await type(mast, [
    ...changes('dale', 'mill', 'far'),
    ...atLeader('dale', REFUSED),
    ...[
      'rebalance --site dale',
      'policy show --site dale',
      'policy rollback --site dale',
      'vm explain far',
    ].map((line): Row => [line, REFUSED]),
    ['vm move far --to hill --cutover-window cheapest:1h', REFUSED],
    ['capacity', 7],
    ['policy apply POLICY', WORKS],
    ['peer label mast rack=1', WORKS],
    [`vm create roams ${VM} --site auto --apart db --other-sites`, WORKS],
    ['vm set roams --apart db,by=site', REFUSED],
    ...['dale', 'harbour', 'auto'].map((to): Row => [`vm move roams --to ${to}`, REFUSED]),
    ['vm set roams --apart none --no-other-sites', WORKS],
    ['peer drain mast --move-vms --to dale', WORKS],
    ['peer drain mast --undo --move-back', WORKS],
    ['vm show hill/roams', WORKS],
  ])
  await type(mill, [
    ['vm move far --to hill', WORKS],
    ['status', WORKS],
  ])
  // The package is upgraded, and the peer has not restarted yet.
  await type({ ...old, launcher: LAUNCHER }, [
    ...changes('harbour', 'old', 'web'),
    ...['plan', 'capacity', 'vm explain web', 'peer wake quay'].map((line): Row => [line, REFUSED]),
    [`vm create plain ${VM}`, WORKS],
    ['vm move plain --to auto --dry-run', WORKS],
    ['status', WORKS],
  ])
  t.deepEqual(faults, [])
})
