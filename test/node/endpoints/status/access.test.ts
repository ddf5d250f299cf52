import { mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { request } from 'node:https'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { Log } from '../../../../node/base/log.ts'
import { silentLog } from '../../../../node/base/log.ts'
import { tokenOf } from '../../../../node/endpoints/status/bearer.ts'
import { readPair } from '../../../../node/endpoints/status/certificate.ts'
import { serveStatus } from '../../../../node/endpoints/status/server.ts'
import { issueCertificate } from '../../../../protocols/libp2p/certificate.ts'
import { loadPrivateKey, newPrivateKey } from '../../../../protocols/libp2p/identity.ts'
import { realUntil } from '../../../contracts/until.ts'
import { fakePeer } from '../../cli/support.ts'

const EXPIRED = join(import.meta.dirname, '../../../fixtures/certificates/expired.pem')
const TOKEN = 'gwview1.SECRET'
const basic = (text: string): string => `Basic ${Buffer.from(text).toString('base64')}`

test('the token of a request', (t) => {
  const rows: [header: string | undefined, token: string | undefined][] = [
    [undefined, undefined],
    ['', undefined],
    ['Bearer abc', 'abc'],
    ['bearer   abc ', 'abc'],
    [basic('anna:abc'), 'abc'],
    [basic('anna:abc\n'), 'abc'],
    [basic('abc:'), 'abc'],
    [basic(':'), undefined],
    ['Digest abc', undefined],
    ['Basic ???', undefined],
  ]
  for (const [header, token] of rows) t.is(tokenOf(header), token, header)
})

test('everything but health needs the token, and no log has it', async (t) => {
  const lines: string[] = []
  const line = (fields: object, text: string): void => void lines.push(JSON.stringify(fields) + text)
  const log: Log = { debug: line, info: line, warn: line, error: line }
  const peer = fakePeer()
  peer.token = TOKEN
  const server = await serveStatus({ address: '127.0.0.1:0', peer, log })
  t.teardown(() => server.close())
  const get = (path: string, headers: Record<string, string> = {}) =>
    fetch(server.address + path, { headers })
  for (const path of ['/', '/v1/vms', '/metrics', '/openapi.json', '/nowhere']) {
    const refused = await get(path)
    t.is(refused.status, 401, path)
    t.regex(refused.headers.get('www-authenticate') ?? '', /Bearer .*Basic /)
    t.like(await refused.json(), { kind: 'error', code: 'VIEWER_REFUSED', details: { why: 'missing' } })
    t.is((await get(path, { authorization: 'Bearer gwview1.GUESS' })).status, 401, path)
    const ended = path === '/nowhere' ? 404 : 200
    t.is((await get(path, { authorization: `Bearer ${TOKEN}` })).status, ended, path)
    t.is((await get(path, { authorization: basic(`anna:${TOKEN}`) })).status, ended, path)
  }
  t.regex(await (await get('/', { accept: 'text/html' })).text(), /needs a token: godwit token create/)
  for (const path of ['/healthz', '/readyz']) t.is((await get(path)).status, 200)
  t.is(lines.filter((each) => each.includes('invalid token')).length, 1)
  t.notRegex(lines.join('\n'), /SECRET|GUESS/)
})

async function newPair(): Promise<{ cert: string; key: string }> {
  return issueCertificate(loadPrivateKey(newPrivateKey()))
}

/** The certificate that the endpoint shows, in PEM, and its answer. */
const overTls = (address: string): Promise<{ status: number | undefined; cert: string }> =>
  new Promise((resolve, reject) => {
    request(`${address}/healthz`, { agent: false, rejectUnauthorized: false }, (response) => {
      const { raw } = (
        response.socket as unknown as { getPeerCertificate(): { raw: Buffer } }
      ).getPeerCertificate()
      response.resume()
      resolve({ status: response.statusCode, cert: raw.toString('base64') })
    })
      .on('error', reject)
      .end()
  })

const bare = (pem: string): string => pem.replaceAll(/-----[^-]+-----|\s/g, '')

function folderOf(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-tls-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  return folder
}

test('a renewed certificate is used at once, and a wrong one leaves the last good one in use', async (t) => {
  const folder = folderOf(t)
  const certFile = join(folder, 'cert.pem')
  const keyFile = join(folder, 'key.pem')
  const put = ({ cert, key }: { cert: string; key: string }): void => {
    writeFileSync(join(folder, 'new'), key)
    renameSync(join(folder, 'new'), keyFile)
    writeFileSync(join(folder, 'new'), cert)
    renameSync(join(folder, 'new'), certFile)
  }
  const first = await newPair()
  const second = await newPair()
  put(first)
  const peer = fakePeer()
  const tls = { certFile, keyFile, lookMs: 20 }
  const server = await serveStatus({ address: '127.0.0.1:0', peer, log: silentLog, tls })
  t.teardown(() => server.close())
  t.regex(server.address, /^https:/)
  t.deepEqual(await overTls(server.address), { status: 200, cert: bare(first.cert) })
  put({ cert: first.cert, key: second.key })
  await realUntil(() => peer.problems.length > 0, 5_000)
  t.regex(peer.problems.at(-1) ?? '', /cert\.pem .*does not belong to the key in .*key\.pem/)
  t.is((await overTls(server.address)).cert, bare(first.cert))
  put(second)
  await realUntil(() => peer.problems.at(-1) === '', 5_000)
  t.is((await overTls(server.address)).cert, bare(second.cert))
  const expired = readFileSync(EXPIRED, 'utf8')
  put({ cert: expired, key: expired })
  await realUntil(() => /cert\.pem .*expired at 2021-01-01/.test(peer.problems.at(-1) ?? ''), 5_000)
})

test('without any certificate the endpoint waits for one, and names the file', async (t) => {
  const folder = folderOf(t)
  const file = join(folder, 'both.pem')
  const peer = fakePeer()
  const tls = { certFile: file, keyFile: file, lookMs: 20 }
  const server = await serveStatus({ address: '127.0.0.1:0', peer, log: silentLog, tls })
  t.teardown(() => server.close())
  t.regex(peer.problems.join(), /both\.pem/)
  await t.throwsAsync(overTls(server.address))
  const { cert, key } = await newPair()
  // As an editor on Windows writes it.
  writeFileSync(file, `\uFEFF${cert}\n${key}`.replaceAll('\n', '\r\n'))
  await realUntil(() => peer.problems.at(-1) === '', 5_000)
  t.like(await overTls(server.address), { status: 200, cert: bare(cert) })
})

test('a wrong file is named with its mistake', async (t) => {
  const folder = folderOf(t)
  const { cert, key } = await newPair()
  const rows: [cert: string, key: string, message: RegExp][] = [
    [key, key, /cert .*has a private key and no certificate/],
    ['hello', key, /cert .*no certificate in PEM form/],
    [cert, cert, /key .*no private key in PEM form/],
    [cert.replace(/\n.{20}/, '\n'), key, /cert .*damaged/],
    [cert, key.replace(/\n.{20}/, '\n'), /key .*damaged/],
    [cert, key.replaceAll('PRIVATE', 'ENCRYPTED PRIVATE'), /key .*passphrase/],
    [cert, (await newPair()).key, /does not belong to the key/],
  ]
  const certFile = join(folder, 'cert')
  const keyFile = join(folder, 'key')
  for (const [at, [first, second, message]] of rows.entries()) {
    writeFileSync(certFile, first)
    writeFileSync(keyFile, second)
    t.throws(() => readPair({ certFile, keyFile }), { message }, String(at))
  }
})

test('a stream of events ends soon after its token', async (t) => {
  const peer = fakePeer()
  peer.token = TOKEN
  const server = await serveStatus({ address: '127.0.0.1:0', peer, log: silentLog })
  t.teardown(() => server.close())
  const headers = { authorization: `Bearer ${TOKEN}`, accept: 'text/event-stream' }
  const stream = await fetch(`${server.address}/v1/events`, { headers })
  t.is(stream.status, 200)
  peer.token = 'another'
  await t.throwsAsync(stream.text())
})
