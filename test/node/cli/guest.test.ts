/** `vm exec` and `vm console` against a guest of our own making, through the real control socket. */
import { execFileSync } from 'node:child_process'
import { mkdir, readdir, readFile, stat, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import test from 'ava'
import { runCli } from '../../../node/cli/program.ts'
import type { Terminal } from '../../../node/cli/guest/terminal.ts'
import { encodeFailure } from '../../../protocols/failure.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { GUEST_WINDOW_BYTES } from '../../../protocols/limits.ts'
import { ok } from '../../../protocols/outcome.ts'
import { folderOf } from '../../storage/folder.ts'
import { clock, guest, TICKET } from './guest-host.ts'
import { fakeIo, served, vmView } from './support.ts'

const bytes = (text: string): Uint8Array => Buffer.from(text)

test('vm exec passes on all words behind `--`, and gives back both streams and the exit status', async (t) => {
  let input = ''
  const peer = await served(
    guest((stream) => ({
      data: (part) => void (input += Buffer.from(part).toString()),
      ended() {
        stream.write(bytes('one\n'))
        stream.write(bytes('two\n'), true)
        stream.end({ kind: 'exit', code: 3 })
      },
    })),
  )
  const command = ['grep', '--json=2', '-o', 'json', '--', '--debug', '--help']
  for (const words of [['--', ...command], command]) {
    const said = { out: '', err: '' }
    const io = fakeIo({
      stdin: 'typed',
      bytes: (name, part) => void (said[name] += Buffer.from(part).toString()),
    })
    t.is(await runCli(['--socket', peer.socket, 'vm', 'exec', 'web', ...words], io), 3, io.stderr)
    t.deepEqual(said, { out: 'one\n', err: 'two\n' })
  }
  t.is(input, 'typedtyped')
  const asked = peer.peer.asked.filter(({ method }) => method === 'vm.exec')
  t.deepEqual(
    asked.map(({ params }) => (params as { command: string[] }).command),
    [command, command],
  )
  await peer.end()
})

test('vm files get writes a file that is longer than the window, and none that was cut off', async (t) => {
  const content = Buffer.alloc(3 * GUEST_WINDOW_BYTES, 'file')
  const folder = await folderOf(t)
  const failure: Failure = { code: 'FILES_UNREADABLE', why: 'a damaged block' }
  let isWhole = true
  const holder = guest((stream) => {
    setImmediate(() => {
      stream.write(content)
      stream.end(isWhole ? { kind: 'exit', code: 0 } : { kind: 'bye', failure: encodeFailure(failure) })
    })
    return { data() {} }
  })
  const point = { id: 'P', at: '2026-01-01T00:00:00Z', snapshot: '' }
  const peer = await served({ ...holder, 'vm.files': TICKET, 'point.show': point })
  t.teardown(() => peer.end())
  const io = fakeIo()
  const get = (name: string): Promise<number> =>
    runCli(['--socket', peer.socket, 'vm', 'files', 'web', 'get', '/a', '--to', join(folder, name)], io)
  t.is(await get('whole'), 0, io.stderr)
  t.true(content.equals(await readFile(join(folder, 'whole'))))
  isWhole = false
  t.is(await get('cut'), 1)
  t.regex(io.stderr, /a damaged block/)
  t.deepEqual(await readdir(folder), ['whole'])
})

test('vm files get unpacks a folder whole or not at all, and replaces nothing', async (t) => {
  const source = await folderOf(t)
  const folder = await folderOf(t)
  await writeFile(join(source, 'a.conf'), 'listen 80')
  const archive = execFileSync('tar', ['-cf', '-', '-C', source, '.'])
  const bye = (failure: Failure) => ({ kind: 'bye', failure: encodeFailure(failure) }) as const
  let visits = 0
  const holder = guest((stream) => {
    setImmediate(() => {
      if (++visits % 2 === 1)
        return stream.end(bye({ code: 'USAGE', why: 'a folder', cause: { code: 'is-folder' } }))
      stream.write(archive)
      stream.end(visits === 2 ? bye({ code: 'FILES_UNREADABLE', why: 'cut' }) : { kind: 'exit', code: 0 })
    })
    return { data() {} }
  })
  const point = { id: 'P', at: '2026-01-01T00:00:00Z', snapshot: '' }
  const peer = await served({ ...holder, 'vm.files': TICKET, 'point.show': point })
  t.teardown(() => peer.end())
  const io = fakeIo()
  const words = ['--socket', peer.socket, 'vm', 'files', 'web', 'get', '/etc/nginx/', '--to', folder]
  t.is(await runCli(words, io), 1, io.stderr)
  t.deepEqual(await readdir(folder), [])
  t.is(await runCli(words, io), 0, io.stderr)
  t.is(await readFile(join(folder, 'nginx/a.conf'), 'utf8'), 'listen 80')
  t.is((await stat(join(folder, 'nginx'))).mode & 0o777, 0o700)
  t.is(await runCli(words, io), 2, io.stderr)
})

test('vm files saves a partial answer with its holes, names what it lacks, and exits with 7', async (t) => {
  const folder = await folderOf(t)
  const hole = Buffer.alloc(2 * GUEST_WINDOW_BYTES + 1)
  const content = Buffer.concat([bytes('first'), hole, Buffer.alloc(5_000, 'last'), hole])
  const failure = encodeFailure({ code: 'FILES_PARTIAL', vm: 'web', why: '/srv is encrypted' })
  const holder = guest((stream) => {
    setImmediate(() => {
      stream.write(content.subarray(0, 7))
      stream.write(content.subarray(7))
      stream.end({ kind: 'bye', failure })
    })
    return { data() {} }
  })
  const point = { id: 'P', at: '2026-01-01T00:00:00Z', snapshot: '' }
  const peer = await served({ ...holder, 'vm.files': TICKET, 'point.show': point })
  t.teardown(() => peer.end())
  const io = fakeIo()
  t.is(await runCli(['--socket', peer.socket, 'vm', 'files', 'web', 'get', '/a', '--to', folder], io), 7)
  t.regex(io.stderr, /partial, because in web \/srv is encrypted/)
  t.true(content.equals(await readFile(join(folder, 'a'))))
  t.true((await stat(join(folder, 'a'))).blocks * 512 < GUEST_WINDOW_BYTES / 4)
})

test('vm files get does not give the mask of an ACL to the group of a file', async (t) => {
  const source = await folderOf(t)
  const folder = await folderOf(t)
  await writeFile(join(source, 'wages'), 'secret')
  const acl = 'user::rw-\nuser:1001:rw-\ngroup::---\nmask::rw-\nother::---\n'
  const pack = ['-c', '--format=pax', '--mode=660', `--pax-option=SCHILY.acl.access:=${acl}`]
  const archive = execFileSync('tar', [...pack, '-C', source, 'wages'])
  const failure = encodeFailure({ code: 'USAGE', why: 'a folder', cause: { code: 'is-folder' } })
  let visits = 0
  const holder = guest((stream) => {
    setImmediate(() => {
      if (++visits === 1) return stream.end({ kind: 'bye', failure })
      stream.write(archive)
      stream.end({ kind: 'exit', code: 0 })
    })
    return { data() {} }
  })
  const point = { id: 'P', at: '2026-01-01T00:00:00Z', snapshot: '' }
  const peer = await served({ ...holder, 'vm.files': TICKET, 'point.show': point })
  t.teardown(() => peer.end())
  const io = fakeIo()
  t.is(await runCli(['--socket', peer.socket, 'vm', 'files', 'web', 'get', '/a', '--to', folder], io), 0)
  const input = execFileSync('tar', ['-c', '--acls', '-C', folder, 'a/wages'])
  // A file system without ACLs gives the file to its owner alone.
  t.regex(String(execFileSync('tar', ['-tvv', '--acls'], { input })), /user:\w+:rw-,group::---|^-rw------- /)
})

test('vm cp sends what a link leads to under the name of the link', async (t) => {
  const folder = await folderOf(t)
  await mkdir(join(folder, 'v3'))
  await symlink('other', join(folder, 'v3/inner'))
  await symlink('v3', join(folder, 'a,b&c'))
  const parts: Buffer[] = []
  const container = guest((stream) => {
    setImmediate(() => stream.control({ kind: 'connected' }))
    return {
      data: (part) => void parts.push(Buffer.from(part)),
      ended: () => stream.end({ kind: 'exit', code: 0 }),
    }
  })
  const peer = await served({ ...container, 'vm.cp': TICKET })
  t.teardown(() => peer.end())
  t.is(await runCli(['--socket', peer.socket, 'vm', 'cp', join(folder, 'a,b&c'), 'app:/tmp/'], fakeIo()), 0)
  t.regex(
    String(execFileSync('tar', ['-tvf', '-'], { input: Buffer.concat(parts) })),
    / a,b&c\/inner -> other\n/,
  )
})

const WITHOUT_AGENT = guest((stream) => ({
  data() {},
  ended() {
    const failure: Failure = { code: 'GUEST_UNREACHABLE', vm: 'web', what: 'agent', why: 'silent' }
    stream.control({ kind: 'bye', failure: encodeFailure(failure) })
    stream.close()
  },
}))

test('a booting guest gets other advice, and scripts get the same reason', async (t) => {
  const peer = await served({ ...WITHOUT_AGENT, 'vm.exec': { ...TICKET, mayBeBooting: true } })
  const io = fakeIo()
  t.not(await runCli(['--socket', peer.socket, '-o', 'json', 'vm', 'exec', 'web', 'id'], io), 0)
  t.like(JSON.parse(io.stderr), {
    message: 'the agent of web cannot be reached: it does not answer yet, and the guest may still be booting',
    next: 'again in a minute; godwit vm logs web shows how far it is',
    details: { why: 'silent', mayBeBooting: true },
  })
  await peer.end()
})

test('a guest without an agent is a failure with a next step', async (t) => {
  const peer = await served(WITHOUT_AGENT)
  const io = fakeIo()
  t.not(await runCli(['--socket', peer.socket, 'vm', 'exec', 'web', 'id'], io), 0)
  t.regex(
    io.stderr,
    /the agent of web cannot be reached: it does not answer\n {2}try: in web: apt-get install qemu-guest-agent/,
  )
  await peer.end()
})

/** A terminal whose keys the test presses. */
function fakeTerminal(isTty: boolean) {
  const keyboard = { press: (_text: string): void => {}, isPaused: false, shown: '' }
  const terminal: Terminal = {
    isTty,
    onInput: (handler) => void (keyboard.press = (text) => handler(bytes(text))),
    onEnd: () => {},
    pause: () => void (keyboard.isPaused = true),
    resume: () => void (keyboard.isPaused = false),
    write(part, written) {
      keyboard.shown += Buffer.from(part).toString()
      written()
    },
    onSignal: () => {},
    close: () => {},
  }
  return { keyboard, terminal }
}

test('vm console returns to a guest that restarts, and leaves with Ctrl-]', async (t) => {
  const { keyboard, terminal } = fakeTerminal(true)
  let typed = ''
  let visits = 0
  const peer = await served({
    ...guest((stream) => {
      const visit = ++visits
      clock.after(0, () => {
        stream.control({ kind: 'typist', name: 'me', isYou: true })
        stream.write(bytes(`login ${visit}: `))
        if (visit === 1) {
          const failure: Failure = { code: 'GUEST_UNREACHABLE', vm: 'web', what: 'console', why: 'ended' }
          stream.control({ kind: 'bye', failure: encodeFailure(failure) })
          stream.close()
        } else clock.after(0, () => keyboard.press('root\r'))
      })
      return {
        data(part) {
          typed += Buffer.from(part).toString()
          keyboard.press('\u001d')
        },
      }
    }),
    'vm.show': { vm: vmView },
  })
  const io = fakeIo({ terminal: () => terminal })
  t.is(await runCli(['--socket', peer.socket, 'vm', 'console', 'web'], io), 0, io.stderr)
  t.is(keyboard.shown, 'login 1: login 2: ')
  t.is(typed, 'root\r')
  t.regex(io.stderr, /waiting\][\s\S]*left the console of web, which goes on/)
  await peer.end()
})

