import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { COMMANDS } from '../../../../node/cli/commands.ts'
import { GLOBAL_OPTIONS } from '../../../../node/cli/command.ts'
import { runCli } from '../../../../node/cli/program.ts'
import { Remote } from '../../../../node/cli/remote.ts'
import { connectControl } from '../../../../node/endpoints/control/client.ts'
import { serveOperators } from '../../../../node/endpoints/control/operators.ts'
import { localChannels } from '../../../../node/drivers/guest-access/local-channel.ts'
import type { Log } from '../../../../node/base/log.ts'
import type { Operators } from '../../../../node/api/operators.ts'
import type { Login } from '../../../../node/features/mesh/operators.ts'
import { failed, ok } from '../../../../protocols/outcome.ts'
import { encodeToken } from '../../../../protocols/join/token.ts'
import { newPrivateKey, peerIdOf } from '../../../../protocols/libp2p/identity.ts'
import { dialOperatorPort, openOperatorPort } from '../../../../protocols/libp2p/operator-port.ts'
import { openPipe, connectPipe } from '../../../../storage/files/import/pipe-source.ts'
import { realUntil } from '../../../contracts/until.ts'
import { type FakeIo, fakeIo, jobView, refusing, type Replies, served, VERSION } from '../../cli/support.ts'

const MESH = '01JD00000000000000000MESH1'
const TOKEN = '01JD0000000000000000TJKEN1'

/** A peer on loopback, and a machine whose operator has a token of it. */
async function scene(t: ExecutionContext, replies: Replies = {}) {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-operator-'))
  const { control, end, peer } = await served(replies)
  const role = { now: 'admin' }
  const known = new Map<string, string>()
  const secret = new Uint8Array(32).fill(7)
  const key = newPrivateKey()
  const id = peerIdOf(key)
  let port = 0
  const operators: Operators = {
    isWanted: () => true,
    rightsOf: () => role.now,
    ask: (_, { done, params, send }) => send(params, done),
    nameOf: (each) => known.get(each),
    login(each, login: Login, done) {
      if (login.secret !== Buffer.from(secret).toString('hex'))
        return done(failed({ code: 'TOKEN_REFUSED', why: 'unknown' }))
      known.set(each, login.name)
      done(ok({ mesh: MESH, peers: [{ id, name: 'crane', site: 'harbour', addresses: [] }] }))
    },
  }
  const lines: string[] = []
  const line = (fields: object, text: string): void => void lines.push(`${JSON.stringify(fields)} ${text}`)
  const log: Log = { debug: line, info: line, warn: line, error: line }
  const listen = ['/ip4/127.0.0.1/tcp/0']
  const server = serveOperators({
    peer: { ...peer, operators },
    control,
    privateKey: () => key,
    listen,
    log,
    lookMs: 20,
  })
  t.teardown(async () => {
    await server.close()
    await end()
    rmSync(folder, { recursive: true })
  })
  await realUntil(() => lines.some((each) => each.includes('port for operators is open')), 10_000)
  port = Number(/"ports":\[(\d+)\]/.exec(lines.join())?.[1])
  const addresses = [`127.0.0.1:${port}`]
  const tokenWith = (its: Uint8Array): string => {
    const content = {
      mesh: MESH,
      id: TOKEN,
      secret: its,
      issuer: id,
      addresses,
      expiresMs: 9,
      site: undefined,
    }
    return encodeToken(content).replace('gw1.', 'gwop1.')
  }
  const file = join(folder, 'operator.json')
  const type = async (argv: readonly string[], stdin = ''): Promise<FakeIo & { exit: number }> => {
    const io = fakeIo({ stdin, cwd: folder, env: { HOME: folder, USER: 'anna', GODWIT_OPERATOR_FILE: file } })
    return Object.assign(io, { exit: await runCli(argv, io) })
  }
  return { file, folder, known, lines, peer, port, role, secret, tokenWith, type }
}

