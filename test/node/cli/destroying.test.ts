/** Walks the table of commands: one that destroys something acts neither without --yes, nor on a guessed name. */
import test, { type ExecutionContext } from 'ava'
import { COMMANDS } from '../../../node/cli/commands.ts'
import type { Answer, Method } from '../../../node/rpc/operations.ts'
import { must } from '../../../protocols/outcome.ts'
import { ON_REAL_MACHINES } from '../../e2e/destroying-commands.ts'
import { simulated } from '../../pairs/simulated.ts'

type Stage = Parameters<Parameters<typeof simulated>[0]>[0]

const AT = 'harbour-1'
const RULE = '--every 1h --keep 30d'
const piped = (document: object): string => `-f - <<< ${JSON.stringify(document)}`
const fleet = (keep: string): string =>
  piped({
    fleet: 'kiosk',
    sites: ['harbour'],
    vm: { disks: [{ image: 'guest' }], protect: { every: '1d', keep } },
  })

/** The lines by which each command destroys something. VM stands for a VM, and PEER for a host. */
const DESTROYING: Readonly<Record<string, readonly string[]>> = {
  'vm delete': ['VM', 'VM --force', 'VM --queue', 'VM --purge'],
  'vm set': ['VM --remove-disk 1'],
  'vm restore': ['VM --point saved', 'VM --from /nas --plain'],
  'vm snapshot restore': ['VM saved'],
  'vm snapshot delete': ['VM saved'],
  'vm protect': ['VM --keep 1h', 'VM --off', 'VM --none', 'VM --no-replicas', 'VM --default'],
  'vm backup': ['VM --to /nas --off', 'VM --to /nas --plain --every 1d --keep 1d'],
  'vm replica delete': ['VM'],
  'backup restore': ['/nas VM --plain'],
  'backup prune': ['/nas VM --keep 1s --plain', '/nas --keep 1s --plain'],
  'site protect': ['--keep 1h', '--off', '--none'],
  'policy apply': [piped({ spare: true })],
  apply: [
    piped({ policy: 'harbour', spare: true }),
    piped({ vm: 'filed', disks: [{ image: 'guest' }], protect: { every: '1d', keep: '1d' } }),
    piped({ vm: 'filed', disks: [{ image: 'guest' }], protect: {} }),
    fleet('1d'),
  ],
  'peer remove': ['PEER', 'PEER --force', 'PEER --stolen'],
  leave: [''],
  'site remove': ['hill'],
  'site limit': ['hill'],
  'owner-key create': [''],
  'owner-key set': ['--site hill'],
  'image rm': ['data'],
  'image prune': ['--force'],
  'volume delete': ['stock', 'stock --purge'],
  'volume purge': ['stock'],
  'network delete': ['shop'],
  'network leave': ['shop anna'],
  'project delete': ['retail'],
  'fleet delete': ['kiosk'],
  'fleet reset': ['kiosk'],
  'fleet adopt': ['kiosk'],
  'job cancel': ['VM --force'],
}

/** The same for a VM and a host that are lost. */
const AFTER_A_LOSS: Readonly<Record<string, readonly string[]>> = {
  'vm failover': ['VM --force', '--host PEER --force'],
  'token create': ['--replaces PEER --force'],
  'site recover': ['hill --to harbour --force'],
}

/** The same for VMs that have moved away. */
const AFTER_A_MOVE: Readonly<Record<string, readonly string[]>> = { 'image kept': ['--delete VM'] }

/** The same for VMs that are deleted. */
const AFTER_A_DELETION: Readonly<Record<string, readonly string[]>> = { 'vm purge': ['VM'] }

/** The commands that destroy nothing, but take a name as strictly. */
const ENDING_GUESTS = [
  'vm stop VM',
  'vm stop VM --queue',
  'vm restart VM',
  'vm reset VM',
  'vm exec VM -- true',
]

