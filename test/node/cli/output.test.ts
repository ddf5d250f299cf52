import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { COMMANDS } from '../../../node/cli/commands.ts'
import { render } from '../../../node/cli/output/formats.ts'
import { envelope } from '../../../node/endpoints/control/envelope.ts'
import { OPERATIONS } from '../../../node/rpc/operations.ts'
import type { VmView } from '../../../node/rpc/views.ts'
import { long } from '../../tier.ts'
import {
  type FakeIo,
  fakeIo,
  groupView,
  jobView,
  refusing,
  served,
  statusView,
  stoppedVm,
  type,
  vmView,
} from './support.ts'

// eslint-disable-next-line no-control-regex
const ANSI = /\u001b/
const peer = await served()
test.after.always(() => peer.end())

test('tables have these columns', async (t) => {
  const rows: [argv: string[], stdout: string][] = [
    [
      ['vm', 'list'],
      'NAME   SITE      HOST    STATE            WANTED    CPUS    MEMORY   AGE   SEEN      WHY\n' +
        'web    harbour   crane   running          running      2     2 GiB   3d    now\n' +
        'db     harbour   crane   failed (stale)   running      2   512 MiB   3d    61s ago   QEMU ended: no room\n',
    ],
    [
      ['peer', 'ls', '-c', 'name,state,rtt,seen'],
      'NAME     STATE             RTT   SEEN\ncrane*   alive          0.0 ms   now\nheron    unreachable   41.3 ms   never (stale)\n',
    ],
    [['site', 'list', '-o', 'table,noheader'], 'harbour*   2 of 2   1 of 2   2 GiB   46.9 GiB   now\n'],
    [
      ['raft', 'list'],
      'GROUP   ROLE     TERM   LEADER   VOTERS   LEARNERS   COMMIT   APPLIED   LAG   SEEN\n' +
        'mesh    leader      3   crane    crane    heron          42        42     0   now\n',
    ],
    [
      ['raft', 'health'],
      'PEER    KIND    ROLE       VERDICT   MATCH   LAG   CONTACT       RTT   SEEN\n' +
        'crane   voter   leader     well         42     0       now    0.0 ms   now\n' +
        'heron   voter   follower   behind       30    12    3s ago   41.3 ms   now\n',
    ],
    [['raft', 'health', '-o', 'name'], 'crane\nheron\n'],
    [['raft', 'transfer', '--to', 'heron'], 'group:  mesh\nfrom:   crane\nto:     heron\nterm:   4\n'],
    [['raft', 'snapshot', 'save', '/tmp/x.snap', '-o', 'name'], '/tmp/x.snap\n'],
    [
      ['peer', 'remove', 'heron', '--yes'],
      'peer:        heron\norphans:     web,db\nleaderless:  -\nid:          12D3KooWHill1\n',
    ],
    [['leave', '--dry-run', '-o', 'name'], 'heron\n'],
    [['peer', 'drain', 'self', '-o', 'name'], 'harbour/crane\n'],
    [
      ['raft', 'list', '-o', 'csv', '-c', 'group,generation,missing'],
      'group,generation,missing\r\nmesh,0,\r\n',
    ],
    [
      ['job', 'list'],
      'ID                           KIND   SUBJECT   PEER    STATE     PHASE     DONE     WIRE   STARTED   ERROR\n' +
        '01JD000000000000000000JOB1   move   web       crane   running   pulling     0%   31 MiB   now\n',
    ],
    [
      ['token', 'list'],
      'ID                           SITE   STATE   EXPIRES   USED BY   SEEN   ROLE   NAME\n01JD0000000000000000TOKEN1   hill   open    in 3h               now    peer   -\n',
    ],
    [
      ['image', 'show', 'debian-12'],
      'name:       debian-12\nid:         abababababab\nsize:       4 GiB\ndata:       900 MiB\nhere:       all\nheld:       300 MiB\npinned:     yes\nused by:    web,db\nseen:       now\nchunks:     3600\nmissing:    0\nsite:       harbour\nkept for:   vm web,pin\npublished:  -\nkind:       disk\narch:       -\ndigest:     -\ncopies:     -\nkeepers:    -\n',
    ],
    [
      ['image', 'pull', 'debian-12', '--dry-run'],
      'image:      debian-12\nsize:       4 GiB\nto fetch:   900 MiB\nwhole:      300 MiB\nwire:       20 MiB\nchunks:     3600\nby blocks:  3600\nnowhere:    0\n' +
        'blocks: for 3600 of 3600 chunks only new blocks are sent\n' +
        'estimate: extrapolated for 1200 of them; it may be off by a tenth\n' +
        'links:\n  harbour: 20 MiB from 2 peers, far\nasked: 1 MiB sent and received for this plan\n',
    ],
    [['vm', 'plan'], 'VM   OPERATION   WHY\ndb   start       wanted running, is stopped\n'],
    [['vm', 'logs', 'web'], 'boot\ntick 1\n'],
    [['vm', 'list', '-o', 'name'], 'harbour/web\nharbour/db\n'],
    [
      ['vm', 'list', '-o', 'csv', '-c', 'name,memory,why'],
      'name,memory,why\r\nweb,2147483648,\r\ndb,536870912,QEMU ended: no room\r\n',
    ],
    [['vm', 'list', '-o', 'csv,noheader', '-c', 'cpus'], '2\r\n2\r\n'],
    // A network file of the simulator names such a table.
    [['peer', 'list', '--round-trips', '-o', 'csv'], 'from,to,ms,loss\r\nharbour,hill,41.3,0.2%\r\n'],
  ]
  for (const [argv, stdout] of rows) {
    const said = await type(peer, argv)
    t.is(said.exit, 0, said.stderr)
    t.is(said.stdout, stdout)
  }
})

