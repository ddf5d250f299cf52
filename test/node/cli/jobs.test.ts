import test from 'ava'
import { ok } from '../../../protocols/outcome.ts'
import type { JobView } from '../../../node/rpc/views.ts'
import { fakeIo, jobView, peerView, refusing, type Replies, served, type, vmView } from './support.ts'

const MIB = 1024 ** 2
const done: JobView = {
  ...jobView,
  state: 'done',
  phase: 'done',
  endedAt: '2026-11-21T12:00:12.500Z',
  doneBytes: 100 * MIB,
  standstillMs: 3_210,
  result: { host: '12D3KooWHill1', vm: jobView.subject, to: 'hill/heron' },
}

/** A job whose news comes in an order that goes back now and then. */
const news: Partial<JobView>[] = [
  { phase: 'preparing' },
  { doneBytes: 10 * MIB, totalBytes: 90 * MIB, bytesPerSecond: 5 * MIB, etaSeconds: 18 },
  { doneBytes: 40 * MIB, totalBytes: 100 * MIB },
  { doneBytes: 30 * MIB, totalBytes: 100 * MIB },
  { doneBytes: 80 * MIB, totalBytes: 95 * MIB },
  { doneBytes: 90 * MIB },
]
const growing: Replies = {
  // Each news is seen four times: a look each 250 ms, news each second.
  'job.show': (_: unknown, call: number) => {
    const at = Math.floor((call - 1) / 4)
    return ok(at < news.length ? { ...jobView, ...news[at] } : done)
  },
}

test('vm move shows its progress, and prints the result', async (t) => {
  const peer = await served(growing)
  const argv = ['vm', 'move', 'web', '--to', 'hill', '--mode', 'cold', '--bwlimit', '40Mbit']
  const said = await type(peer, argv)
  t.is(said.exit, 0)
  t.is(
    said.stdout,
    '  logical          256 MiB\n' +
      '  new data          32 MiB\n' +
      '  compressed        30 MiB\n' +
      '  on the wire       31 MiB\n' +
      '  downtime           3.2 s\n' +
      'moved web to hill/heron in 12.5 s\n',
  )
  t.deepEqual(peer.peer.asked[0], {
    method: 'vm.move',
    params: { name: 'web', to: 'hill', mode: 'cold', bwlimit: 5e6 },
  })
  const shares = [...said.stderr.matchAll(/(\d+) MiB of/g)].map(([, share]) => Number(share))
  t.deepEqual(
    shares,
    shares.toSorted((a, b) => a - b),
  )
  t.regex(
    said.stderr,
    /move web: pulling, 10 MiB of 100 MiB, 5 MiB\/s, 18s left, 31 MiB on the wire, 1 source\n/,
  )
  // 6 s of news: a line a second at most.
  t.true(said.stderr.trimEnd().split('\n').length <= 7, said.stderr)
  t.notRegex(said.stderr, /\r/)
  await peer.end()
})

const STEPS: [Partial<JobView>, line: string][] = [
  [
    { phase: 'seeding', step: { name: 'changes', round: 3, doneBytes: MIB, totalBytes: 8 * MIB } },
    'move web [2/4]: sending changes (round 3), 1 MiB of 8 MiB, 31 MiB on',
  ],
  [{ phase: 'offering', step: null }, 'move web [3/4]: handing over, 31 MiB on'],
  [{ phase: 'uncertain', step: null }, 'move web: waiting to hear whether the destination has it,'],
  [
    {
      kind: 'image-import',
      phase: 'checking',
      step: { name: 'checking', doneBytes: MIB, totalBytes: 4 * MIB },
    },
    'image-import web: checking, 1 MiB of 4 MiB (25%),',
  ],
]

test('progress shows the step, and no 100% before the end', async (t) => {
  for (const [job, line] of STEPS) {
    const running = { ...jobView, doneBytes: 100 * MIB, totalBytes: 100 * MIB, ...job }
    const peer = await served({ 'job.show': (_: unknown, call: number) => ok(call === 1 ? running : done) })
    const { stderr } = await type(peer, ['job', 'watch', jobView.id])
    t.is(stderr.slice(0, line.length), line)
    await peer.end()
  }
})