/** The commands that change something, and destroy no data, recovery point or protection. */
const HARMLESS =
  'init, join, login, rebalance, run, wait, site grant, site witness, site overdraw, site prices, ' +
  'site restore, site release, site confirm, owner-key confirm, ' +
  'site evacuate, site return, peer address, peer drain, peer restart, peer sleep, peer wake, ' +
  'peer label, raft transfer, raft snapshot save, raft confirm, vm create, vm import, vm export, ' +
  'vm move, vm start, vm stop, vm pause, vm resume, vm restart, vm reset, vm rename, vm seal, vm cp, ' +
  'vm files, backup files, vm snapshot create, vm copy, backup verify, backup drill, backup disconnect, volume restore, ' +
  'image import, image kernel, image pull, image verify, image publish, image unpublish, image rename, ' +
  'image pin, image unpin, policy rollback, fleet pause, fleet promote, fleet rollback, fleet hold, ' +
  'fleet resume, fleet release, volume create, network create, network publish, network unpublish, ' +
  'network route, network join, network rule add, network rule remove, network rule default, job watch, ' +
  'project create, project set, token revoke, operator set, operator remove, signer create, ' +
  'vm undelete, volume undelete, vm rule add, vm rule remove, vm rule default'

test('every command that changes something is known to destroy something, or not to', (t) => {
  const destroying = COMMANDS.filter(({ destroys }) => destroys !== undefined)
  const cases = { ...DESTROYING, ...AFTER_A_LOSS, ...AFTER_A_MOVE, ...AFTER_A_DELETION }
  const withCases = [...Object.keys(cases), ...ON_REAL_MACHINES]
  t.deepEqual(destroying.map(({ name }) => name).toSorted(), withCases.toSorted())
  const changing = COMMANDS.filter(({ ending }) => ending !== undefined).map(({ name }) => name)
  const others = changing.filter((name) => !withCases.includes(name))
  t.deepEqual(others.toSorted(), HARMLESS.split(', ').toSorted())
  for (const { arguments: words = [], name, options = [] } of destroying) {
    t.true(
      options.some(({ flags }) => flags.includes('--yes')),
      name,
    )
    const lines = cases[name]
    if (lines && words.some((word) => word.name === 'vm')) t.regex(lines.join(), /VM/, name)
  }
})

function deskOf(t: ExecutionContext, stage: Stage) {
  const type = (line: string, peer = AT) => {
    const [command = '', input] = line.split(' <<< ')
    return stage.type({ peer }, command.trim().split(/ +/), input)
  }
  const run = async (line: string, peer = AT): Promise<void> => {
    const { code, err } = await type(line, peer)
    t.is(code, 0, `${line}\n${err}`)
  }
  const ask = async <M extends Method>(method: M, params = {}): Promise<Answer<M>> =>
    must(await stage.ask<Answer<M>>(AT, method, params))
  return { ask, run, type }
}

/** Gives each site a VM with all that can be destroyed: `near` at harbour, and `far` at hill. */
async function furnish(t: ExecutionContext, stage: Stage): Promise<void> {
  const { ask, run } = deskOf(t, stage)
  for (const [site, name, host] of [
    ['harbour', 'near', 2],
    ['hill', 'far', 1],
  ]) {
    await run(`vm create ${name} --host ${site}-${host} --image guest --disk 1MiB --yes`)
    for (const line of [
      `vm protect ${site}/${name} ${RULE} --replica harbour/${AT} --rpo 1h`,
      `vm snapshot create ${site}/${name} saved`,
      `vm backup ${site}/${name} --to /nas --plain`,
      `vm backup ${site}/${name} --to /nas --plain --every 1d`,
    ])
      await run(line)
    await run('owner-key create', `${site}-1`)
  }
  await stage.until('replicas', async () => (await ask('replica.list')).length === 2)
  await stage.until('the report of hill', async () => (await ask('vm.list')).length === 2)
}

/** Returns what the commands could destroy or end, from the logs and stores of all hosts that are up. */
function holdingsOf(stage: Stage): unknown {
  return stage.cluster.hosts.map(({ node, hypervisor }) => {
    if (node === undefined) return undefined
    const { agreement, points } = node.context
    const { deletedVms, images, owner, policies, protect, vms } = agreement.site.state
    const { networks, peers, projects, queue, sites, tokens } = agreement.mesh.state
    return JSON.stringify({
      vms: Object.values(vms).map(({ epoch, name, spec, wanted }) => [name, epoch, spec, wanted]),
      site: [deletedVms, images, owner, policies, protect],
      mesh: [networks, peers, projects, queue, sites, tokens].map((each) => Object.keys(each ?? {})),
      points: points.holdings.vms().flatMap((vm) => points.holdings.of(vm).map(({ point }) => point.id)),
      guests: [...hypervisor.host.guests.keys()],
      backups: stage.cluster.places.backupsIn('/nas').length,
    })
  })
}

