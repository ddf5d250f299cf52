/** The server of `godwit ui`, without a browser. test/drills/console/ui.test.ts has Chromium. */
import { EventEmitter, on, once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { basename } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { WebSocket } from 'ws'
import { COMMANDS } from '../../../node/cli/commands.ts'
import { longOf } from '../../../node/cli/command.ts'
import { FORMS } from '../../../node/console/forms.ts'
import { READS } from '../../../node/console/model/actions.ts'
import type { RunState } from '../../../node/console/model/messages.ts'
import { uploadFrom } from '../../../node/console/upload.ts'
import { OPERATIONS } from '../../../node/rpc/operations.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { encodeFailure } from '../../../protocols/failure.ts'
import { GUEST_WINDOW_BYTES } from '../../../protocols/limits.ts'
import { ok } from '../../../protocols/outcome.ts'
import { guest, TICKET } from './guest-host.ts'
import { fakeIo, jobView, refusing, served, type } from './support.ts'
import { readDocuments } from '../../../node/cli/files/documents.ts'
import { STACK } from '../../../node/cli/stacks/stack.ts'
import type { Io } from '../../../node/cli/invocation.ts'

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
  /** Resolves with the last state. The answer `leave` closes the socket at a question, as a reload does. */
  const connect = (query: Record<string, string>, headers: Record<string, string> = own, answer = 'no') =>
    new Promise<RunState | undefined>((resolve, reject) => {
      const socket = new WebSocket(`ws://${first.host}${path}run?${new URLSearchParams(query).toString()}`, {
        headers,
      })
      let state: RunState | undefined
      if (answer === 'cancel') socket.on('open', () => socket.send(answer))
      socket.on('error', reject).on('close', () => resolve(state))
      socket.on('message', (data: Buffer) => {
        state = JSON.parse(data.toString()) as RunState
        if (state.question === '') return
        if (answer === 'leave') socket.close()
        else socket.send(answer)
      })
    })
  const run = (command: string, values: object, headers?: Record<string, string>, answer?: string) =>
    connect({ request: JSON.stringify({ purpose: 'task', orders: [{ command, values }] }) }, headers, answer)
  const changes = (method: string) => peer.peer.asked.filter((each) => each.method === method)
  return { ask, changes, connect, first, own, path, run, setCookie }
}

test('the secret works once, and every later request needs the cookie, the host and the origin', async (t) => {
  const { ask, changes, first, own, path, run, setCookie } = await open(t)
  t.regex(setCookie, new RegExp(`; Path=${path}; HttpOnly`))
  const page = await ask(path, own)
  t.regex((await ask(`${path}console.js`, own)).text, /Create a VM/)
  t.regex(String(page.headers['content-security-policy']), /default-src 'none'.*frame-ancestors 'none'/)
  t.regex((await ask(first.href)).text, /This address was used/)
  const others = [
    {},
    { ...own, cookie: 'godwit=guess' },
    { ...own, origin: 'http://127.0.0.1:1' },
    { ...own, host: 'rebound.example' },
  ]
  for (const headers of others) {
    for (const file of ['', 'live', 'setup', 'read/image.list', 'lib/xterm/lib/xterm.mjs'])
      t.is((await ask(path + file, headers)).status, 403)
    await t.throwsAsync(run('vm start', { vm: 'web' }, headers), { message: /403/ })
  }
  await t.throwsAsync(run('vm start', { vm: 'web' }, { cookie: own.cookie }), { message: /403/ })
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
  const { changes, connect, run } = await open(t)
  t.like(await run('vm stop', { vm: 'hill/web; reboot', kill: true }), { exit: 0 })
  t.like(changes('vm.stop'), [{ params: { name: 'hill/web; reboot', kill: true } }])
  for (const command of ['constructor', 'vm export']) t.is(await run(command, { vm: 'web' }), undefined)
  for (const values of [{ vm: ['web', ' --force'] }, { vm: 'web', force: true }, {}])
    t.like(await run('vm start', values), { exit: 2 })
  const orders = [
    { command: 'vm set', values: { vm: 'web', cpus: 'two' } },
    { command: 'vm start', values: { vm: 'web' } },
  ]
  t.like(await connect({ request: JSON.stringify({ purpose: 'task', orders }) }), { exit: 2 })
  t.deepEqual(changes('vm.start'), [])
})

