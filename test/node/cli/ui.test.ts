/** The server of `godwit ui`, without a browser. test/drills/first-minutes.test.ts has Chromium. */
import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import test, { type ExecutionContext } from 'ava'
import { WebSocket } from 'ws'
import { COMMANDS } from '../../../node/cli/commands.ts'
import { ACTIONS, type Action, type Order, type Report } from '../../../node/cli/ui/page/actions.ts'
import { ok } from '../../../protocols/outcome.ts'
import { fakeIo, jobView, served, type } from './support.ts'

async function open(t: ExecutionContext, replies: object = { 'job.show': { ...jobView, state: 'done' } }) {
  const peer = await served(replies)
  const printed = Promise.withResolvers<string>()
  const io = fakeIo({ out: printed.resolve })
  const ended = type(peer, ['ui'], io)
  t.teardown(async () => {
    io.interrupt()
    await ended
    await peer.end()
  })
  const first = new URL(await printed.promise)
  const ask = async (path: string, headers: Record<string, string> = {}) => {
    const [answer] = (await once(get(new URL(path, first), { headers }), 'response')) as [IncomingMessage]
    return { status: answer.statusCode, headers: answer.headers, text: (await answer.toArray()).join('') }
  }
  const { location: path = '', 'set-cookie': [setCookie = ''] = [] } = (await ask(first.href)).headers
  const own = { cookie: setCookie.split(';')[0] ?? '', origin: first.origin }
  const run = (order: Order, headers: Record<string, string> = own, answer = 'no') =>
    new Promise<Report[]>((resolve, reject) => {
      const socket = new WebSocket(`ws://${first.host}${path}run?${new URLSearchParams(order).toString()}`, {
        headers,
      })
      const reports: Report[] = []
      if (answer === 'cancel') socket.on('open', () => socket.send(answer))
      socket.on('error', reject).on('close', () => resolve(reports))
      socket.on('message', (data: Buffer) => {
        reports.push(JSON.parse(data.toString()) as Report)
        if (reports.at(-1)?.kind === 'question') socket.send(answer)
      })
    })
  const changes = (method: string) => peer.peer.asked.filter((each) => each.method === method)
  return { ask, changes, first, own, path, run, setCookie }
}

test('the secret works once, and every later request needs the cookie, the host and the origin', async (t) => {
  const { ask, changes, first, own, path, run, setCookie } = await open(t)
  t.regex(setCookie, new RegExp(`; Path=${path}; HttpOnly`))
  const page = await ask(path, own)
  t.regex(page.text, /Create a VM/)
  t.regex(String(page.headers['content-security-policy']), /default-src 'none'.*frame-ancestors 'none'/)
  t.regex((await ask(first.href)).text, /This address was used/)
  const others = [
    {},
    { ...own, cookie: 'godwit=guess' },
    { ...own, origin: 'http://127.0.0.1:1' },
    { ...own, host: 'rebound.example' },
  ]
  for (const headers of others) {
    for (const file of ['', 'live', 'lib/xterm/lib/xterm.mjs'])
      t.is((await ask(path + file, headers)).status, 403)
    await t.throwsAsync(run({ action: 'start', subject: 'web' }, headers), { message: /403/ })
  }
  await t.throwsAsync(run({ action: 'start', subject: 'web' }, { cookie: own.cookie }), { message: /403/ })
  for (const other of ['/', '/?secret=', '/?secret=guess', '/live']) t.is((await ask(other, own)).status, 403)
  t.deepEqual(changes('vm.start'), [])
  for (const [file, status] of [
    ['novnc/core/rfb.js', 200],
    ['fit/lib/addon-fit.mjs', 200],
    ['xterm/..%2f..%2fws/index.js', 404],
  ] as const)
    t.is((await ask(`${path}lib/${file}`, own)).status, status)
})

test('an order runs the command of its row, and no other', async (t) => {
  const { changes, run } = await open(t)
  t.like((await run({ action: 'kill', subject: 'hill/web; reboot' })).at(-1), { kind: 'exit', code: 0 })
  t.like(changes('vm.stop'), [{ params: { name: 'hill/web; reboot', kill: true } }])
  for (const order of [
    { action: 'constructor' },
    { action: 'start', subject: '--force' },
    { action: 'create', name: 'a', image: ' -f' },
  ])
    t.like((await run(order)).at(-1), { kind: 'exit', code: 2 })
  t.deepEqual([changes('vm.start'), changes('vm.create')], [[], []])
})

test('a command asks the page as it would a terminal', async (t) => {
  const { changes, own, run } = await open(t)
  const order = { action: 'revert', subject: 'harbour/web', snapshot: 'noon' }
  t.regex(
    JSON.stringify(await run(order)),
    /"question","text":"End the guest of harbour\/web.*nothing was changed/,
  )
  t.is(changes('vm.restore').length, 0)
  await run(order, own, 'yes')
  t.is(changes('vm.restore').length, 1)
})

test('Cancel counts when it is pressed before the command has its job', async (t) => {
  let state = 'running'
  const { changes, own, run } = await open(t, {
    'job.cancel': () => ((state = 'cancelled'), ok(jobView)),
    'job.show': () => ok({ ...jobView, state }),
  })
  const reports = await run({ action: 'move', subject: 'web', to: 'hill' }, own, 'cancel')
  t.like(reports.at(-1), { kind: 'exit', code: 130 }, JSON.stringify(reports))
  t.is(changes('job.cancel').length, 1)
})

test('each action is a command, with flags that it has', (t) => {
  for (const { fields = [], line } of Object.values<Action>(ACTIONS)) {
    const command = COMMANDS.find(({ name }) => `${line} `.startsWith(`${name} `))
    const flags = [
      ...(line.match(/--\S+/g) ?? []),
      ...fields.flatMap(({ isWord, name }) => (isWord ? [] : `--${name}`)),
    ]
    const known = command?.options?.flatMap((option) => option.flags.split(/[ ,]+/)) ?? []
    t.truthy(command, line)
    t.deepEqual(
      flags.filter((flag) => !known.includes(flag)),
      [],
      line,
    )
  }
})