const linesOf = (table: typeof DESTROYING): string[] =>
  Object.entries(table).flatMap(([name, lines]) => lines.map((line) => `${name} ${line}`))

const withYes = (line: string): string => line.replace(/( <<< .*)?$/, ' --yes$1')

/** Types each line, and expects this exit status and message, and that nothing has changed. */
async function refuses(
  t: ExecutionContext,
  stage: Stage,
  lines: readonly string[],
  exit: number,
  said: (line: string) => string,
) {
  const { type } = deskOf(t, stage)
  for (const line of lines) {
    const before = holdingsOf(stage)
    const { code, err } = await type(line)
    t.is(code, exit, `${line}\n${err}`)
    t.true(err.includes(said(line)), `${line}\n${err}`)
    t.deepEqual(holdingsOf(stage), before, line)
  }
}

const named = (lines: readonly string[], vm: string, peer: string): string[] =>
  lines.map((line) => line.replace('VM', vm).replace('PEER', peer))

const NEEDS_YES = (): string => 'needs --yes when it is not typed on a terminal'
const WITH_SITE = (line: string): string => `try: godwit ${line.replace(/\b(far|hill-1)\b/, 'hill/$1')}\n`

test('in a script, no command destroys anything without --yes', (t) =>
  simulated(async (stage) => {
    const { run } = deskOf(t, stage)
    await furnish(t, stage)
    for (const line of [
      'site protect --every 1d --keep 90d',
      `policy apply ${piped({ even: true })}`,
      `apply ${piped({ vm: 'filed', disks: [{ image: 'guest' }], protect: { every: '1d', keep: '9d' } })}`,
      `apply --wait ${fleet('9d')}`,
      'volume create stock --size 1MiB',
    ])
      await run(line)
    for (let rounds = 0; rounds < 4; rounds++) await stage.linger()
    await refuses(t, stage, named(linesOf(DESTROYING), 'near', 'harbour-3'), 2, NEEDS_YES)
  }))

test('a deleted VM is purged neither without --yes, nor by the bare name of another site', (t) =>
  simulated(async (stage) => {
    const { run } = deskOf(t, stage)
    for (const [name, host] of Object.entries({ near: 'harbour-2', far: 'hill-1' }))
      await run(`vm create ${name} --host ${host} --image guest --yes`)
    await run('vm delete near hill/far --yes')
    const lines = linesOf(AFTER_A_DELETION)
    await refuses(t, stage, named(lines, 'near', ''), 2, NEEDS_YES)
    await refuses(t, stage, named(lines, 'far', '').map(withYes), 8, () => 'no deleted vm named far')
  }))

test('a command that takes nothing away needs no --yes', (t) =>
  simulated(async (stage) => {
    const { run } = deskOf(t, stage)
    await furnish(t, stage)
    for (const line of [
      'vm set near --cpus 2 --add-disk 1MiB',
      'vm set far --cpus 2',
      'vm protect near --keep 60d --every 30m',
      'vm backup near --to /nas --plain --every 1d --keep 1y',
      'vm restore near --point saved --as old',
      'backup prune /nas --plain',
      'site protect --every 1h --keep 2d,30d',
      `policy apply ${piped({ even: true })}`,
      `policy apply ${piped({ even: false, spare: true })}`,
      'vm create paired --host harbour-1 --image guest',
      'vm protect paired --rpo 0 --replica harbour-2 --detach',
      'vm protect paired --replica harbour-3 --detach',
      'vm stop near',
      'vm delete near --dry-run',
    ])
      await run(line)
  }))

test('a rule that returns with a short --keep asks before it prunes what the earlier rule has left', (t) =>
  simulated(async (stage) => {
    const { ask, run } = deskOf(t, stage)
    await run('vm create near --image guest')
    await run('site protect --every 1h')
    await stage.until('a point', async () => (await ask('point.list', { name: 'near' })).points.length > 0)
    await run('site protect --none --yes')
    await refuses(
      t,
      stage,
      ['vm protect near --every 1h --keep 1h', 'site protect --every 1h --keep 1h'],
      2,
      NEEDS_YES,
    )
  }))

