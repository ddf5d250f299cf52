/** The questions and refusals of `token create`. */
import test from 'ava'
import { failed, ok } from '../../../protocols/outcome.ts'
import { fakeIo, served, type } from './support.ts'

const TOKEN = { token: 'gw1.SECRET', id: 'ID', expiresAt: '2026-11-21T15:00:00.000Z' }
const peer = await served({
  'token.create': ({ limited, site }: { limited?: boolean; site: string }) =>
    limited === undefined
      ? failed({ code: 'TRUST_UNDECIDED', site })
      : ok({ ...TOKEN, founds: limited ? 'limited' : 'trusted' }),
})
test.after.always(() => peer.end())

const FOR_HILL = ['token', 'create', '--site', 'hill']
const atTerminal = (stdin: string) => fakeIo({ stdin, stdinTty: true, stderrTty: true })

test('a script must say whether a new site is trusted, and --yes is no answer', async (t) => {
  for (const said of [
    await type(peer, FOR_HILL),
    await type(peer, [...FOR_HILL, '--yes'], atTerminal('y\n')),
  ]) {
    t.like(said, { exit: 2, stdout: '' })
    t.regex(said.stderr, /--trusted[^]*--limited/)
  }
})

test('a terminal is asked, also when the token goes into a pipe', async (t) => {
  for (const [answer, founds] of [
    ['y\n', 'trusted'],
    ['\n', 'limited'],
  ] as const) {
    const said = await type(peer, FOR_HILL, atTerminal(answer))
    t.like(said, { exit: 0, stdout: 'gw1.SECRET\n' })
    t.regex(said.stderr, /In a recovery, it cannot[^]*--recover-mesh[^]*Trust hill\?/)
    t.true(said.stderr.includes(`a site that it founds is ${founds}`))
  }
})

test('the roles operator and admin need a scope', async (t) => {
  for (const role of ['operator', 'admin']) {
    const said = await type(peer, ['token', 'create', '--role', role])
    t.like(said, { exit: 2, stdout: '' })
    t.regex(said.stderr, /needs a scope/)
  }
})