test('on a terminal lists fit its width: less important columns are left out, then long texts are cut', async (t) => {
  const rows: [columns: number, stdout: string][] = [
    [
      80,
      'NAME   SITE      HOST    STATE            SEEN      WHY\n' +
        'web    harbour   crane   running          now\n' +
        'db     harbour   crane   failed (stale)   61s ago   QEMU ended: no room\n',
    ],
    [40, 'NAME   STATE            WHY\nweb    running\ndb     failed (stale)   QEMU ended: no …\n'],
  ]
  for (const [columns, stdout] of rows) {
    const io = (): FakeIo => fakeIo({ stdoutTty: true, columns, env: { NO_COLOR: '1' } })
    t.is((await type(peer, ['vm', 'list'], io())).stdout, stdout)
    t.regex((await type(peer, ['vm', 'list', '-o', 'wide'], io())).stdout, /MEMORY.* EPOCH/)
  }
})

test('every command prints the same JSON envelope', async (t) => {
  const reads = COMMANDS.filter((command) => 'method' in command)
  t.true(reads.length >= 12)
  for (const command of reads) {
    if (!('method' in command)) continue
    const argv = [...command.name.split(' '), ...(command.arguments ?? []).map(() => 'web'), '-o', 'json']
    const said = await type(peer, argv)
    t.is(said.exit, 0, said.stderr)
    const { asOf, item, items, kind, schema, staleMs, warnings } = JSON.parse(said.stdout)
    t.is(schema, 1)
    t.is(kind, OPERATIONS[command.method].kind)
    t.regex(asOf, /^\d{4}-\d\d-\d\dT[\d:.]+Z$/)
    t.true(staleMs >= 0 && Array.isArray(warnings))
    t.notThrows(() => OPERATIONS[command.method].answer.parse(items ?? item), command.name)
  }
})

test('--json is the same as -o json, and selects the schema', async (t) => {
  for (const flag of ['--json', '--json=1', '--output=json']) {
    t.is((JSON.parse((await type(peer, ['vm', 'list', flag])).stdout) as { kind: string }).kind, 'vm')
  }
  const said = await type(peer, ['vm', 'list', '--json=2'])
  t.is(said.exit, 2)
  t.like(JSON.parse(said.stderr), { code: 'USAGE', message: '--json=2: the only version of the schema is 1' })
})

test('jsonl prints a line for each item, yaml the envelope', async (t) => {
  const lines = (await type(peer, ['vm', 'list', '-o', 'jsonl'])).stdout.trimEnd().split('\n')
  t.deepEqual(JSON.parse(lines[0] ?? ''), vmView)
  t.is(lines.length, 2)
  const yaml = (await type(peer, ['vm', 'show', 'web', '-o', 'yaml'])).stdout
  t.regex(yaml, /^schema: 1\nkind: vm-detail\nitem:\n  vm:\n    id: /)
})