test('no such command takes the bare name of another site, or a part of an id', (t) =>
  simulated(async (stage) => {
    const { ask, run } = deskOf(t, stage)
    await furnish(t, stage)
    for (let rounds = 0; rounds < 4; rounds++) await stage.linger()
    const lines = [...linesOf(DESTROYING).map(withYes), ...ENDING_GUESTS].filter((line) =>
      /VM|PEER/.test(line),
    )
    await refuses(t, stage, named(lines, 'far', 'hill-1'), 8, WITH_SITE)

    const { id } = (await ask('vm.show', { name: 'near' })).vm
    const peer = stage.cluster.host('harbour-3').terms.id
    const { id: point } = await ask('point.show', { name: 'near', point: 'saved' })
    const [backup] = (await ask('backup.list', { path: '/nas', name: 'near' })).backups
    const parts = [
      // Backups and jobs are found by no part of a VM's id.
      ...named(
        lines.filter((line) => !/^(backup|job)|--from/.test(line)),
        id.slice(-8),
        peer.slice(-8),
      ),
      `vm snapshot delete near ${point.slice(-8)} --yes`,
      `vm restore near --point ${point.slice(-8)} --yes`,
      `backup restore /nas near --point ${backup?.id.slice(-8)} --plain --yes`,
      `vm restore near --from /nas --point ${backup?.id.slice(-8)} --plain --yes`,
      `backup prune /nas near --point ${backup?.id.slice(-8)} --plain --yes`,
      `job cancel ${(await ask('job.list'))[0]?.id.slice(-8)} --force --yes`,
      `image rm ${(await ask('image.show', { name: 'data' })).id.slice(0, 12)} --yes`,
      `network delete ${(await ask('network.list'))[0]?.id.slice(-6)} --yes`,
    ]
    await refuses(t, stage, parts, 2, () => 'takes an id only whole')

    t.like(await stage.ask(AT, 'vm.delete', { name: 'far' }), {
      failure: { code: 'NOT_FOUND', elsewhere: ['hill/far'] },
    })
    await run(`vm stop ${(await ask('vm.show', { name: 'far' })).vm.id}`)
    await run('vm delete hill/far --yes')
  }))

test('the same holds for the disks that a VM has left behind', (t) =>
  simulated(async (stage) => {
    const { ask, run } = deskOf(t, stage)
    await run(`vm create far --host ${AT} --image guest`)
    await run('vm move far --to hill --yes')
    await stage.until('the kept copy', async () => (await ask('image.kept')).length === 1)
    await stage.linger()
    const lines = linesOf(AFTER_A_MOVE)
    await refuses(t, stage, named(lines, 'hill/far', ''), 2, NEEDS_YES)
    await refuses(t, stage, named(lines.map(withYes), 'far', ''), 8, WITH_SITE)
    t.is((await ask('image.kept')).length, 1)
  }))

test('deletions of one name, at once or in turn, spare its namesake', (t) =>
  simulated(async (stage) => {
    const { ask, run, type } = deskOf(t, stage)
    for (const site of ['harbour', 'hill']) await run(`vm create web --site ${site} --image guest --yes`)
    await Promise.all(
      ['harbour-1', 'harbour-2', 'harbour-3'].map((peer) => type('vm delete web --yes', peer)),
    )
    await stage.linger()
    t.like(await type('vm delete web --yes'), { code: 8 })
    t.like(await ask('vm.show', { name: 'web' }), { vm: { site: 'hill', state: 'running' } })
  }))

test('the same holds while the other site is lost', (t) =>
  simulated(async (stage) => {
    const { ask } = deskOf(t, stage)
    await furnish(t, stage)
    for (const host of stage.cluster.hostsOf('hill')) host.cutPower()
    for (let rounds = 0; rounds < 24; rounds++) await stage.linger()
    const lines = linesOf(AFTER_A_LOSS)
    await refuses(t, stage, named(lines, 'hill/far', 'hill/hill-1'), 2, NEEDS_YES)
    const queued = [
      'vm stop VM --queue',
      'vm delete VM --queue --yes',
      'vm set VM --remove-disk 1 --queue --yes',
    ]
    const guessing = [...lines.map(withYes).filter((line) => /VM|PEER/.test(line)), ...queued]
    await refuses(t, stage, named(guessing, 'far', 'hill-1'), 8, WITH_SITE)
    t.deepEqual(
      (await ask('job.list')).filter(({ kind }) => kind === 'queued'),
      [],
    )
  }))
