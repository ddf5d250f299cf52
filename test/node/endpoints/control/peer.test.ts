import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { completionNames } from '../../../../node/api/completion-names.ts'
import { readConfig } from '../../../../node/base/config/config.ts'
import { connectControl } from '../../../../node/endpoints/control/client.ts'
import { keepNames, namesFile, readNames } from '../../../../node/endpoints/control/names-file.ts'
import type { Peer } from '../../../../node/endpoints/control/peer.ts'
import { silentLog } from '../../../../node/base/log.ts'
import { up } from '../../../../node/peer.ts'
import { GodwitError } from '../../../../protocols/errors.ts'
import { must, ok } from '../../../../protocols/outcome.ts'
import { fakePeer, VERSION } from '../../cli/support.ts'
import { formed } from '../../features/monitoring/shops.ts'

const configIn = async (folder: string, http = '127.0.0.1:0') =>
  must(await readConfig({ 'data-dir': folder, http, config: '/dev/null' }, {})).config

const starting = (peer: Peer, started = Promise.resolve()) =>
  Promise.resolve({ peer, name: 'crane', started })

test('up opens the control socket and the status endpoint, and closes them in order', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-up-'))
  const config = await configIn(folder)
  const peer = fakePeer()
  const told: string[] = []
  const stop = Promise.withResolvers<string>()
  const address = Promise.withResolvers<string>()
  const log = {
    ...silentLog,
    info: (fields: Readonly<Record<string, unknown>>, text: string) => {
      told.push(text)
      if (text === 'ready') address.resolve(String(fields['http']))
    },
  }
  const ended = up(config, log, () => starting(peer), stop.promise)
  const http = await address.promise
  t.is((await fetch(`${http}/readyz`)).status, 200)
  const client = must(await connectControl(config.socket, VERSION))
  t.true((await client.ask('status', {}, 1_000)).ok)
  stop.resolve('SIGTERM')
  t.deepEqual(await ended, { ok: true, value: undefined })
  t.true(peer.stopped)
  t.deepEqual(told, ['ready', 'stopping', 'stopped'])
  t.like(await connectControl(config.socket, VERSION), { failure: { code: 'DAEMON_UNREACHABLE' } })
  await t.throwsAsync(fetch(`${http}/healthz`))
  rmSync(folder, { recursive: true })
})

test('a command during the start of the peer waits for its answer', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-up-'))
  const config = await configIn(folder, 'off')
  const started = Promise.withResolvers<void>()
  const stop = Promise.withResolvers<string>()
  const opened = Promise.withResolvers<void>()
  const told: string[] = []
  const log = {
    ...silentLog,
    debug: (_: object, text: string) => void (/socket is open/.test(text) && opened.resolve()),
    info: (_: object, text: string) => void told.push(text),
  }
  const running = up(config, log, () => starting(fakePeer(), started.promise), stop.promise)
  await opened.promise
  const client = must(await connectControl(config.socket, VERSION))
  const asked = client.ask('status', {}, 10_000).then((outcome) => {
    told.push('answered')
    return outcome
  })
  t.like(await client.ask('status', {}, 50), { failure: { code: 'TIMEOUT' } })
  t.deepEqual(told, [])
  started.resolve()
  t.true((await asked).ok)
  t.true(told.includes('answered'))
  stop.resolve('SIGTERM')
  t.true((await running).ok)
  rmSync(folder, { recursive: true })
})

test('up fails if the peer or one of its servers does not start', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-up-'))
  const never = new Promise<string>(() => {})
  const failing = (): Promise<never> => Promise.reject(new GodwitError({ code: 'DATA_MISSING', folder }))
  t.like(await up(await configIn(folder), silentLog, failing, never), { failure: { code: 'DATA_MISSING' } })

  const first = fakePeer()
  const stop = Promise.withResolvers<string>()
  const ready = Promise.withResolvers<void>()
  const log = { ...silentLog, info: (_: object, text: string) => void (text === 'ready' && ready.resolve()) }
  const running = up(await configIn(folder, 'off'), log, () => starting(first), stop.promise)
  await ready.promise
  const second = fakePeer()
  const outcome = await up(await configIn(folder, 'off'), silentLog, () => starting(second), never)
  t.like(outcome, { failure: { code: 'DATA_LOCKED' } })
  t.true(second.stopped)
  t.false(first.stopped)
  stop.resolve('SIGINT')
  t.true((await running).ok)
  rmSync(folder, { recursive: true })
})

test('names.json has the names for completion', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-names-'))
  t.is(readNames(folder), undefined)
  const { ask, node, pass } = formed()
  const { id, token } = must(ask('token.create')) as { id: string; token: string }
  pass(1_000)
  await keepNames({ names: (done) => done(ok(completionNames(node.context))) }, folder).stop()
  t.like(readNames(folder), {
    peer: ['kiosk-1', 'office-1', 'shop-1'],
    vm: ['till'],
    site: ['kiosk', 'office', 'shop'],
    image: ['base'],
    token: [id],
  })
  t.false(readFileSync(namesFile(folder), 'utf8').includes(token))
  rmSync(folder, { recursive: true })
})
