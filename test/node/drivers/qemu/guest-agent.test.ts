/** The client of the guest agent, against a socket that behaves as QEMU's: one client at a time, and an answer needs a client. */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { GuestAgent } from '../../../../node/drivers/qemu/agent/guest-agent.ts'
import { until } from '../../../e2e/support.ts'

async function agentOf(t: ExecutionContext) {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-agent-'))
  const guest = { isBusy: true, owed: [] as string[], clients: [] as Socket[] }
  /** Delivers what is owed. @returns Whether there was a client to take it. */
  const answer = (): boolean => {
    const [client] = guest.clients
    if (client !== undefined) for (const line of guest.owed.splice(0)) client.write(line)
    return client !== undefined
  }
  const server = createServer((socket) => {
    guest.clients.push(socket)
    socket.on('error', () => {})
    socket.on('close', () => {
      guest.clients.splice(guest.clients.indexOf(socket), 1)
      if (!guest.isBusy) answer()
    })
    socket.on('data', (data) => {
      const { execute, arguments: args } = JSON.parse(String(data).replace(/^[^{]*/, ''))
      guest.owed.push(`${JSON.stringify({ return: args.id ?? execute })}\n`)
      if (!guest.isBusy) answer()
    })
  })
  await once(server.listen(join(folder, 'agent.sock')), 'listening')
  const agent = new GuestAgent(join(folder, 'agent.sock'), 'db')
  t.teardown(() => {
    agent.close()
    server.close()
    rmSync(folder, { recursive: true })
  })
  return { agent, answer, guest }
}

test('an agent that answers after the timeout can still deliver its answer', async (t) => {
  const { agent, answer, guest } = await agentOf(t)
  const failing = t.throwsAsync(agent.execute('guest-ping', {}, 20), { message: /agent of db/ })
  await Promise.all([failing, until('the request', () => guest.owed.length === 1)])
  const [client] = guest.clients
  t.true(answer())
  // A write to a client that has hung up fails.
  t.falsy(await new Promise((resolve) => client?.write('\n', resolve)))
})

test('the next command takes over from one that timed out, and skips its answer', async (t) => {
  const { agent, guest } = await agentOf(t)
  await t.throwsAsync(agent.execute('guest-ping', {}, 20))
  await until('the request', () => guest.owed.length === 1)
  guest.isBusy = false
  t.is(await agent.execute('guest-info'), 'guest-info')
  t.is(guest.clients.length, 1)
})

test('an answer to the sync of an earlier process does not pass for that of this one', async (t) => {
  const { agent, guest } = await agentOf(t)
  guest.owed.push('{"return": 1}\n', '{"return": "of an earlier command"}\n')
  guest.isBusy = false
  t.is(await agent.execute('guest-info'), 'guest-info')
})

test('a peer that starts collects the answer that an earlier one has left', async (t) => {
  const { agent, guest } = await agentOf(t)
  guest.owed.push('{"return": {}}\n')
  guest.isBusy = false
  agent.collectAnswer()
  await until('the answer to be taken', () => guest.owed.length === 0)
  t.is(await agent.execute('guest-info'), 'guest-info')
})
