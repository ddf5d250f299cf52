import { createHash } from 'node:crypto'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import test, { type ExecutionContext } from 'ava'
import { buildMetainfo } from '../../../migration/torrent/metainfo.ts'
import { CHUNK_BYTES } from '../../../protocols/limits.ts'
import { content, folderOf, open } from './support.ts'
import { CERTIFICATE, webServer } from '../../protocols/web/servers.ts'
import { longUnless } from '../../tier.ts'

const raw = content(3_000_320, 5)
const SHA256 = createHash('sha256').update(raw).digest('hex')

type Serve = (request: IncomingMessage, response: ServerResponse) => void

async function server(t: ExecutionContext, serve: Serve): Promise<string> {
  const listening = createServer(serve)
  await new Promise<void>((resolve) => listening.listen(0, '127.0.0.1', resolve))
  t.teardown(() => {
    listening.closeAllConnections()
    listening.close()
  })
  return `http://127.0.0.1:${(listening.address() as AddressInfo).port}/disk.raw`
}

/** As most servers do it: a validator, and ranges while it fits. Breaks the connection after `bytesMax`. */
function send(
  request: IncomingMessage,
  response: ServerResponse,
  bytes: Buffer,
  bytesMax = bytes.length,
): void {
  const etag = `"${createHash('sha256').update(bytes).digest('hex').slice(0, 16)}"`
  const { range = '', 'if-range': condition } = request.headers
  const from = (condition ?? etag) === etag ? Number(/^bytes=(\d+)-$/.exec(range)?.[1] ?? 0) : 0
  response.writeHead(from > 0 ? 206 : 200, {
    etag,
    'content-length': bytes.length - from,
    ...(from > 0 && { 'content-range': `bytes ${from}-${bytes.length - 1}/${bytes.length}` }),
  })
  const part = bytes.subarray(from, from + bytesMax)
  if (from + part.length === bytes.length) response.end(part)
  else response.write(part, () => setImmediate(() => response.destroy()))
}

test('imports from a web server that loses connections, without fetching any part twice', async (t) => {
  let sent = 0
  const ranges: string[] = []
  const source = await server(t, (request, response) => {
    ranges.push(request.headers.range ?? '')
    sent++
    send(request, response, raw, sent < 3 ? 1_200_000 : raw.length)
  })
  const { fetch, bytes } = await open(t)
  let wireBytes = 0
  const { manifest } = await fetch({ source, checksum: `sha256:${SHA256}` }, (now) => ({ wireBytes } = now))
  t.true(raw.equals(await readFile(await bytes(manifest))))
  t.is(ranges.length, 3)
  t.is(ranges[0], '')
  for (const range of ranges.slice(1)) t.regex(range, /^bytes=\d+-$/)
  // A chunk that was cut in two for each connection that broke.
  t.true(wireBytes <= raw.length + 2 * CHUNK_BYTES, `${wireBytes}`)
})

test('with a checksum, a download goes on at another mirror, and passes one that lacks the file', async (t) => {
  const ranges: string[] = []
  let turn = 0
  const source = await server(t, (request, response) => {
    if (request.url === '/disk.raw') return void response.writeHead(302, { location: `/${turn++}` }).end()
    if (request.url === '/1') return void response.writeHead(404).end()
    ranges.push(request.headers.range ?? '')
    if (request.url !== '/0') return send(request, response, raw)
    response.writeHead(200, { etag: '"of-this-mirror"', 'content-length': raw.length })
    response.write(raw.subarray(0, 2_000_000), () => setTimeout(() => response.destroy(), 200))
  })
  const { fetch, bytes } = await open(t)
  let wireBytes = 0
  const { manifest } = await fetch({ source, checksum: `sha256:${SHA256}` }, (now) => ({ wireBytes } = now))
  t.true(raw.equals(await readFile(await bytes(manifest))))
  t.is(ranges.length, 2)
  t.true(wireBytes <= raw.length + CHUNK_BYTES, `${wireBytes}`)
})

