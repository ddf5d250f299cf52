/** The table for the host's loopback in a real kernel. A process with a guest's group id stands for the guest's NAT. */
import '../../../own-network.ts'
import { execFileSync, spawn } from 'node:child_process'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { createInterface } from 'node:readline'
import ava, { type ExecutionContext } from 'ava'
import { GUEST_IDS } from '../../../../node/drivers/common/loopback-means.ts'
import { loopbackChains } from '../../../../node/drivers/common/loopback-ruleset.ts'
import { LoopbackTable } from '../../../../node/drivers/common/loopback-table.ts'

const test = process.env['GODWIT_MACHINE_NETWORK'] === undefined ? ava.serial.skip : ava.serial
const GROUP = GUEST_IDS.first + 1
const FORWARDED = 8126
const CLOSED = 8125

const table = new LoopbackTable('/data')
const chains = loopbackChains(
  [
    {
      group: GROUP,
      ownPorts: [],
      forwards: [{ protocol: 'udp', address: '', port: FORWARDED, guestPort: 1 }],
    },
  ],
  { loopbackPorts: [], copyPorts: '4800-4999', resolvers: [] },
)

/** Runs a script as the guest's NAT. `next` returns the next line that it prints. */
function asGuest(t: ExecutionContext, script: string) {
  const child = spawn(process.execPath, ['-e', script], { gid: GROUP })
  t.teardown(() => void child.kill())
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  return { child, next: async (): Promise<unknown> => (await lines.next()).value }
}

test('the table ends a connection that a guest opened while it was missing', async (t) => {
  const server = createServer((socket) =>
    socket
      .on('error', () => {})
      .pipe(socket)
      .unref(),
  )
  t.teardown(() => void server.close())
  await once(server.listen(CLOSED, '::1'), 'listening')
  const { child, next } = asGuest(
    t,
    `const socket = net.connect(${CLOSED}, '::1').on('error', ({ code }) => console.log(code))
    process.stdin.pipe(socket).pipe(process.stdout)`,
  )
  child.stdin.write('before\n')
  t.is(await next(), 'before')
  await table.ensure(chains)
  child.stdin.write('after\n')
  t.is(await next(), 'ECONNRESET')
  t.deepEqual(await table.ensure(chains), [[GROUP, 'tcp', CLOSED]])
})

test('a forwarded UDP port answers its clients, and reaches nothing else', async (t) => {
  await table.ensure(chains)
  const { next } = asGuest(
    t,
    `const socket = dgram.createSocket('udp4').bind(${FORWARDED}, () => console.log('bound'))
    socket.on('message', (_, { port }) =>
      socket.send('secret?', ${CLOSED}, (error) => socket.send(String(error?.code), port)))`,
  )
  t.is(await next(), 'bound')
  await using client = createSocket('udp4')
  client.send('?', FORWARDED, '127.0.0.1')
  t.is(String((await once(client, 'message'))[0]), 'EPERM')
})

test('a table that a firewall has changed is loaded again', async (t) => {
  const nft = (line: string): string => execFileSync('/usr/sbin/nft', [line], { encoding: 'utf8' })
  await table.remove()
  await table.ensure(chains)
  const whole = nft('list ruleset')
  const name = nft('list tables').trim()
  for (const change of ['flush ruleset', `flush ${name}`, `add ${name} { flags dormant; }`]) {
    nft(change)
    await table.ensure(chains)
    t.is(nft('list ruleset'), whole, change)
  }
})