test('with -o jsonl progress is JSON on stderr, with -o json stdout is the job', async (t) => {
  const peer = await served(growing)
  const lines = await type(peer, ['vm', 'move', 'web', '--to', 'hill', '-o', 'jsonl'])
  const shown = lines.stderr
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as { kind: string; item: JobView })
  t.true(shown.length >= 3 && shown.every(({ kind }) => kind === 'progress'))
  const bytes = shown.map(({ item }) => item.doneBytes)
  t.deepEqual(
    bytes,
    bytes.toSorted((a, b) => a - b),
  )
  t.deepEqual(JSON.parse(lines.stdout), done)
  await peer.end()

  const again = await served({ 'job.show': done })
  const json = await type(again, ['image', 'import', 'debian', './x.raw', '-o', 'json'])
  t.deepEqual((JSON.parse(json.stdout) as { item: unknown }).item, done)
  t.like(again.peer.asked[0], { method: 'image.import', params: { name: 'debian', format: 'auto' } })
  const { path } = { path: '', ...(again.peer.asked[0]?.params as object) }
  t.regex(path, /^\/.*\/x\.raw$/)
  await again.end()
})

test('image import passes the URI of an NBD export unchanged', async (t) => {
  const peer = await served({ 'job.show': done })
  const path = 'nbd+unix:///disk0?socket=/run/x.sock'
  await type(peer, ['image', 'import', 'debian', path, '-o', 'json'])
  t.like(peer.peer.asked[0], { method: 'image.import', params: { path } })
  await peer.end()
})

test('progress is one redrawn line on a terminal, and none with --quiet', async (t) => {
  const peer = await served(growing)
  const io = await type(peer, ['job', 'watch', jobView.id], fakeIo({ stderrTty: true, columns: 40 }))
  t.true(io.stderr.startsWith('\r\u001b[K'))
  t.true(io.stderr.endsWith('\r\u001b[K'))
  t.false(io.stderr.includes('\n'))
  t.true(io.stderr.split('\r\u001b[K').every((text) => text.length < 40))
  await peer.end()
  const quiet = await served(growing)
  t.is((await type(quiet, ['job', 'watch', jobView.id, '-q'])).stderr, '')
  await quiet.end()
})

test('--detach prints only the id of the job', async (t) => {
  const peer = await served()
  const rows = [
    ['vm', 'move', 'web', '--to', 'hill'],
    ['image', 'import', 'x', 'y'],
    ['image', 'export', 'x', 'y'],
    ['image', 'verify', 'x'],
  ]
  for (const argv of rows) t.is((await type(peer, [...argv, '--detach'])).stdout, `${jobView.id}\n`)
  t.false(peer.peer.asked.some(({ method }) => method === 'job.show'))
  await peer.end()
})

test('vm move --dry-run changes nothing', async (t) => {
  const { farPeer, siteView } = await import('./support.ts')
  const peer = await served({
    'site.list': [siteView, { ...siteView, name: 'hill', self: false }],
    'peer.show': farPeer,
  })
  const reads = new Set(['vm.show', 'site.list', 'peer.show', 'vm.forecast'])
  const toSite = await type(peer, ['vm', 'move', 'web', '--to', 'hill', '--dry-run', '-o', 'json'])
  t.like((JSON.parse(toSite.stdout) as { item: object }).item, {
    vm: 'harbour/web',
    from: 'harbour/crane',
    to: 'hill',
    mode: 'cold',
    host: 'heron',
    wireBytes: 31 * MIB,
    seconds: 20.5,
    downtimeSeconds: 7.4,
  })
  const toPeer = await type(peer, ['vm', 'move', 'web', '--to', 'heron', '--dry-run', '--bwlimit', '4MiB'])
  t.regex(toPeer.stdout, /^to: +hill\/heron$/m)
  t.regex(toPeer.stdout, /^limit: +4 MiB\/s$/m)
  t.true(peer.peer.asked.every(({ method }) => reads.has(method)))
  await peer.end()
  const here = await served()
  const said = await type(here, ['vm', 'move', 'web', '--to', 'crane', '--dry-run'])
  t.is(said.exit, 4)
  t.regex(said.stderr, /web cannot move: it already runs on crane/)
  await here.end()
})

test('Ctrl-C detaches: the job goes on, and it is said how to get back', async (t) => {
  const peer = await served()
  const io = fakeIo()
  io.onSleep = (sleeps) => void (sleeps === 2 && io.interrupt())
  const said = await type(peer, ['vm', 'move', 'web', '--to', 'hill'], io)
  t.is(said.exit, 130)
  t.regex(
    said.stderr,
    /Job 01JD000000000000000000JOB1 continues\. To follow it: godwit job watch .*To cancel it: godwit job cancel/,
  )
  t.false(peer.peer.asked.some(({ method }) => method === 'job.cancel'))
  await peer.end()
})

test('a second Ctrl-C cancels the job, and waits for its end', async (t) => {
  let cancelled = false
  const peer = await served({
    'job.cancel': () => {
      cancelled = true
      return ok(jobView)
    },
    'job.show': () => ok(cancelled ? { ...jobView, state: 'cancelled', error: 'cancelled' } : jobView),
  })
  const io = fakeIo()
  io.onSleep = (sleeps) => void ((sleeps === 2 || sleeps === 4) && io.interrupt())
  const said = await type(peer, ['job', 'watch', jobView.id], io)
  t.is(said.exit, 130)
  t.true(cancelled)
  t.regex(said.stderr, /Cancelling\.\nJob .* was cancelled\.\n$/)
  await peer.end()
})

