/** A peer that reaches the web through a proxy alone: imports, trackers and alerts. No name in this file resolves. */
import { appendFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { Mesh, must, until } from '../../e2e/support.ts'
import { CERTIFICATE, httpProxy, webServer } from '../../protocols/web/servers.ts'

test('every request of a peer goes through the proxy of its host', async (t) => {
  const disk = Buffer.alloc(1024 ** 2, 0xab)
  const secure = await webServer(t, (_, response) => response.end(disk), true)
  const plain = await webServer(t, ({ url = '' }, response) => {
    const location = {
      '/moved': 'https://images.example.org/disk.raw',
      '/inside': `http://127.0.0.1:${plain}/`,
    }[url]
    response
      .writeHead(location === undefined ? 200 : 302, { ...(location && { location }) })
      .end('d8:intervali60e5:peers0:e')
  })
  const http = await httpProxy(t, plain, 'me:hunter2')
  const https = await httpProxy(t, secure, 'me:hunter2')
  const variables = [
    `http_proxy=http://me:hunter2@127.0.0.1:${http.port}`,
    `https_proxy=me:hunter2@127.0.0.1:${https.port}`,
    'GODWIT_ALERTS_NTFY=http://ntfy.invalid/topic',
    'no_proxy=other.example.org',
    `CURL_CA_BUNDLE=${CERTIFICATE}`,
  ]
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const quay = await mesh.peer('quay', 'harbour', { prefix: ['env', ...variables] })
  const program = join(mesh.folder, 'notify')
  writeFileSync(program, 'test -n "$http_proxy"')
  appendFileSync(quay.config, `alerts: { command: [sh, ${program}] }\n`)
  await mesh.form(quay)
  const type = (line: string): ReturnType<Mesh['godwit']> => mesh.godwit(quay, line.split(' '))

  must(await type('image import disk http://images.invalid/moved --format raw'))
  t.deepEqual([http.asked, https.asked], [['http://images.invalid/moved'], ['images.example.org:443']])
  t.regex((await type('image import other http://images.invalid/inside')).err, /it redirects into this host/)

  t.regex(must(await type('alert test')).out, /alerts.ntfy +arrived.*\nalerts.command +arrived/)
  t.is(http.asked.at(-1), 'http://ntfy.invalid/topic')

  must(
    await type(
      `image import third magnet:?xt=urn:btih:${'1'.repeat(40)}&tr=http://tracker.invalid/announce --detach`,
    ),
  )
  await until('the tracker to be asked', () =>
    http.asked.some((url) => url.startsWith('http://tracker.invalid/announce?')),
  )
})