test('a machine logs in, gives commands, and is refused once it was removed', async (t) => {
  const { file, known, lines, peer, port, secret, tokenWith, type } = await scene(t, {
    'vm.reset': refusing({ code: 'NOT_FOUND', what: 'vm', name: 'lost' }),
  })
  t.regex((await type(['--peer', 'crane', 'status'])).stderr, /not an operator of any mesh yet/)
  t.like(await type(['login'], tokenWith(new Uint8Array(32))), { exit: 3 })
  t.false(existsSync(file))
  const login = await type(['login', '--name', 'laptop', '-o', 'json'], `${tokenWith(secret)}\n`)
  t.is(login.exit, 0, login.stderr)
  t.is(statSync(file).mode & 0o777, 0o600)
  for (const host of ['crane', 'harbour/crane', `127.0.0.1:${port}`])
    t.regex((await type(['--peer', host, 'vm', 'list', '-o', 'name'])).stdout, /^harbour\/web\n/, host)
  t.is((await type([`--peer=crane`, 'vm', 'start', 'web'])).exit, 0)
  t.deepEqual(peer.asked.at(-1), { method: 'vm.start', params: { name: 'web', force: false } })
  t.true(lines.some((line) => /"operator":"laptop".*"method":"vm.start","subject":"web"/.test(line)))
  t.notRegex(lines.join('\n'), new RegExp(Buffer.from(secret).toString('hex')))
  t.like(await type(['--peer', 'crane', 'init', '--site', 'x']), { exit: 2 })
  const lost = await type(['--peer', 'crane', 'vm', 'reset', 'lost'])
  t.regex(lost.stderr, /try: godwit --peer crane vm list/)
  const asked = peer.asked.length
  const restart = await type(['--peer', 'crane', 'peer', 'restart'])
  t.regex(restart.stderr, /works on the host whose peer it restarts: type it there, without --peer/)
  const refused = await type(['--peer', 'crane', 'image', 'import', 'x', 'nbd+unix:///?socket=/run/x'])
  t.regex(refused.stderr, /reaches no NBD export of this one/)
  const client = await connectControl(
    new Remote(fakeIo({ env: { GODWIT_OPERATOR_FILE: file } }), 'crane'),
    VERSION,
  )
  if (!client.ok) return t.fail(JSON.stringify(client.failure))
  const params = { group: 'mesh', path: '/etc/hostname' }
  const saved = await client.value.ask('raft.snapshot.save', params, 5_000)
  t.regex(JSON.stringify(saved), /cannot name a file of the peer/)
  const deleted = await client.value.ask('replica.delete', { name: 'web' }, 5_000)
  t.regex(JSON.stringify(deleted), /another machine cannot do this/)
  const inGuest = await client.value.ask('vm.files', { name: 'web', action: 'ls', path: '/etc' }, 5_000)
  t.notRegex(JSON.stringify(inGuest), /cannot name a file of the peer/)
  client.value.close()
  known.clear()
  t.like(await type(['--peer', 'crane', 'status']), { exit: 3 })
  t.is(peer.asked.length, asked + 1)
})

test('a port that opens a moment after the token was made is waited for, and a closed one is named', async (t) => {
  const key = newPrivateKey()
  const first = await openOperatorPort(key, ['/ip4/127.0.0.1/tcp/0'], () => {})
  await first.close()
  const addresses = [`127.0.0.1:${first.ports[0]}`]
  const dial = { privateKey: newPrivateKey(), addresses, purpose: 'login', timeoutMs: 15_000 } as const
  await t.throwsAsync(dialOperatorPort(dial), {
    message: /^127\.0\.0\.1:\d+ did not answer within \d(\.\d)? s$/,
  })
  const late = delay(500).then(() =>
    openOperatorPort(key, [`/ip4/127.0.0.1/tcp/${first.ports[0]}`], () => {}),
  )
  t.teardown(async () => (await late).close())
  const { id, socket } = await dialOperatorPort(dial)
  socket.destroy()
  t.is(id, peerIdOf(key))
})

