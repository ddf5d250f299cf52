import test from 'ava'
import { askOlder } from '../../../../node/features/older-peers/command-requests.ts'
import type { ControlClient } from '../../../../node/endpoints/control/client.ts'
import type { Failure } from '../../../../protocols/errors.ts'
import { failed, ok } from '../../../../protocols/outcome.ts'
import { runCli } from '../../../../node/cli/program.ts'
import { fakeIo, siteView, vmView } from '../../cli/support.ts'

const unknownKey: Failure = { code: 'USAGE', why: 'image.import: unrecognized key: "replace"' }

/** The running peer of the first release, which does not know `replace`. */
const asked: object[] = []
const client: ControlClient = {
  hello: { peer: 'crane', version: '0.1.0', protocol: 1 },
  ask: (_, params) => {
    asked.push(params as object)
    const isKnown = !Object.hasOwn(params as object, 'replace')
    return Promise.resolve(isKnown ? { ok: true, value: { value: 'done', asOf: '' } } : failed(unknownKey))
  },
  isClosed: () => false,
  close: () => {},
}
const importing = { name: 'data', path: '/data.raw' }

test('an option that was not typed is left out for an older peer', async (t) => {
  const request = { method: 'image.import', params: { ...importing, replace: false }, timeoutMs: 1_000 }
  t.like(await askOlder(client, request, unknownKey), { ok: true, value: { value: 'done' } })
  t.deepEqual(asked.at(-1), importing)
})

test('an option or command that an older peer does not know is reported as such', async (t) => {
  const request = { method: 'image.import', params: { ...importing, replace: true }, timeoutMs: 1_000 }
  const older = 'on crane, which runs an older godwit until it restarts,'
  t.deepEqual(
    await askOlder(client, request, unknownKey),
    failed({ code: 'UNSUPPORTED', what: `image.import with replace ${older}` }),
  )
  t.deepEqual(
    await askOlder(client, { ...request, method: 'vm.restart' }, { code: 'UNSUPPORTED', what: 'vm.restart' }),
    failed({ code: 'UNSUPPORTED', what: `vm.restart ${older}` }),
  )
  t.deepEqual(
    await askOlder(client, { ...request, method: 'vm.lsit' }, { code: 'UNSUPPORTED', what: 'vm.lsit' }),
    failed({ code: 'UNSUPPORTED', what: 'the method vm.lsit' }),
  )
  for (const why of ['image.import: path: is invalid', 'vm.create: spec: unknown'])
    t.is(await askOlder(client, request, { code: 'USAGE', why }), undefined)
})

test('an older peer, which would guess, gets no deletion of the bare name of another site', async (t) => {
  const answers: Record<string, unknown> = {
    'vm.show': { vm: { ...vmView, site: 'hill' } },
    'site.list': [siteView],
  }
  const sent: string[] = []
  const older: ControlClient = {
    ...client,
    ask: (method) => (sent.push(method), Promise.resolve(ok({ value: answers[method], asOf: '' }))),
  }
  t.is(await runCli(['vm', 'delete', 'web', '--yes'], { ...fakeIo(), connect: () => ok(older) }), 8)
  t.deepEqual(sent, ['vm.show', 'site.list'])
})