test.serial('a mirror without TLS may send an image that has a checksum, but no .torrent', async (t) => {
  process.env['SSL_CERT_FILE'] = CERTIFICATE
  t.teardown(() => void delete process.env['SSL_CERT_FILE'])
  let announces = 0
  const tracker = await server(t, (_, response) => void (announces++, response.end()))
  const torrent = { name: 'x', bytes: 5, pieceBytes: 16_384, pieces: new Uint8Array(20) }
  const mirror = await server(t, (request, response) => {
    if (request.url === '/image') return send(request, response, raw)
    // A mirror without TLS cannot be trusted with the choice of a server with TLS either.
    if (request.url === '/detour')
      return void response.writeHead(302, { location: `${origin}/x.torrent` }).end()
    response.writeHead(200, { 'content-type': 'application/x-bittorrent' })
    response.end(buildMetainfo({ ...torrent, private: false, trackers: [tracker] }))
  })
  const redirect: Serve = ({ url = '' }, response) => {
    if (url === '/x.torrent') response.end(buildMetainfo({ ...torrent, private: false, trackers: [tracker] }))
    else response.writeHead(302, { location: new URL(url, mirror).href }).end()
  }
  const origin: string = `https://127.0.0.1:${await webServer(t, redirect, true)}`
  const { fetch } = await open(t)
  const checksum = `sha256:${SHA256}`
  for (const path of ['/direct', '/detour'])
    await t.throwsAsync(fetch({ source: origin + path, checksum }), {
      message: /without TLS, which answers with a \.torrent/,
    })
  t.is(announces, 0)
  await t.notThrowsAsync(fetch({ source: `${origin}/image`, checksum }))
})

test('limits the download by the peer and by the import', async (t) => {
  const source = await server(t, (request, response) => send(request, response, raw))
  const bytesPerS = 2e6
  for (const [cap, own] of [
    [{ down: bytesPerS }, undefined],
    [{}, bytesPerS],
  ] as const) {
    const { fetch, shape } = await open(t)
    shape(cap)
    const startedMs = performance.now()
    await fetch({ source, bytesPerSecond: own })
    t.true(performance.now() - startedMs > (0.9 * raw.length * 1_000) / bytesPerS)
  }
})

test('continues after a crash, unless the file has changed', async (t) => {
  const other = content(2_000_384, 9)
  let served = raw
  let stalled = true
  const froms: number[] = []
  const source = await server(t, (request, response) => {
    froms.push(Number(/\d+/.exec(request.headers.range ?? '0')?.[0]))
    if (!stalled) return send(request, response, served)
    response.writeHead(200, {
      etag: `"${createHash('sha256').update(raw).digest('hex').slice(0, 16)}"`,
      'content-length': raw.length,
    })
    response.write(raw.subarray(0, 2_000_000))
  })
  const folder = await folderOf(t)
  for (const [now, expected] of [
    [raw, raw],
    [other, other],
  ] as const) {
    stalled = true
    const killed = await open(t, folder)
    await new Promise<void>((resolve) => {
      killed.fetch({ source }, ({ doneBytes }) => doneBytes >= 7 * CHUNK_BYTES && resolve()).catch(() => {})
    })
    await killed.close()
    stalled = false
    served = now
    const again = await open(t, folder)
    const { manifest } = await again.fetch({ source })
    t.true(expected.equals(await readFile(await again.bytes(manifest))))
    await again.close()
  }
  t.deepEqual(froms, [0, 7 * CHUNK_BYTES, 0, 7 * CHUNK_BYTES])
})

