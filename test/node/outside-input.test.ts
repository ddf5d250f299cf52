/** Text from outside that is far past a bound is refused with the reason, and costs about as much as reading it. */
import test, { type ExecutionContext } from 'ava'
import { checkQuestion } from '../../node/rpc/request-permissions.ts'
import { tokenOf } from '../../node/endpoints/status/bearer.ts'
import { parseSpec } from '../../node/vm/spec/spec-text.ts'
import { decodeAnswer, parseJson } from '../../protocols/ask/answers.ts'
import { answer } from '../../protocols/ask/messages.ts'
import { describeFailure } from '../../protocols/errors.ts'
import { findToken } from '../../protocols/join/pasted-token.ts'
import { withoutSecrets } from '../../protocols/url-secrets.ts'
import { refusalOf } from '../simulator/plan/support.ts'

/** Ten times what the slowest case takes; each took minutes or all memory without its bound. */
const CPU_MS_MAX = 3_000

function quickly<T>(t: ExecutionContext, read: () => T): T {
  const before = process.cpuUsage()
  const result = read()
  const ms = process.cpuUsage(before).user / 1_000
  t.true(ms < CPU_MS_MAX, `${ms} ms`)
  return result
}

const times = (count: number, line: (n: number) => string): string =>
  Array.from({ length: count }, (_, n) => line(n)).join('')
const DEEP = `${'['.repeat(50_000)}${']'.repeat(50_000)}`
const SHOPS = 'sites: [{ name: shop, count: 256 }]\n'

const PLANS: readonly [what: string, text: string, refusal: RegExp, table?: string][] = [
  [
    'counts of sites',
    `sites:\n${times(1_024, (n) => `- { name: s${n}, count: 256 }\n`)}`,
    /262144 sites, over 256/,
  ],
  [
    'counts of VMs',
    `${SHOPS}vms:\n${times(1_024, (n) => `- { name: v${n}, sites: all, count: 256 }\n`)}`,
    /67108864 VMs, over 4096/,
  ],
  [
    'repeated events',
    `${SHOPS}events:\n${'- { at: 1 s, power: all, every: 1 s, times: 256 }\n'.repeat(1_024)}`,
    /67108864 events, over 2048/,
  ],
  [
    'aliases of a long list',
    `${SHOPS}vms:\n- &v { name: v, sites: [${'all, '.repeat(1_000)}] }\n${'- *v\n'.repeat(1_000)}`,
    /aliases stand for more than 1048576/,
  ],
  [
    'aliases of aliases',
    `a0: &a0 [x]\n${times(40, (n) => `a${n + 1}: &a${n + 1} [*a${n}, *a${n}]\n`)}`,
    /aliases stand for more/,
  ],
  ['an alias in its own anchor', 'sites: &s [*s]', /aliases stand for more/],
  ['many aliases', `name: &n x\nsites: [${'*n, '.repeat(3_000)}]`, /more than 2048 aliases/],
  ['brackets', `sites: ${DEEP}`, /nested too deeply/],
  ['lists in lists', `sites:\n${'- '.repeat(50_000)}`, /nested too deeply/],
  ['closing brackets', ']\n'.repeat(400_000), /^mesh.yaml:1:1: yaml/],
  ['a long quantity', `sites: [{ name: a, rate: "${'1'.repeat(200_000)}" }]`, /at most 100 characters/],
  [
    'a table that is named again and again',
    `sites:\n${'- csv: t\n'.repeat(1_000)}`,
    /more than 400000 cells/,
    `name\n${times(2_000, (n) => `s${n}\n`)}`,
  ],
  [
    'a table of many sites',
    'links: t',
    /20001 sites, over 256/,
    `from,to,ms\n${times(20_000, (n) => `hq,s${n},1\n`)}`,
  ],
  ['a long title', 'sites: t', /first row must have titles/, `a${' _'.repeat(200_000)}b,c\n`],
]
for (const [what, text, refusal, table = ''] of PLANS)
  test(`a network file with ${what}`, (t) =>
    t.regex(
      quickly(t, () => refusalOf(text, { t: table })),
      refusal,
    ))

test('aliases within the bounds are read', (t) => {
  t.is(
    refusalOf(
      `sites:\n- { name: hq, rate: &r 20 Mbit/s }\n${times(200, (n) => `- { name: s${n}, rate: *r }\n`)}`,
    ),
    'accepted',
  )
})

test('specs that made patterns search for ever', (t) => {
  for (const text of [
    '<!-- -->'.repeat(200),
    `apiVersion: ${'a'.repeat(32_000)}`,
    'name: a\nmemory: { toString: 1 }',
  ])
    t.like(
      quickly(t, () => parseSpec(text, 'web.yaml')),
      { failure: { code: 'SPEC_INVALID' } },
    )
})

test('headers, tokens and URLs', (t) => {
  const spaced = `x${' '.repeat(200_000)}x`
  t.is(
    quickly(t, () => tokenOf(`Bearer ${spaced} `)),
    spaced,
  )
  t.false(quickly(t, () => findToken(`gw1.${'.'.repeat(200_000)}a`)).ok)
  const word = 'a'.repeat(200_000)
  t.is(
    quickly(t, () => withoutSecrets(word)),
    word,
  )
})

test('requests and answers of peers that are nested deeply, or have countless keys', (t) => {
  const message = /it is nested more than 32 deep/
  t.throws(() => parseJson(`{"changes":{"nics":${DEEP}}}`, 'ask.params'), { message })
  const answered = decodeAnswer(answer.encode({ json: DEEP }))
  t.regex(answered.ok ? '' : describeFailure(answered.failure), message)
  const spec = `{"name":"a","cpus":1,"memoryMiB":64,"disks":[{}],"labels":{},"more":${'['.repeat(9_000)}${']'.repeat(9_000)}}`
  t.throws(() => checkQuestion('move.check-host', { vm: 'a', spec }), { message })
  t.throws(() => parseJson(`{${times(2_000, (n) => `"k${n}":0,`)}"k":0}`, 'ask.params', 1_024), {
    message: /more than 1024 keys/,
  })
})