test('a command fails with the failure of its job', async (t) => {
  const failed: JobView = {
    ...jobView,
    state: 'failed',
    code: 'NO_SOURCE',
    error: 'nobody in sight holds 3 chunks',
  }
  const peer = await served({ 'job.show': failed })
  const said = await type(peer, ['image', 'verify', 'x', '-o', 'json'])
  t.is(said.exit, 4)
  t.is(said.stdout, '')
  t.like(JSON.parse(said.stderr.trimEnd().split('\n').at(-1) ?? ''), {
    kind: 'error',
    code: 'NO_SOURCE',
    message: 'nobody in sight holds 3 chunks',
    next: `godwit job show ${jobView.id}`,
  })
  await peer.end()
})

test('a timeout ends the command, not the job', async (t) => {
  const peer = await served()
  const said = await type(peer, ['job', 'watch', jobView.id, '--timeout', '2s'])
  t.is(said.exit, 5)
  t.regex(said.stderr, /continues\. To follow it/)
  await peer.end()
})

test('a command follows a job through a restart of the peer, until the peer does not know it any more', async (t) => {
  const peer = await served({
    'job.show': (_: unknown, call: number) => {
      if (call === 1) return refusing({ code: 'PEER_UNREACHABLE', peer: 'crane', afterMs: 1 })()
      if (call === 2) return refusing({ code: 'STOPPING', peer: 'crane' })()
      return ok(done)
    },
  })
  t.is((await type(peer, ['job', 'watch', jobView.id])).exit, 0)
  // Only a running job is found by the name of its VM.
  await type(peer, ['job', 'watch', 'web'])
  t.deepEqual(peer.peer.asked.slice(-2), [
    { method: 'job.show', params: { name: 'web' } },
    { method: 'job.show', params: { name: jobView.id } },
  ])
  await peer.end()
  const gone = await served({ 'job.show': refusing({ code: 'NOT_FOUND', what: 'job', name: 'x' }) })
  t.is((await type(gone, ['job', 'watch', 'x'])).exit, 8)
  await gone.end()
})

test('--watch prints each change once, continues after a restart of the peer, and exits with 130', async (t) => {
  const { stoppedVm } = await import('./support.ts')
  const answers = [
    [vmView],
    [{ ...vmView, ageMs: 400 }],
    [{ ...vmView, state: 'paused' }, stoppedVm],
    undefined,
    [stoppedVm],
  ]
  const peer = await served({
    'vm.list': (_: unknown, call: number) => {
      const answer = answers[Math.min(call, answers.length) - 1]
      return answer === undefined ? refusing({ code: 'STOPPING', peer: 'crane' })() : ok(answer)
    },
  })
  const io = fakeIo()
  io.onSleep = (sleeps) => void (sleeps === answers.length && io.interrupt())
  const said = await type(peer, ['vm', 'list', '-w'], io)
  t.is(said.exit, 130)
  const changes = said.stdout
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as { change: string; item: { name: string } })
  t.deepEqual(
    changes.map(({ change, item }) => `${change} ${item.name}`),
    ['added web', 'changed web', 'added db', 'removed web'],
  )
  t.is(said.stderr, 'the peer does not answer; trying again\nthe peer answers again\n')
  await peer.end()
})

test('vm move passes its checks on', async (t) => {
  const peer = await served({ 'job.show': done })
  const checks = ['--check', 'tcp:5432', '--check', 'systemctl is-active postgresql']
  await type(peer, ['vm', 'move', 'db', '--to', 'hill', ...checks, '--on-failed-check', 'stay'])
  t.like(peer.peer.asked[0]?.params, {
    checks: ['tcp:5432', 'systemctl is-active postgresql'],
    ifCheckFails: 'stay',
  })
  await peer.end()
})

test('job list names the peers that did not answer', async (t) => {
  const peer = await served({
    'job.list-all': { jobs: [done], missing: ['heron'], omitted: 0 },
  })
  const listed = async (): Promise<unknown> =>
    JSON.parse((await type(peer, ['job', 'list', '--json'])).stdout)
  t.like(await listed(), {
    kind: 'job',
    items: [done],
    warnings: ['jobs may be missing; not heard from: heron'],
  })
  await peer.end()
})