test('vm console ends when the VM is shut down; between pipes, when its guest ends', async (t) => {
  const failure: Failure = { code: 'GUEST_UNREACHABLE', vm: 'web', what: 'console', why: 'ended' }
  const peer = await served({
    ...guest((stream) => {
      clock.after(0, () => {
        stream.control({ kind: 'typist', name: 'me', isYou: true })
        stream.control({ kind: 'bye', failure: encodeFailure(failure) })
        stream.close()
      })
      return { data() {} }
    }),
    'vm.show': { vm: { ...vmView, wanted: 'stopped' } },
  })
  for (const [isTty, said] of [
    [true, 'web was shut down\n'],
    [false, 'web was shut down, restarted or moved\n'],
  ] as const) {
    const { keyboard, terminal } = fakeTerminal(isTty)
    const io = fakeIo({ terminal: () => terminal })
    t.is(await runCli(['--socket', peer.socket, 'vm', 'console', 'web'], io), 0, io.stderr)
    t.true(io.stderr.endsWith(said), io.stderr)
    t.false(keyboard.isPaused)
  }
  await peer.end()
})

test('a pipe is read once the host has said who types, and fails if that is another person', async (t) => {
  for (const isYou of [true, false]) {
    const { keyboard, terminal } = fakeTerminal(false)
    let isNamed = false
    let typed = ''
    const peer = await served(
      guest((stream) => {
        clock.after(0, () => {
          isNamed = true
          stream.control({ kind: 'typist', name: 'bert', isYou })
        })
        return {
          data(part) {
            typed += Buffer.from(part).toString()
            const failure: Failure = { code: 'GUEST_UNREACHABLE', vm: 'web', what: 'console', why: 'ended' }
            stream.control({ kind: 'bye', failure: encodeFailure(failure) })
            stream.close()
          },
        }
      }),
    )
    const input = ['poweroff']
    const resume = (): void => {
      t.true(isNamed)
      for (const text of input.splice(0)) keyboard.press(text)
    }
    const io = fakeIo({ terminal: () => ({ ...terminal, resume }) })
    const exit = await runCli(['--socket', peer.socket, 'vm', 'console', 'web'], io)
    t.deepEqual([exit, typed], isYou ? [0, 'poweroff'] : [4, ''], io.stderr)
    if (!isYou) t.regex(io.stderr, /bert, who types on its console; --take/)
    await peer.end()
  }
})

test('the proxy of ssh waits for a slow boot, and then names the boot log', async (t) => {
  const failure: Failure = {
    code: 'GUEST_UNREACHABLE',
    vm: 'web',
    what: 'port 22',
    why: 'connection refused',
  }
  const closed = guest((stream) => {
    stream.control({ kind: 'bye', failure: encodeFailure(failure) })
    stream.close()
    return { data() {} }
  })
  let nowMs = 0
  const io = fakeIo({ nowMs: () => nowMs })
  io.onSleep = () => void (nowMs += 60_000)
  const peer = await served({
    ...closed,
    'vm.forward': () => ok({ ...TICKET, id: vmView.id, mayBeBooting: nowMs < 600_000 }),
  })
  t.teardown(() => peer.end())
  t.is(await runCli(['--socket', peer.socket, 'vm', 'forward', 'web', '22', '--stdio'], io), 4)
  t.is(nowMs, 600_000)
  t.regex(io.stderr, /web may still be booting: godwit vm logs web/)
})
