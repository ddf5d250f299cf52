import { chmodSync, mkdirSync, mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { type Method, OPERATIONS } from '../../../../node/rpc/operations.ts'
import { closedToViewers } from '../../../../node/rpc/roles.ts'
import { connectControl } from '../../../../node/endpoints/control/client.ts'
import { serveControl } from '../../../../node/endpoints/control/server.ts'
import type { Log } from '../../../../node/base/log.ts'
import { must } from '../../../../protocols/outcome.ts'
import { fakePeer, VERSION } from '../../cli/support.ts'

/** Root can give a socket to any group, others to their own. */
const GROUP = process.getuid?.() === 0 ? 1 : (process.getgid?.() ?? 0)

function scene(t: ExecutionContext, mode: number) {
  const dir = mkdtempSync(join(tmpdir(), 'godwit-roles-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const folder = join(dir, 'at')
  mkdirSync(folder)
  chmodSync(folder, mode)
  const warnings: string[] = []
  const silent = (): void => {}
  const log: Log = { debug: silent, info: silent, error: silent, warn: (_, text) => void warnings.push(text) }
  const peer = fakePeer()
  const serve = async (name: string, group: string, role: 'viewer' | 'operator') => {
    const socket = join(folder, name)
    const control = await serveControl({ socket, peer, name: 'crane', version: VERSION, log, role, group })
    t.teardown(() => control.close())
    return socket
  }
  return { folder, warnings, peer, serve }
}

test('a viewer is answered what changes nothing and is no secret', async (t) => {
  const { peer, serve, warnings } = scene(t, 0o700)
  const socket = await serve('viewer.sock', String(GROUP), 'viewer')
  t.deepEqual(warnings, [])
  const client = must(await connectControl(socket, VERSION))
  t.teardown(() => client.close())
  t.true((await client.ask('vm.list', {}, 5_000)).ok)
  for (const method of ['vm.start', 'vm.logs', 'vm.user-data', 'token.create', 'guest.connect'])
    t.like(await client.ask(method, { name: 'web' }, 5_000), {
      failure: { code: 'ROLE_NEEDED', what: method },
    })
  const checked = { name: 'web', to: 'hill', checks: ['id'] }
  t.like(await client.ask('vm.forecast', checked, 5_000), {
    failure: { code: 'ROLE_NEEDED', why: 'it leads into a guest' },
  })
  t.like(await client.ask('vm.explode', {}, 5_000), { failure: { code: 'UNSUPPORTED' } })
  t.deepEqual(
    peer.asked.map(({ method }) => method),
    ['vm.list'],
  )
})

test('no operation of a viewer changes anything, has a secret or names a path of the host', (t) => {
  const open = (Object.keys(OPERATIONS) as Method[]).filter((method) => closedToViewers(method) === undefined)
  t.true(open.includes('status') && open.includes('vm.show') && open.length > 15)
  for (const method of open) {
    const { changes, params, secret } = OPERATIONS[method]
    t.false(changes || secret === true, method)
    t.false(Object.hasOwn((params as unknown as { shape?: object }).shape ?? {}, 'path'), method)
  }
})

test('the members of the named group can reach the socket, and nobody else', async (t) => {
  const { folder, serve, warnings } = scene(t, 0o700)
  const socket = await serve('control.sock', String(GROUP), 'operator')
  t.like(statSync(socket), { gid: GROUP })
  t.is(statSync(socket).mode & 0o777, 0o660)
  t.is(statSync(folder).gid, GROUP)
  t.is(statSync(folder).mode & 0o777, 0o710)
  t.deepEqual(warnings, [])
})

test('a group that cannot use the socket is named, and the peer goes on', async (t) => {
  const { serve, warnings } = scene(t, 0o700)
  const socket = await serve('viewer.sock', 'no-such-group', 'viewer')
  t.regex(warnings.join(), /this host has no group no-such-group/)
  t.true((await connectControl(socket, VERSION)).ok)
})