const interrupted: JobView = { ...jobView, phase: 'interrupted', site: 'harbour', recorded: true }
const recordedDone: JobView = { ...done, endedAt: null, recorded: true }
const MOVE = ['vm', 'move', 'web', '--to', 'hill']
const noJob = refusing({ code: 'NOT_FOUND', what: 'job', name: jobView.id })
/** Each look gets the next answer; the last one stays. */
const looks = (...all: (JobView | typeof noJob)[]): Replies => ({
  'job.show': (_: unknown, call: number) => {
    const next = all[Math.min(call, all.length) - 1]
    return typeof next === 'function' ? next() : ok(next)
  },
})
const importing: JobView = { ...jobView, kind: 'image-import', site: 'harbour' }
const late = refusing({ code: 'TIMEOUT', what: 'job.show', afterMs: 5_000 })
const stopping = refusing({ code: 'STOPPING', peer: 'crane' })

const AWAY: [what: string, argv: string[], replies: Replies, exit: number, said: RegExp][] = [
  [
    'a move that goes on',
    MOVE,
    looks(jobView, noJob, interrupted, jobView, done),
    0,
    /goes on when it is back[^]*is reported again[^]*moved web to \S+ in/,
  ],
  [
    'a move whose answers are late',
    MOVE,
    looks(jobView, late, late, late, late, done),
    0,
    /No answer about job[^]*is reported again[^]*moved web to \S+ in/,
  ],
  [
    'a move whose source does not answer for a while',
    MOVE,
    looks(jobView, refusing({ code: 'JOB_UNWATCHED', job: jobView.id, peer: 'crane', meanwhile: '' }), done),
    0,
    /moved web to \S+ in/,
  ],
  [
    'a move that was taken meanwhile',
    MOVE,
    looks(jobView, stopping, noJob, recordedDone),
    0,
    /moved web to hill\/heron; the logs say so/,
  ],
  [
    'a source that stays away',
    [...MOVE, '-q'],
    looks(jobView, interrupted),
    5,
    /harbour\/crane does not report job.*goes on when it is back\n {2}try: godwit job watch 01JD/,
  ],
  [
    'a peer that stays away',
    [...MOVE, '-q'],
    looks(jobView, stopping),
    6,
    /the move goes on.*\n {2}try: godwit job watch 01JD/,
  ],
  [
    'a move whose older peer dies before its mark',
    MOVE,
    looks({ ...jobView, phase: 'reserving', toSite: 'hill', toPeer: '' }, stopping, noJob),
    1,
    /is back[^]*restarted before it began\n {2}try: godwit vm move \S+ --to hill again/,
  ],
  [
    'checks that nobody has made',
    [...MOVE, '--check', 'tcp:22'],
    looks(jobView, recordedDone),
    1,
    /has moved to hill\/heron, but was not checked/,
  ],
  [
    'an import that has ended with an older peer',
    ['image', 'import', 'x', 'y'],
    looks(importing, noJob),
    8,
    /ended with a restart of its peer.*\n {2}try: the same command again/,
  ],
  [
    'an import on a peer that is cut off',
    ['job', 'watch', jobView.id],
    { ...looks(importing, noJob), 'peer.show': { ...peerView, connected: false } },
    5,
    /goes on if that peer is only cut off/,
  ],
  [
    'a cancel that is carried out',
    ['job', 'cancel', 'web'],
    { ...looks(jobView, { ...jobView, state: 'cancelled' }), 'job.cancel': jobView },
    0,
    /state: +cancelled/,
  ],
  [
    'a cancel that comes too late',
    ['job', 'cancel', 'web'],
    { ...looks(jobView, done), 'job.cancel': jobView },
    4,
    /is done; it cannot be cancelled/,
  ],
  [
    'a drain that has left a VM',
    ['peer', 'drain', 'crane', '--move-vms'],
    { 'vm.list': [], 'peer.drain': { ...peerView, holds: ['late'] } },
    4,
    /harbour\/crane still has VMs: late/,
  ],
  [
    'a deletion that waits for its host',
    ['vm', 'delete', 'web', '--yes'],
    { 'vm.delete': { id: 'x', name: 'web', waitsFor: 'heron' } },
    5,
    /deletion of web is recorded, but its host heron.*\n.*vm delete web --force/,
  ],
  [
    'a new VM whose host is lost',
    ['vm', 'create', 'web', '--image', 'x'],
    { 'vm.show': { vm: { ...vmView, hostState: 'unreachable' } } },
    5,
    /start of harbour\/web is recorded/,
  ],
]

for (const [what, argv, replies, exit, text] of AWAY)
  test(`the exit status tells what happened: ${what}`, async (t) => {
    const peer = await served(replies)
    const io = fakeIo()
    // Looks of 5 s each, so that the long waits take few of them.
    const said = await type(peer, argv, Object.assign(io, { sleep: io.sleep.bind(io, 5_000) }))
    t.is(said.exit, exit)
    t.regex(said.stderr + said.stdout, text)
    await peer.end()
  })
