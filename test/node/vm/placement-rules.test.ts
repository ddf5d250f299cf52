import test from 'ava'
import { clausesIn, exclusive, isMet, parseClause } from '../../../node/vm/clauses.ts'
import { contradiction, type Rules } from '../../../node/vm/placement-rules.ts'
import { parseSpec } from '../../../node/vm/spec/spec-text.ts'

test('a clause is met by one value, and not by another', (t) => {
  const rows: [string, string | undefined, string | undefined][] = [
    ['disk = ssd', 'ssd', undefined],
    ['disk=="fast ssd"', 'fast ssd', 'fast'],
    ['disk != hdd', undefined, 'hdd'],
    ['site in [hq, dc]', 'dc', 'hill'],
    ['host not in [a,b]', 'c', 'b'],
    ['rack >= 9', '10', 'top'],
    ['rtt(hq) < 30 ms', '29.9', undefined],
    ['rtt(hq) <= 0.1s', '100', '101'],
    ['arch = amd64', 'x86_64', 'aarch64'],
    ['kvm', '', undefined],
    ['kvm = false', undefined, ''],
    ['not device(dongle)', undefined, 'yes'],
  ]
  for (const [text, ...values] of rows)
    t.deepEqual(
      clausesIn([text]).flatMap((clause) => values.map((value) => isMet(clause, value))),
      [true, false],
      text,
    )
})

test('what could be misread is refused', (t) => {
  const texts =
    '; a =; a = b and c = d; a = b,c; a =~ b; host = db*; site in []; site in [hq; site; rtt(hq) < 30; rtt < 3ms; a < b; not a = b; kvm = 2; arch = sparc; f(x)'
  for (const text of texts.split(';')) t.is(typeof parseClause(text), 'string', text)
})

test('the clauses that exclude each other are found', (t) => {
  const found = (...texts: string[]): string[] => exclusive(clausesIn(texts)).map(({ text }) => text)
  t.deepEqual(found('disk', 'disk = ssd', 'kvm', 'disk = hdd'), ['disk = ssd', 'disk = hdd'])
  t.is(found('rtt(hq) < 10ms', 'rtt(hq) >= 10ms').length, 2)
  t.is(found('site in [a, b]', 'site != a', 'site != b').length, 3)
  t.deepEqual(found('rack > 1', 'rack < 2', 'disk', 'disk != hdd', 'rtt(a) < 1ms', 'rtt(b) > 2ms'), [])
})

test('a spec is refused at the line of its contradiction', (t) => {
  const parsed = (rules: string) =>
    parseSpec(`name: a\ndisks: [{ size: 1G }]\nlabels: { disk: ssd }\nplacement:\n${rules}`, 'a.yaml')
  t.true(
    parsed(
      ' require: [disk = ssd, "site in [hq, dc]", rtt(hq) < 30ms]\n prefer: [{ if: host = quay, weight: 50 }]\n apart: [{ group: db }]\n together: [{ group: db, by: site }]',
    ).ok,
  )
  t.like(parsed(' require: [not disk]'), {
    failure: { line: 5, why: '"label disk=ssd" and "not disk" contradict each other' },
  })
  t.like(parsed(' apart: [{ group: db, by: rack }]\n together: [{ group: db }]'), { failure: { line: 6 } })
})

test('rules of several VMs contradict each other, also by way of a third', (t) => {
  const vm = (name: string, placement: Rules) => ({ name, labels: {}, placement })
  const x = { group: 'x' }
  const y = { group: 'y' }
  const apart = [{ group: 'db' }]
  const a = vm('a', { apart, together: [x] })
  const c = vm('c', { apart, together: [y] })
  t.is(contradiction(a, [c]), undefined)
  t.regex(
    contradiction(vm('b', { together: [x, y] }), [a, c]) ?? '',
    /^"apart db by host" and "together x by host".* for a and c$/,
  )
  const near = (clause: string) => vm('d', { apart, together: [{ ...x, by: 'site' }], require: [clause] })
  t.is(contradiction(near('disk = ssd'), [near('disk = hdd')]), undefined)
  t.truthy(contradiction(near('site = hq'), [near('site = dc')]))
})