test('lists are filtered, sorted and cut into pages', async (t) => {
  const names = async (...argv: string[]): Promise<string> =>
    (await type(peer, ['vm', 'list', '-o', 'csv,noheader', '-c', 'name', ...argv])).stdout
      .replaceAll('\r\n', ' ')
      .trim()
  const rows: [argv: string[], names: string][] = [
    [['--filter', 'state=running'], 'web'],
    [['--filter', 'state!=running'], 'db'],
    [['--filter', 'state=running,failed', '--filter', 'cpus=2'], 'web db'],
    [['--filter', 'hostId=12D3KooWHarbour1'], 'web db'],
    [['--sort-by', 'memory'], 'db web'],
    [['--sort-by', '-memory'], 'web db'],
    [['--sort-by', 'name'], 'db web'],
    [['--sort-by', 'cpu-seconds'], 'web db'],
    [['--sort-by', '-cpu-seconds'], 'web db'],
    [['--limit', '1'], 'web'],
  ]
  for (const [argv, wanted] of rows) t.is(await names(...argv), wanted, argv.join(' '))

  const first = await type(peer, ['vm', 'list', '--limit', '1', '-o', 'json'])
  const { nextPageToken } = JSON.parse(first.stdout) as { nextPageToken: string }
  t.is(await names('--page-token', nextPageToken), 'db')
  t.regex(first.stderr, /more items follow/)
})

test('--label selects items, and is refused for images', async (t) => {
  t.regex((await type(peer, ['vm', 'list', '-l', 'disk=ssd'])).stdout, /^(?!.*web)/s)
  const said = await type(peer, ['image', 'list', '-l', 'disk=ssd'])
  t.is(said.exit, 2)
  t.regex(said.stderr, /--label for this list is not supported/)
})

/** Each with the words that type it: a path will also do for the name of a VM. */
const LISTS = COMMANDS.filter(({ lists }) => lists === true).map(({ name, arguments: given = [] }) => ({
  name,
  words: [...name.split(' '), ...given.flatMap(({ optional }) => (optional === true ? [] : ['/x']))],
}))

test('every list refuses a misspelt key, also when it is empty', async (t) => {
  const lists = Object.entries(OPERATIONS).filter(([, { answer }]) => 'element' in answer)
  const empty = await served({
    ...Object.fromEntries(lists.map(([method]) => [method, []])),
    'job.list-all': { jobs: [], missing: [], omitted: 0 },
  })
  t.teardown(() => empty.end())
  for (const { name, words } of LISTS)
    for (const flags of [
      ['--filter', 'stat=running'],
      ['--sort-by', 'stat'],
    ]) {
      const { exit, stderr } = await type(empty, [...words, ...flags])
      t.is(exit, 2, name)
      t.regex(stderr, /no column or field stat;/, name)
    }
  const exitOf = async (line: string, at = empty): Promise<number> => (await type(at, line.split(' '))).exit
  t.is(await exitOf('job list --watch --filter stat=running'), 2)
  t.is(await exitOf('events --follow --filter stat=running'), 2)
  t.is(await exitOf('history -o json --filter kind=vm'), 2)
  t.is(await exitOf('image list --label disk=ssd'), 2)
  t.is(await exitOf('vm list --label disk=ssd --filter hostId=x'), 0)
  t.is(await exitOf('job list --filter state=failed --filter stat=running', peer), 2)
  // A field that the items of this answer lack.
  t.is(await exitOf('job list --filter toSite=hill', peer), 0)
})

test('no list ignores --watch', async (t) => {
  for (const { name, words } of LISTS) {
    const { exit } = await type(peer, [...words, '--watch', '--timeout', '1s'])
    t.is(
      exit,
      ['history', 'capacity', 'usage', 'audit verify', 'image catalog', 'mesh list'].includes(name) ? 2 : 5,
      name,
    )
  }
})

test('an unknown column or format is refused with the known ones', async (t) => {
  const rows: [argv: string[], said: RegExp][] = [
    [['--filter', 'colour=red'], /no column or field colour; use name, site, host/],
    [['--filter', 'state'], /--filter state: write key=value/],
    [['--sort-by', 'colour'], /no column or field colour/],
    [['-c', 'name,colour'], /no column colour; use name/],
    [['--limit', '0'], /--limit 0: write a number of 1 or more/],
    [['--page-token', 'x'], /--page-token: the list has changed/],
    [['-o', 'xml'], /-o xml: use table, wide, json, jsonl, yaml, csv, name/],
    [['--timeout', 'soon'], /--timeout soon: write a duration/],
    [['--label', 'ssd'], /--label ssd: write label=value/],
  ]
  for (const [argv, wanted] of rows) {
    const said = await type(peer, ['vm', 'list', ...argv])
    t.is(said.exit, 2)
    t.regex(said.stderr, wanted)
    t.is(said.stdout, '')
  }
})