test('the commands after a failed one are named as not run', async (t) => {
  const { changes, connect } = await open(t, {
    'vm.start': refusing({ code: 'NOT_FOUND', what: 'vm', name: 'web' }),
  })
  const orders = [
    { command: 'vm start', values: { vm: 'web' } },
    { command: 'vm protect', values: { vm: 'harbour/web', every: '1h' } },
  ]
  const state = await connect({ request: JSON.stringify({ purpose: 'task', orders }) })
  t.not(state?.exit, 0)
  t.deepEqual(state?.text.match(/This command was not run: .*/g), [
    'This command was not run: godwit vm protect harbour/web --every 1h',
  ])
  t.deepEqual(changes('vm.protect'), [])
})

test('no field names a file or a variable of this machine, and no read changes anything', async (t) => {
  const { ask, changes, own, path, run } = await open(t, { 'backup.places': { places: ['/mnt/nas'] } })
  const file = import.meta.filename
  const refuses = async (command: string, values: object): Promise<boolean> =>
    t.regex(
      (await run(command, values))?.text ?? '',
      /^godwit: (the console|\S+: write )/,
      JSON.stringify([command, values]),
    )
  const tried: string[] = []
  for (const [command, { fields }] of Object.entries(FORMS)) {
    const { arguments: words = [], options = [] } = COMMANDS.find(({ name }) => name === command) ?? {}
    const paths = [...words, ...options.map((row) => ({ ...row, name: longOf(row).slice(2) }))].filter(
      (row) => row.file,
    )
    const required = Object.fromEntries(
      fields.filter(({ isRequired }) => isRequired).map(({ name }) => [name, 'ls']),
    )
    for (const { name } of fields.filter((field) => paths.some((row) => row.name === field.name))) {
      tried.push(name)
      // `site protect` takes a new folder, but only by its absolute path on the peer's host.
      await refuses(command, { ...required, [name]: name === 'backup' ? basename(file) : file })
    }
  }
  t.deepEqual(
    new Set(tried),
    new Set(['ssh-key', 'user-data', 'file', 'from', 'to', 'place', 'path', 'backup']),
  )
  await refuses('site protect', { backup: 's3://theirs/loot' })
  for (const source of [
    'disk.raw',
    `file://${file}`,
    'rootfs:a.tar',
    'docker-archive:a.tar',
    'nbd://127.0.0.1',
  ])
    await refuses('image import', { name: 'a', path: source })
  await refuses('run', { name: 'a', image: 'nginx', env: 'HOME' })
  await refuses('vm files', { vm: 'web', action: 'tar' })
  await refuses('vm files', { vm: 'web', action: 'get', 'guest-path': '/a', to: file })
  await run('vm create', { name: 'a', disk: '1GiB', cdrom: file, start: false })
  await run('vm set', { vm: 'web', cdrom: file })
  t.regex((await ask(`${path}read/backup.list?params={"path":"/etc"}`, own)).text, /only repositories/)
  t.deepEqual(['image.import', 'backup.open', 'backup.list'].flatMap(changes), [])
  t.is((await ask(`${path}read/vm.stop`, own)).status, 404)
  t.deepEqual(
    READS.filter((method) => OPERATIONS[method].changes),
    [],
  )
})

test('a failed read tells the page whether the peer would refuse it again', async (t) => {
  const { ask, own, path } = await open(t, {
    'image.list': refusing({ code: 'PEER_BUSY', peer: 'crane', what: 'requests' }),
  })
  const read = async (query: string): Promise<unknown> =>
    JSON.parse((await ask(`${path}read/${query}`, own)).text)
  t.like(await read('image.list'), { isLasting: false })
  t.like(await read('fleet.site?params={"name":"till","site":"hill","ofNewerRelease":true}'), {
    isLasting: true,
  })
})

test('a command asks the page as it would a terminal, and asks again after a reload', async (t) => {
  const { ask, changes, connect, own, path, run } = await open(t)
  const values = { vm: 'harbour/web', point: 'noon' }
  t.regex((await run('vm restore', values))?.text ?? '', /nothing was changed/)
  t.regex((await run('vm restore', values, own, 'leave'))?.question ?? '', /^End the guest of harbour\/web/)
  t.is(changes('vm.restore').length, 0)
  t.like(JSON.parse((await ask(`${path}setup`, own)).text), {
    value: { taskIds: [1, 2], rights: { role: 'admin' } },
  })
  t.like(await connect({ id: '2' }, own, 'yes'), { exit: 0 })
  t.is(changes('vm.restore').length, 1)
})

