/** What the commands on groups and on peers that go ask of the peer, and when they ask the person first. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { Failure } from '../../../protocols/errors.ts'
import { runCli } from '../../../node/cli/program.ts'
import { fakeIo, health, peerView, refusing, type Replies, served, stoppedVm } from './support.ts'

async function type(t: ExecutionContext, argv: string[], replies: Replies = {}, io = fakeIo()) {
  const { end, peer, socket } = await served(replies)
  t.teardown(end)
  const exit = await runCli([...argv, '--socket', socket], io)
  return { exit, out: io.stdout, err: io.stderr, asked: peer.asked }
}

const silent = [health[0], { ...health[1], verdict: 'silent' as const }]

test('raft health without a quorum shows what it can, says who is missing, and ends with 4', async (t) => {
  const said = await type(t, ['raft', 'health'], { 'raft.health': silent })
  t.is(said.exit, 4)
  t.regex(said.out, /^PEER .*\ncrane .*\nheron .* silent /)
  t.regex(
    said.err,
    /group mesh has no quorum: of its 2 voters, these are unreachable: heron\n {2}try: .*raft recover --group mesh --dry-run/,
  )
})

test('raft health does not offer an empty copy for a recovery', async (t) => {
  const copy = (peer: string, match: number) => ({
    ...health[1],
    kind: 'copy',
    verdict: 'behind',
    peer,
    match,
  })
  const said = await type(t, ['raft', 'health'], {
    'raft.health': [...silent, copy('tern', 0), copy('mast', 7)],
  })
  t.regex(said.err, /has the log: crane or mast$/m)
})

test('raft health without a quorum is one line on stderr with -o json', async (t) => {
  const said = await type(t, ['raft', 'health', '--group', 'mesh', '-o', 'json'], { 'raft.health': silent })
  t.is(said.exit, 4)
  t.is(said.out, '')
  t.like(JSON.parse(said.err), { kind: 'error', code: 'NO_QUORUM', exit: 4, details: { missing: ['heron'] } })
})

test('a joint configuration needs both majorities, and learners none', async (t) => {
  const [well, other] = health
  const gone = { ...other, verdict: 'unreachable' as const }
  const rows: [members: unknown[], exit: number][] = [
    [[well, { ...gone, kind: 'learner' }], 0],
    [[well, { ...gone, kind: 'outgoing' }], 4],
    [[well, well, gone], 0],
    [[well, gone, gone], 4],
  ]
  for (const [members, exit] of rows) {
    t.is((await type(t, ['raft', 'health'], { 'raft.health': members })).exit, exit)
  }
})

const asks: [argv: string[], method: string, params: object][] = [
  [['raft', 'health'], 'raft.health', { group: 'mesh', askCopies: true }],
  [['raft', 'health', '--group', 'site/hill'], 'raft.health', { group: 'site/hill', askCopies: true }],
  [
    ['raft', 'transfer', '--group', 'site', '--to', 'heron', '--dry-run'],
    'raft.transfer',
    { group: 'site', to: 'heron', dryRun: true },
  ],
  [
    ['raft', 'snapshot', 'save', 'a.snap'],
    'raft.snapshot.save',
    { group: 'mesh', path: join(tmpdir(), 'a.snap') },
  ],
  [['peer', 'drain', 'self', '--undo'], 'peer.drain', { name: 'self', undo: true, dryRun: false }],
  [['peer', 'remove', 'heron', '--dry-run'], 'peer.remove', { name: 'heron', force: false, dryRun: true }],
  [['peer', 'rm', 'heron', '--force', '-y'], 'peer.remove', { name: 'heron', force: true, dryRun: false }],
  [['leave', '--yes'], 'peer.remove', { name: 'self', force: false, dryRun: false }],
]
for (const [argv, method, params] of asks) {
  test(`godwit ${argv.join(' ')} asks ${method}`, async (t) => {
    const { asked, exit, err } = await type(t, argv)
    t.is(exit, 0, err)
    t.deepEqual(asked, [{ method, params } as never])
  })
}

for (const argv of [['peer', 'remove', 'heron'], ['leave']]) {
  test(`godwit ${argv.join(' ')} needs --yes where nobody can be asked`, async (t) => {
    const said = await type(t, argv)
    t.is(said.exit, 2)
    t.regex(said.err, /needs --yes when it is not typed on a terminal/)
    t.deepEqual(said.asked, [])
  })

  test(`godwit ${argv.join(' ')} asks on a terminal, and takes no for an answer`, async (t) => {
    const said = await type(t, argv, {}, fakeIo({ stdinTty: true, stderrTty: true, stdin: 'n' }))
    t.is(said.exit, 1)
    t.deepEqual(said.asked, [])
  })
}

test('peer remove refuses a peer with VMs, and names the commands to move or leave them', async (t) => {
  const failure: Failure = { code: 'PEER_IN_USE', peer: 'heron', vms: ['db', 'web'] }
  const said = await type(t, ['peer', 'remove', 'heron', '--yes'], { 'peer.remove': refusing(failure) })
  t.is(said.exit, 4)
  t.regex(
    said.err,
    /heron still has VMs: db, web\n {2}try: godwit peer drain heron --move-vms; godwit peer remove heron --force/,
  )
})

test('a removal that is refused after a round of its hand-over says that the peer stays drained', async (t) => {
  const busy = refusing({ code: 'HANDING_OVER', peer: 'heron' })
  const refused = refusing({ code: 'LAST_COPIES', peer: 'heron', copies: ['the image till'], why: 'no room' })
  const said = await type(t, ['peer', 'remove', 'heron', '--yes'], {
    'peer.remove': (_: unknown, call: number) => (call === 1 ? busy() : refused()),
  })
  t.is(said.exit, 4)
  t.regex(said.err, /heron stays drained; godwit peer drain heron --undo/)
})

test('peer remove --force names the VMs that stay, and how to admit the peer again', async (t) => {
  const said = await type(t, ['peer', 'remove', 'heron', '--force', '--yes'])
  t.regex(said.err, /warning: these VMs of heron are left without a host: web, db/)
  t.regex(said.err, /godwit token create, then godwit join on heron/)
})

test('peer drain names the VMs that stay', async (t) => {
  const drained = { ...peerView, draining: true, holds: ['web'] }
  const { asked, err } = await type(t, ['peer', 'drain', 'crane'], { 'peer.drain': drained })
  t.deepEqual(asked as unknown[], [
    { method: 'peer.drain', params: { name: 'crane', undo: false, dryRun: false } },
  ])
  t.regex(
    err,
    /crane gets no new VMs, but still has web.*\. To empty it: godwit peer drain harbour\/crane --move-vms/,
  )
})

test('raft transfer needs --to', async (t) => {
  const said = await type(t, ['raft', 'transfer'])
  t.is(said.exit, 2)
  t.regex(said.err, /--to is missing/)
})

test('a group without a leader is marked as stale, with a warning', async (t) => {
  const lost = { ...stoppedVm, ageMs: 12_400, stale: true, name: 'lost' }
  const said = await type(t, ['vm', 'list', '-o', 'json'], { 'vm.list': [lost] })
  t.is(said.exit, 0)
  t.like(JSON.parse(said.out), { staleMs: 12_400, warnings: ['1 of 1 are 13 s old and may have changed'] })
  t.is(said.err, 'warning: 1 of 1 are 13 s old and may have changed\n')
})

test('offline commands refuse a folder without a mesh, and do not change it', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-offline-'))
  t.teardown(() => rmSync(folder, { recursive: true, force: true }))
  const io = fakeIo()
  t.is(await runCli(['raft', 'recover', '--data-dir', folder, '--yes', '-o', 'json'], io), 2)
  t.like(JSON.parse(io.stderr), { code: 'DATA_MISSING' })
})