// Servers, and caches before them, that know Range and ignore If-Range: a part of the new file behind the old one would
// be neither.
for (const [what, other] of [
  ['of the same length', content(raw.length, 9)],
  ['that is longer', content(raw.length + 512_000, 9)],
  ['that ends before', content(1_000_448, 9)],
] as const)
  test(`rejects a part of another file: ${what}`, async (t) => {
    let asked = 0
    const source = await server(t, (request, response) => {
      const bytes = asked++ === 0 ? raw : other
      const etag = `"${createHash('sha256').update(bytes).digest('hex').slice(0, 16)}"`
      const from = Number(/\d+/.exec(request.headers.range ?? '0')?.[0])
      if (from >= bytes.length) return void response.writeHead(416).end()
      request.headers['if-range'] = etag
      send(request, response, bytes, asked === 1 ? 2_000_000 : bytes.length)
    })
    const { fetch, bytes } = await open(t)
    const { manifest } = await fetch({ source })
    t.true(other.equals(await readFile(await bytes(manifest))))
    t.is(asked, 3)
  })

test('follows redirects, and continues at the last server', async (t) => {
  const last = await server(t, (request, response) => send(request, response, raw))
  const first = await server(t, (_, response) => response.writeHead(302, { location: last }).end('elsewhere'))
  const { fetch, bytes } = await open(t)
  const { manifest } = await fetch({ source: first })
  t.true(raw.equals(await readFile(await bytes(manifest))))
})

test("an import that must stay off the host sends no request to the host's loopback, under any name", async (t) => {
  let requests = 0
  const source = await server(t, (request, response) => {
    requests++
    send(request, response, raw)
  })
  const { fetch } = await open(t)
  for (const host of ['127.0.0.1', 'localhost', '0x7f.1'])
    await t.throwsAsync(fetch({ source: source.replace('127.0.0.1', host), isRemoteOnly: true }), {
      message: /needs a role in the whole mesh/,
    })
  t.is(requests, 0)
})

const refusals: [what: string, serve: Serve, why: RegExp][] = [
  ['nothing is there', (_, response) => response.writeHead(404).end(), /404/],
  [
    'no length is said',
    (_, response) => {
      response.write('x')
      response.end()
    },
    /how long/,
  ],
  ['it is empty', (_, response) => response.writeHead(200, { 'content-length': 0 }).end(), /it is empty/],
  [
    'it is no disk',
    (_, response) => response.writeHead(200, { 'content-length': 5 }).end('hello'),
    /no disk/,
  ],
  [
    'it is a page that is called a torrent',
    (_, response) => response.writeHead(200, { 'content-type': 'application/x-bittorrent' }).end('<html>'),
    /no number/,
  ],
  [
    'it is packed for the way',
    (_, response) =>
      response
        .writeHead(200, { 'content-encoding': 'gzip', 'content-length': 512 })
        .end(raw.subarray(0, 512)),
    /packed with gzip/,
  ],
  [
    'it leads in a circle',
    (_, response) => response.writeHead(302, { location: '/disk.raw' }).end(),
    /more than 10/,
  ],
  [
    'it leads to a file of this host',
    (_, response) => response.writeHead(302, { location: 'file:///etc/passwd' }).end(),
    /file:/,
  ],
  [
    'it is a torrent of nobody',
    (_, response) => {
      const torrent = { name: 'x', bytes: 5, pieceBytes: 16_384, pieces: new Uint8Array(20) }
      response.writeHead(200, { 'content-type': 'application/x-bittorrent' })
      response.end(buildMetainfo({ ...torrent, private: false, trackers: [] }))
    },
    /no tracker/,
  ],
]
// Each starts a thread.
for (const [index, [what, serve, why]] of refusals.entries())
  longUnless(index === 0)(`refused: ${what}`, async (t) => {
    const source = await server(t, serve)
    const { fetch } = await open(t)
    t.regex((await t.throwsAsync(fetch({ source })))?.message ?? '', why)
  })

test('refuses an image that does not match its checksum', async (t) => {
  const source = await server(t, (request, response) => send(request, response, raw))
  const { fetch, folder } = await open(t)
  const error = await t.throwsAsync(fetch({ source, checksum: `sha256:${'0'.repeat(64)}` }))
  t.regex(error?.message ?? '', new RegExp(SHA256))
  // And is fetched again, not taken for what it is not.
  t.deepEqual(await readdir(join(folder, 'gateway', 'coming')), [])
})