test('Cancel counts when it is pressed before the command has its job', async (t) => {
  let state = 'running'
  const { changes, own, run } = await open(t, {
    'job.cancel': () => ((state = 'cancelled'), ok(jobView)),
    'job.show': () => ok({ ...jobView, state }),
  })
  t.like(await run('vm move', { vm: 'web', to: 'hill' }, own, 'cancel'), { exit: 130 })
  t.is(changes('job.cancel').length, 1)
})

test('an upload fails unless it has exactly the announced size', async (t) => {
  const upload = async (bytes: number): Promise<string> => {
    const socket = new EventEmitter()
    const { parts } = uploadFrom(socket as WebSocket, bytes, () => {})
    for (const frame of ['ab', 'cancel', 'cd']) socket.emit('message', Buffer.from(frame), frame !== 'cancel')
    socket.emit('close')
    return (await Array.fromAsync(parts)).join('')
  }
  t.is(await upload(4), 'abcd')
  for (const bytes of [3, 5]) await t.throwsAsync(upload(bytes), { message: /had 4 bytes/ })
})

test('the browser downloads a file once, a folder as an archive, and nothing that was cut off', async (t) => {
  const large = 'x'.repeat(3 * GUEST_WINDOW_BYTES)
  let answers: { content?: string; failure?: Failure }[] = []
  const holder = guest((stream) => {
    const { content = '', failure } = answers.shift() ?? {}
    setImmediate(() => {
      stream.write(Buffer.from(content))
      stream.end(failure ? { kind: 'bye', failure: encodeFailure(failure) } : { kind: 'exit', code: 0 })
    })
    return { data() {} }
  })
  const point = { id: 'P', at: '2026-01-01T00:00:00Z', snapshot: '' }
  const { ask, first, own, path } = await open(t, { ...holder, 'vm.files': TICKET, 'point.show': point })
  const download = async (...given: typeof answers) => {
    answers = given
    const values = { vm: 'web', action: 'get', 'guest-path': '/srv/ü' }
    const request = JSON.stringify({ purpose: 'task', orders: [{ command: 'vm files', values }] })
    const socket = new WebSocket(`ws://${first.host}${path}run?request=${encodeURIComponent(request)}`, {
      headers: own,
    })
    let fetched: Promise<object> | undefined
    for await (const [data] of on(socket, 'message')) {
      const { exit, hasDownload, id } = JSON.parse(String(data)) as RunState
      if (hasDownload) fetched ??= ask(`${path}download/${id}`, own).catch(() => ({ isBroken: true }))
      if (exit !== null) return { exit, file: await fetched }
    }
    return {}
  }
  const named = (name: string) => ({ 'content-disposition': `attachment; filename*=UTF-8''${name}` })
  t.like(await download({ content: large }), { exit: 0, file: { text: large, headers: named('%c3%bc') } })
  t.is((await ask(`${path}download/1`, own)).status, 404)
  t.is((await ask(`${path}download/1`)).status, 403)
  t.like(await download({}), { exit: 0, file: { status: 200, text: '' } })
  t.like(
    await download(
      { failure: { code: 'USAGE', why: 'a folder', cause: { code: 'is-folder' } } },
      { content: 'archive', failure: { code: 'FILES_PARTIAL', vm: 'web', why: '/srv is encrypted' } },
    ),
    { exit: 7, file: { text: 'archive', headers: named('%c3%bc%2e%74%61%72') } },
  )
  const failure = { code: 'FILES_UNREADABLE', why: 'a damaged block' } as const
  t.deepEqual(await download({ failure }), { exit: 1, file: undefined })
  t.deepEqual(await download({ content: large, failure }), { exit: 1, file: { isBroken: true } })
})

test('a pasted file is only a Compose file, and gets no variable of this machine', async (t) => {
  const pasted = async (text: string, namesNoFiles?: true): Promise<string> => {
    const io = {
      cwd: '/',
      env: { OWN: 'secret' },
      namesNoFiles,
      readAll: () => Promise.resolve(Buffer.from(text)),
    } as unknown as Io
    const [source] = await readDocuments(io, ['-'])
    return source ? STACK.read(source, io).name : ''
  }
  const compose = 'name: a${OWN}\nservices: { web: { image: web } }'
  t.is(await pasted(compose), 'asecret')
  t.is(await pasted(compose, true), 'a')
  await t.throwsAsync(pasted('vm: web\nuserDataFile: /etc/hostname', true), { message: /only Compose files/ })
})