test('each path that can be typed is said to be here or on the host', (t) => {
  for (const { name, arguments: words = [], options = [] } of COMMANDS) {
    for (const { complete, file, name: word } of words)
      if (/^(file|path|folder)$/.test(word))
        t.true(file !== undefined && complete === undefined, `${name} ${word}`)
    for (const { file, flags } of [...options, ...GLOBAL_OPTIONS])
      t.is(
        file !== undefined,
        /<(path|folder|file|place)>/.test(flags) && !flags.startsWith('--file'),
        `${name} ${flags}`,
      )
  }
})

test('files that a command names are those of its machine', async (t) => {
  const content = Buffer.alloc(3_000_000, 'godwit ')
  const got: Buffer[] = []
  const done = ok({ ...jobView, state: 'done' })
  // These jobs say at once that they are done, so a command may end before its stream has. The contents are compared below.
  const hungUp = (): void => {}
  const { folder, secret, tokenWith, type } = await scene(t, {
    'job.show': () => done,
    'image.import': ({ path }: { path: string }) => {
      openPipe(path, 'it', {}, [])
        .then(async (pipe) => {
          for await (const part of pipe?.parts ?? []) got.push(Buffer.from(part))
        })
        .catch(hungUp)
      return ok({ job: jobView.id })
    },
    'image.export': ({ path }: { path: string }) => {
      connectPipe(path, undefined)
        .then((pipe) => pipe?.send(Readable.from([content])))
        .catch(hungUp)
      return ok({ job: jobView.id })
    },
  })
  await type(['login'], tokenWith(secret))
  writeFileSync(join(folder, 'disk.raw'), content)
  const imported = await type(['--peer', 'crane', 'image', 'import', 'disk', 'disk.raw'])
  t.is(imported.exit, 0, imported.stderr)
  await realUntil(() => Buffer.concat(got).length === content.length, 10_000)
  t.true(Buffer.concat(got).equals(content))
  const exported = await type(['--peer', 'crane', 'image', 'export', 'disk', 'out.raw'])
  t.is(exported.exit, 0, exported.stderr)
  t.true(readFileSync(join(folder, 'out.raw')).equals(content))
  t.false(existsSync(join(folder, 'out.raw.partial')))
  const gone = join(folder, 'no/such')
  for (const [exit, why, ...command] of [
    [1, gone, 'image', 'import', 'x', gone],
    [1, gone, 'image', 'export', 'x', gone],
    [2, 'is a folder', 'image', 'import', 'x', folder],
    [2, 'has to stay', 'image', 'import', 'x', 'disk.raw', '--detach'],
  ] as const) {
    const failing = await type(['--peer', 'crane', ...command])
    t.is(failing.exit, exit, command.join(' '))
    t.true(failing.stderr.includes(why), failing.stderr)
    t.notRegex(failing.stderr, /partial|crane: /, 'the fault is here')
  }
})

for (const end of ['its end', 'a new role'])
  test(`a command in a guest works from there too, until ${end}`, async (t) => {
    const after = (_: number, run: () => void) => {
      const timer = setImmediate(run)
      return { cancel: () => clearImmediate(timer) }
    }
    const [near, far] = localChannels('crane', { after })
    const { peer, role, secret, tokenWith, type } = await scene(t, {
      'vm.exec': { peer: 'p', host: 'crane', vm: 'web', ticket: 'a'.repeat(32) },
      'guest.connect': near,
    })
    await type(['login'], tokenWith(secret))
    const typed = type(['--peer', 'crane', 'vm', 'exec', 'web', 'id'])
    await realUntil(() => peer.asked.some(({ method }) => method === 'guest.connect'), 10_000)
    if (end === 'its end') far.close()
    else role.now = 'viewer'
    t.not((await typed).exit, 0)
  })
