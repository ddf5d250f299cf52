/** Messages and questions of `godwit join`. A join listener without a mesh answers it. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { runCli } from '../../../node/cli/program.ts'
import { refusesNewSite } from '../../../node/features/mesh/join-listener.ts'
import type { JoinHello } from '../../../protocols/join/messages.ts'
import { encodeToken, hashSecret } from '../../../protocols/join/token.ts'
import { newPrivateKey, peerIdOf } from '../../../protocols/libp2p/identity.ts'
import { openJoinListener, type JoinListener } from '../../../protocols/libp2p/join-listener.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { type FakeIo, fakeIo } from './support.ts'

const folder = mkdtempSync(join(tmpdir(), 'godwit-joins-'))
const issuer = newPrivateKey()
const hellos: JoinHello[] = []
const secret = new Uint8Array(32).fill(3)
const id = '01JZ0000000000000000000001'
let joinListener: JoinListener

/** A mesh that has site harbour. */
test.before(async () => {
  joinListener = await openJoinListener({
    privateKey: issuer,
    listen: ['/ip4/127.0.0.1/tcp/0'],
    handler: (_from, hello, _address, reply) => {
      hellos.push(hello)
      if (hello.asksAboutSite === true)
        return reply(failed({ code: 'SITE_NEW', site: hello.site, sites: ['harbour'] }))
      const peers = [{ id: peerIdOf(issuer), name: 'quay', site: 'harbour', addresses: [] }]
      return reply(ok({ meshId: '01JZ0000000000000000000002', siteId: 'abcd1234', founder: true, peers }))
    },
  })
})
test.after.always(async () => {
  await joinListener.close()
  rmSync(folder, { recursive: true, force: true })
})

const tokenFor = (site?: string, addresses = joinListener.addresses()): string =>
  encodeToken({
    mesh: '01JZ0000000000000000000002',
    id,
    secret,
    issuer: peerIdOf(issuer),
    addresses,
    expiresMs: Date.now() + 60_000,
    site,
  })

async function type(name: string, argv: string[], io: FakeIo): Promise<FakeIo & { exit: number }> {
  const exit = await runCli(['join', ...argv, '--data-dir', join(folder, name)], io)
  return Object.assign(io, { exit })
}
const terminal = { stdinTty: true, stderrTty: true }

test.serial('an unknown site is asked about on a terminal, and nothing happens without a yes', async (t) => {
  const env = { HOME: folder, GODWIT_TOKEN: tokenFor() }
  const no = await type('a', ['--site', 'habour'], fakeIo({ ...terminal, env, stdin: 'n' }))
  t.is(no.exit, 1, no.stderr)
  t.regex(no.stderr, /no site named habour, only harbour\. Create it\? \[y\/N\] nothing was changed/)
  t.is(hellos.length, 1)
  const yes = await type('a', ['--site', 'hill'], fakeIo({ ...terminal, env, stdin: 'y' }))
  t.is(yes.exit, 0, yes.stderr)
  t.deepEqual(
    hellos.map(({ site, asksAboutSite }) => [site, asksAboutSite]),
    [
      ['habour', true],
      ['hill', true],
      ['hill', undefined],
    ],
  )
})

test.serial('a script gets a warning about a new site, but not if the token names it', async (t) => {
  const script = await type('b', ['--site', 'hill'], fakeIo({ stdin: tokenFor() }))
  t.is(script.exit, 0, script.stderr)
  t.regex(script.stderr, /warning: site hill is new; the mesh also has harbour/)
  const named = await type('c', ['-o', 'json'], fakeIo({ stdin: `> ${tokenFor('hill')}` }))
  t.is(named.exit, 0, named.stderr)
  t.notRegex(named.stderr, /warning/)
  t.deepEqual((JSON.parse(named.stdout) as { item: object }).item, {
    mesh: '01JZ0000000000000000000002',
    peer: (JSON.parse(named.stdout) as { item: { peer: string } }).item.peer,
    site: 'hill',
  })
})

test('the site must be that of the token, and be named by one of both', async (t) => {
  const other = await type('d', ['--site', 'moor'], fakeIo({ stdin: tokenFor('hill') }))
  t.is(other.exit, 3)
  t.regex(other.stderr, /it is for site hill\n {2}try: godwit join --site hill/)
  const none = await type('e', [], fakeIo({ stdin: tokenFor() }))
  t.is(none.exit, 2)
  t.regex(none.stderr, /--site is missing/)
})

test('a join listener that does not answer is named with its address and port', async (t) => {
  const silent = await type('f', [], fakeIo({ stdin: tokenFor('hill', ['/ip4/127.0.0.1/tcp/1']) }))
  t.is(silent.exit, 5)
  t.regex(silent.stderr, /127\.0\.0\.1 port 1 refused the connection/)
})

test('the names of sites are for those who have a valid token', (t) => {
  const token = { id, secretHash: hashSecret(secret), siteName: '', expiresMs: 1, issuer: 'x', usedBy: '' }
  const sites = { aaaaaaa1: { id: 'aaaaaaa1', name: 'harbour', founder: 'x' } }
  const hello = {
    tokenId: id,
    secret,
    name: 'p',
    site: 'hill',
    addresses: [],
    version: 1,
    asksAboutSite: true,
  }
  const state = (over: object) => ({ sites, tokens: { [id]: { ...token, state: 'open' as const, ...over } } })
  const hash = hashSecret(secret)
  t.like(refusesNewSite(state({}), hello, hash), { code: 'SITE_NEW', sites: ['harbour'] })
  t.is(refusesNewSite(state({}), hello, hashSecret(new Uint8Array(32))), undefined)
  t.is(refusesNewSite(state({ state: 'revoked' }), hello, hash), undefined)
  t.is(refusesNewSite(state({ siteName: 'hill' }), hello, hash), undefined)
  t.is(refusesNewSite(state({}), { ...hello, site: 'harbour' }, hash), undefined)
  t.is(refusesNewSite(state({}), { ...hello, asksAboutSite: false }, hash), undefined)
})
