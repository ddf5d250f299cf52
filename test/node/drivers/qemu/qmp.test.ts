import { createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { connectQmp, type QmpEvent } from '../../../../node/drivers/qemu/qmp.ts'
import { realUntil } from '../../../contracts/until.ts'
import { folderOf } from '../../../storage/folder.ts'

type Command = { execute: string; arguments: Record<string, unknown>; id: number }
const GREETING = '{"QMP":{"version":{}}}\n'

/** A QMP server: `answer` gets each command, and writes to the socket. */
async function qemu(
  t: ExecutionContext,
  answer: (command: Command, socket: Socket) => void,
  greeting = GREETING,
): Promise<string> {
  const path = join(await folderOf(t), 'qmp')
  const server = createServer((socket) => {
    socket.on('error', () => {})
    socket.write(greeting)
    socket.on('data', (data) => {
      for (const line of data.toString().trim().split('\n')) {
        const command = JSON.parse(line) as Command
        if (command.execute === 'qmp_capabilities') socket.write(`{"return":{},"id":${command.id}}\n`)
        else answer(command, socket)
      }
    })
    t.teardown(() => socket.destroy())
  })
  t.teardown(() => server.close())
  await new Promise<void>((resolve) => server.listen(path, resolve))
  return path
}

test('answers are matched to their commands in any order, between events and in pieces', async (t) => {
  const ids: number[] = []
  const path = await qemu(t, ({ id }, socket) => {
    ids.push(id)
    if (ids.length < 2) return
    const [first, second] = ids
    socket.write(`{"return":"second","id":${second}}\r\n{"event":"STOP","timestamp":{}}\n{"return":"fi`)
    setImmediate(() => socket.write(`rst","id":${first}}\n`))
  })
  const qmp = await connectQmp(path, 'web')
  const events: QmpEvent[] = []
  qmp.onEvent((event) => events.push(event))
  t.deepEqual(await Promise.all([qmp.execute('a'), qmp.execute('b')]), ['first', 'second'])
  t.like(events, [{ name: 'STOP', data: {} }])
  t.is(events.length, 1)
  qmp.close()
  await qmp.closed
})

test('a refusal has the message of QEMU', async (t) => {
  const path = await qemu(t, ({ id }, socket) =>
    socket.write(`{"error":{"class":"GenericError","desc":"no such thing"},"id":${id}}\n`),
  )
  const qmp = await connectQmp(path, 'web')
  await t.throwsAsync(qmp.execute('x'), { message: 'web: no such thing' })
  qmp.close()
})

// What the server does, and the error of every pending command.
const ends: [what: string, answer: (command: Command, socket: Socket) => void, message: RegExp][] = [
  ['hangs up', (_, socket) => socket.destroy(), /QEMU has closed its connection/],
  ['sends something that is not QMP', (_, socket) => socket.write('SSH-2.0\n'), /not QMP/],
  ['sends an endless line', (_, socket) => socket.write('x'.repeat(5 * 1024 * 1024)), /in one line/],
]

for (const [what, answer, message] of ends) {
  test(`pending commands fail when QEMU ${what}`, async (t) => {
    const qmp = await connectQmp(await qemu(t, answer), 'web')
    await t.throwsAsync(qmp.execute('x'), { message })
    await qmp.closed
    await t.throwsAsync(qmp.execute('y'), { message })
  })
}

test('commands and the greeting have a timeout', async (t) => {
  const qmp = await connectQmp(await qemu(t, () => {}), 'web')
  await t.throwsAsync(qmp.execute('x', {}, 20), { message: "QEMU's x did not finish within 20 ms" })
  qmp.close()
  const mute = await qemu(t, () => {}, '')
  await t.throwsAsync(connectQmp(mute, 'web', 20), { message: /greet/ })
  await t.throwsAsync(connectQmp(`${mute}.none`, 'web', 20), { message: /ENOENT/ })
  await realUntil(() => true, 1)
})

test('a command out of band passes those that wait, of which QEMU never gets eight', async (t) => {
  const waiting: number[] = []
  let isFreed = false
  const path = await qemu(t, (command, socket) => {
    waiting.push(command.id)
    isFreed ||= 'exec-oob' in command
    if (isFreed) for (const id of waiting.splice(0)) socket.write(`{"return":{},"id":${id}}\n`)
  })
  const qmp = await connectQmp(path, 'web')
  const order: string[] = []
  const blocked = Array.from({ length: 9 }, () => qmp.execute('stop').then(() => order.push('stop')))
  await Promise.all([...blocked, qmp.executeAtOnce('yank').then(() => order.push('yank'))])
  t.is(order.indexOf('yank'), 7)
  qmp.close()
})
