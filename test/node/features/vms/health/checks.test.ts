/** How checks are written, what a spec may say of them, and what an HTTP check takes for a success. */
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import test from 'ava'
import { connectServer } from '../../../../../node/drivers/common/guest-server.ts'
import { isCheck, nameOfCheck } from '../../../../../node/vm/check-text.ts'
import { copiedSpec } from '../../../../../node/vm/spec/copied-spec.ts'
import { vmSpec } from '../../../../../node/vm/spec/spec-checks.ts'

const WEB = { name: 'web', disks: [{ image: 'base' }], nics: [{ kind: 'user', forwards: ['8080:80'] }] }

test('a check is a port, a path or a command, and its name has no secret', (t) => {
  const good = ['tcp:22', 'http:80', 'http:8080/up?key=secret', 'login secret']
  t.deepEqual(good.filter(isCheck).map(nameOfCheck), ['tcp:22', 'http:80', 'http:8080', 'command 4'])
  const bad = ['tcp:22/a', 'http:0', 'http://web/', 'https:443', 'http:80/a b', 'http:80/\r\nX: y', ' ']
  t.deepEqual(bad.filter(isCheck), [])
})

test('a spec has no check that cannot reach its guest, and neither has a copy', (t) => {
  t.regex(vmSpec.safeParse({ ...WEB, health: { checks: ['tcp:22'] } }).error?.message ?? '', /reach port 22/)
  t.false(vmSpec.safeParse({ ...WEB, health: { checks: ['true'], timeout: '2m' } }).success)
  const spec = vmSpec.parse({ ...WEB, health: { checks: ['http:80', 'true'] } })
  t.deepEqual(copiedSpec(spec, 'copy', false).health, { checks: ['true'] })
  t.is(copiedSpec(spec, 'copy', true).health, undefined)
})

for (const [answer, why] of [
  ['HTTP/1.1 200 OK\r\n\r\n', /^$/],
  ['HTTP/1.0 302 Found\r\n\r\n', /^$/],
  ['HTTP/1.1 503 Busy\r\n\r\n', /HTTP status 503/],
  ['SSH-2.0-OpenSSH_9.2\r\n', /not HTTP/],
  ['', /closed without an answer/],
] as const)
  test(`an HTTP check that is answered with ${JSON.stringify(answer)}`, async (t) => {
    let request = ''
    const server = createServer((socket) =>
      socket
        .on('error', () => {})
        .once('data', (bytes) => {
          request = bytes.toString()
          socket.end(answer)
        }),
    )
    await once(server.listen(0, '127.0.0.1'), 'listening')
    t.teardown(() => void server.close())
    const { address, port } = server.address() as AddressInfo
    const checked = connectServer({ address, port, isForward: true, path: '/up' }, 10_000)
    t.regex(await checked.then(() => '', String), why)
    t.regex(request, /^GET \/up HTTP\/1\.1\r\n/)
  })