long('off a terminal nothing is ANSI; on one, NO_COLOR and --no-color keep it so', async (t) => {
  // A command would follow a running job for a day.
  const peer = await served({ 'job.show': { ...jobView, state: 'done' } })
  t.teardown(() => peer.end())
  const folder = mkdtempSync(join(tmpdir(), 'godwit-output-'))
  t.teardown(() => rmSync(folder, { recursive: true, force: true }))
  for (const { name, arguments: words = [] } of COMMANDS) {
    if (
      ['up', 'ui', 'join', 'init', 'completion', 'vm move', 'job watch'].includes(name) ||
      name.startsWith('image')
    )
      continue
    // Some commands work on the data folder, which must not be that of this host.
    const io = fakeIo({ env: { HOME: '/', GODWIT_DATA_DIR: folder } })
    const said = await type(peer, [...name.split(' '), ...words.map(() => 'web')], io)
    t.notRegex(said.stdout + said.stderr, ANSI, name)
  }
  const terminal = { stdoutTty: true, stderrTty: true }
  t.regex((await type(peer, ['vm', 'list'], fakeIo(terminal))).stdout, ANSI)
  t.notRegex((await type(peer, ['vm', 'list', '--no-color'], fakeIo(terminal))).stdout, ANSI)
  const env = { HOME: '/', NO_COLOR: '1' }
  t.notRegex((await type(peer, ['vm', 'list'], fakeIo({ ...terminal, env }))).stdout, ANSI)
})

test('what a guest or another peer writes does not reach the terminal as it is', async (t) => {
  const io = fakeIo({ stdoutTty: true })
  t.notRegex((await type(peer, ['vm', 'logs', 'web'], io)).stdout, ANSI)
  t.notRegex((await type(peer, ['vm', 'list', '-o', 'csv'], fakeIo({ stdoutTty: true }))).stdout, ANSI)
  t.is(
    (
      JSON.parse((await type(peer, ['vm', 'logs', 'web', '-o', 'json'])).stdout) as {
        item: { lines: string[] }
      }
    ).item.lines[0],
    '\u001b[2Jboot',
  )
  const obeyed = /[^\P{Cc}\t\r\n]|\p{Bidi_Control}/u
  for (const format of ['table', 'wide', 'csv', 'json', 'jsonl', 'yaml']) {
    const { stdout } = await type(peer, ['vm', 'list', '-o', format])
    t.regex(stdout, /QEMU ended/, format)
    t.notRegex(stdout, obeyed, format)
  }
  // A program is given what was written, to the last character.
  const { stdout } = await type(peer, ['vm', 'list', '-o', 'json', '--filter', 'name=db'])
  t.is((JSON.parse(stdout) as { items: VmView[] }).items[0]?.why, stoppedVm.why)
  t.regex(
    (await type(peer, ['vm', 'list', '-o', 'yaml'])).stdout,
    /why: "QEMU ended: \\u009b31mno\\u202e room/,
  )
})

test('YAML keeps text as text, also for readers of YAML 1.1', async (t) => {
  const output = { format: 'yaml', header: true, colour: false, columns: undefined, nowMs: 0 } as const
  for (const text of ['on', 'no', '0x1f', '010', '1_0', '52:54:00:12:34:56', '2024-01-01', 'null', '1.10'])
    t.regex(await render(envelope('vm', { name: text }, ''), output), new RegExp(`name: "${text}"`))
  t.regex(await render(envelope('vm', { name: 'web' }, ''), output), /name: web\n/)
})

test('a spreadsheet is given text as text, and numbers as numbers', async (t) => {
  const cells: [value: string | number, cell: string][] = [
    ['=1+1', "'=1+1"],
    ['+1;DDE("x")', `"'+1;DDE(""x"")"`],
    ['-2+3', "'-2+3"],
    ['@SUM(A1)', "'@SUM(A1)"],
    ['\t=1', "'\t=1"],
    ['\r=1', "'=1"],
    ['-', '-'],
    ['-5', '-5'],
    [-5, '-5'],
    ['a=1', 'a=1'],
  ]
  for (const [value, cell] of cells) {
    const item = { key: 'labels', value }
    const output = { format: 'csv', header: false, colour: false, columns: 'value', nowMs: 0 } as const
    t.is(await render(envelope('setting', [item], ''), output), `${cell}\r\n`)
  }
})

test('stale values are marked, with a warning unless --quiet', async (t) => {
  const said = await type(peer, ['vm', 'list'])
  t.regex(said.stdout, /failed \(stale\)/)
  t.is(said.stderr, 'warning: 1 of 2 are 61 s old and may have changed\n')
  t.is((await type(peer, ['vm', 'list', '-q'])).stderr, '')
})

test('status names unreachable voters, and a log that cannot be written', async (t) => {
  const group = { ...groupView, leader: '', missing: ['heron', 'stork'], ageMs: 44_000 }
  const unwritable = 'no room left on the disk of /srv'
  const troubled = await served({
    status: { ...statusView, groups: [group, { ...groupView, group: 'site/hill', unwritable }] },
  })
  t.regex(
    (await type(troubled, ['status'])).stdout,
    /mesh \S+, no leader for 44s, unreachable: heron stork; site\/hill \S+, led by \S+, CANNOT WRITE: no room left on the disk of \/srv\n/,
  )
  await troubled.end()
})

test('a token for a viewer has a name, or admits a machine to a scope', async (t) => {
  const said = await type(peer, [
    'token',
    'create',
    '--role',
    'viewer',
    '--name',
    'prometheus',
    '--expiry',
    '90d',
  ])
  t.is(said.stdout, 'gwview1.SECRET\n')
  t.regex(said.stderr, /until godwit token revoke prometheus/)
  const params = { name: 'prometheus', expiryMs: 90 * 86_400_000 }
  t.deepEqual(peer.peer.asked.at(-1), { method: 'token.create-viewer', params })
  t.is((await type(peer, ['token', 'create', '--role', 'viewer', '--site', 'hill'])).exit, 0)
  t.like(peer.peer.asked.at(-1), {
    method: 'token.create-operator',
    params: { rights: { role: 'viewer', site: 'hill' } },
  })
  t.is((await type(peer, ['token', 'create', '--name', 'x'])).exit, 2)
})

test('status begins with what is wrong and what to type, in a table only', async (t) => {
  t.true(
    (await type(peer, ['status'])).stdout.startsWith(
      '!! Site hill is cut off, for 2 min\n   Neither of its 2 hosts answers: most likely its line.\n' +
        '   To see the addresses to try:\n     godwit peer list --filter site=hill -o wide\n\nharbour/crane sees ',
    ),
  )
  t.regex((await type(peer, ['status', '-o', 'csv'])).stdout, /^peer,/)
  const { problems, ...ofOneScope } = statusView
  const scoped = await served({ status: ofOneScope })
  t.regex((await type(scoped, ['status'])).stdout, /^peer: /)
  await scoped.end()
  const well = await served({ status: { ...statusView, cutOffFrom: [], problems: problems.slice(1) } })
  t.regex((await type(well, ['status'])).stdout, /^All is well\.\n\nharbour\/crane sees /)
  await well.end()
  const young = await served({
    status: { ...statusView, cutOffFrom: ['hill'], problems: [], stale: true, ageMs: 4_000 },
  })
  const said = await type(young, ['status'])
  t.regex(said.stdout, /^No problem is known, but no peer of hill answers so far/)
  t.is(said.stderr, 'warning: parts of this are 4 s old and may have changed\n')
  await young.end()
})

test('token create prints only the token to stdout', async (t) => {
  const said = await type(peer, ['token', 'create', '--site', 'hill', '--expiry', '10m'])
  t.is(said.stdout, 'gdw1-SECRET\n')
  t.notRegex(said.stderr, /SECRET/)
  t.deepEqual(peer.peer.asked.at(-1), { method: 'token.create', params: { site: 'hill', expiryMs: 600_000 } })
})

test('vm show --user-data prints only the unchanged user data to stdout', async (t) => {
  const said = await type(peer, ['vm', 'show', 'web', '--user-data'])
  t.is(said.stdout, '#cloud-config\npassword: x')
})

test('a failure with -o json is one line on stderr, and nothing on stdout', async (t) => {
  const failing = await served({ 'vm.start': refusing({ code: 'NOT_FOUND', what: 'vm', name: 'web' }) })
  const said = await type(failing, ['vm', 'start', 'web', '-o', 'json'])
  t.is(said.exit, 8)
  t.is(said.stdout, '')
  t.deepEqual(JSON.parse(said.stderr), {
    schema: 1,
    kind: 'error',
    code: 'NOT_FOUND',
    exit: 8,
    message: 'no vm named web',
    peer: 'crane',
    next: 'godwit vm list',
    details: { what: 'vm', name: 'web' },
  })
  t.is(said.stderr.trimEnd().split('\n').length, 1)
  await failing.end()
})
