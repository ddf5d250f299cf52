/**
 * The comparisons of `placement.require` and `placement.prefer`: `disk = ssd`, `site in [hq, dc]`, `rtt(hq) < 30ms`, `not kvm`.
 * A subject that a host lacks meets only `!=`, `not in` and `not`. This file needs no zod, so the CLI can check its flags with it.
 */
import { durationMs } from '../base/duration.ts'

export type Subject = {
  readonly kind: 'label' | 'site' | 'host' | 'arch' | 'kvm' | 'device' | 'rtt'
  /** The name of the label, of the device, or of the site in `rtt()`. It is empty for the other kinds. */
  readonly name: string
}

const ORDERS = {
  '<': (a, b) => a < b,
  '<=': (a, b) => a <= b,
  '>': (a, b) => a > b,
  '>=': (a, b) => a >= b,
} as const satisfies Record<string, (a: number, b: number) => boolean>

export type Clause = Subject & {
  readonly text: string
  readonly test: 'has' | 'lacks' | 'in' | 'not in' | keyof typeof ORDERS
  /** The values to compare with. A round-trip time is in milliseconds. */
  readonly values: readonly string[]
}

const HOW = 'write it like disk = ssd, rack != 2, site in [hq, dc], rtt(hq) < 30ms, device(dongle) or kvm'
const FORM =
  /^(not +|! *)?([\w./-]+)(?: *\( *([\w./-]+) *\))?(?: *(==|=|!=|<=|>=|<|>) *(.+)| +(in|not +in) *\[(.*)\])?$/
const VALUE = /^(?:"([^"]*)"|'([^']*)'|([^\s"'=<>!&|~*,[\]()]+))$/
const NUMBER = /^-?\d+(\.\d+)?$/
const ARCHS = new Map([
  ...['x86_64', 'x86-64', 'amd64', 'x64'].map((name) => [name, 'x86_64'] as const),
  ...['aarch64', 'arm64'].map((name) => [name, 'aarch64'] as const),
])

/** Returns the name of an architecture as `uname -m` prints it. */
export const archNamed = (name: string): string => ARCHS.get(name) ?? name

/** @returns The clause, or what is wrong with the text. */
export function parseClause(written: string): Clause | string {
  const text = written.trim()
  const [, not, word, argument, sign, value, among, list] = FORM.exec(text) ?? []
  if (word === undefined || /\p{Cc}/u.test(text) || (not && (sign ?? among))) return HOW
  const subject = subjectOf(word, argument)
  if (typeof subject === 'string') return subject
  const values = (list?.split(',') ?? (value === undefined ? [] : [value])).map((each) =>
    VALUE.exec(subject.kind === 'rtt' ? each.replace(/ (?=m?s$)/, '') : each.trim())
      ?.slice(1)
      .join(''),
  )
  if (!values.every((each) => each !== undefined)) return HOW
  return checked({ ...subject, text, values, test: testOf(sign ?? among ?? (not ? 'lacks' : 'has')) })
}

function subjectOf(word: string, name: string | undefined): Subject | string {
  if (name !== undefined)
    return word === 'rtt' || word === 'device' || word === 'label'
      ? { kind: word, name }
      : `there is no ${word}(), only rtt(SITE), device(NAME) and label(KEY)`
  if (word === 'rtt') return 'name the site: rtt(hq) < 30ms'
  if (word === 'device') return 'name the device: device(dongle)'
  const isBuiltIn = word === 'site' || word === 'host' || word === 'arch' || word === 'kvm'
  return isBuiltIn ? { kind: word, name: '' } : { kind: 'label', name: word }
}

function testOf(sign: string): Clause['test'] {
  if (sign.startsWith('=')) return 'in'
  return sign === '!=' || sign.startsWith('not') ? 'not in' : (sign as Clause['test'])
}

/** Checks that the comparison suits the clause's subject. Returns the normalized clause, or an error message. */
function checked(clause: Clause): Clause | string {
  const { kind, test, values } = clause
  const [value = ''] = values
  const isOrder = test in ORDERS
  switch (kind) {
    case 'label':
      return isOrder && !NUMBER.test(value) ? `${test} compares numbers, and ${value} is none` : clause
    case 'rtt': {
      // Only durations such as `30ms` or `1.5s` are accepted, because placement clauses are stored as text, and
      // released peers read only this form.
      if (!isOrder || !/^\d+(\.\d+)?m?s$/.test(value))
        return 'a round trip takes < or >, and a unit: rtt(hq) < 30ms'
      return { ...clause, values: [`${durationMs(value)}`] }
    }
    case 'kvm':
    case 'device':
      if (values.length === 0) return clause
      if (isOrder || !/^(true|yes|false|no)$/.test(values.join())) return `${kind} is true or false`
      return { ...clause, values: [], test: /true|yes/.test(value) === (test === 'in') ? 'has' : 'lacks' }
    case 'site':
    case 'host':
    case 'arch':
      if (isOrder || values.length === 0) return `${kind} takes =, !=, in or not in`
      if (kind !== 'arch') return clause
      return values.every((each) => ARCHS.has(each))
        ? { ...clause, values: values.map(archNamed) }
        : 'arch is x86_64 or aarch64'
  }
}

/**
 * Whether a host meets the clause.
 * @param value The host's value for the clause's subject.
 */
export function isMet({ test, values }: Clause, value: string | undefined): boolean {
  if (value === undefined) return test === 'lacks' || test === 'not in'
  if (test === 'has' || test === 'lacks') return test === 'has'
  if (test === 'in' || test === 'not in') return values.includes(value) === (test === 'in')
  return NUMBER.test(value) && ORDERS[test](Number(value), Number(values[0]))
}

/** Parses placement conditions such as `disk = ssd`, and skips those that only a newer version can read. */
export const clausesIn = (texts: readonly string[] = []): Clause[] =>
  texts.map(parseClause).filter((each) => typeof each !== 'string')

/**
 * Returns clauses that no host can meet at once: a pair, unless the contradiction needs more. Returns an empty list if
 * there is no contradiction.
 */
export function exclusive<C extends Clause>(clauses: readonly C[]): C[] {
  const distinct = new Map(clauses.toReversed().map((each) => [each.text, each]))
  const bySubject = Map.groupBy([...distinct.values()].toReversed(), ({ kind, name }) => `${kind} ${name}`)
  const found = bySubject.values().find((same) => !canMeet(same)) ?? []
  const pairs = found.flatMap((a, at) => found.slice(at + 1).map((b) => [a, b]))
  return pairs.find((pair) => !canMeet(pair)) ?? found
}

/**
 * Whether any value meets all the clauses. It is enough to try the values that they name, the numbers next to those,
 * one unnamed value, and no value.
 */
function canMeet(clauses: readonly Clause[]): boolean {
  const named = clauses.flatMap(({ values }) => values)
  const near = named.flatMap((value) => [-1e-6, 1e-6].map((step) => (Number(value) + step).toFixed(6)))
  return [undefined, '\0', ...named, ...near].some((value) => clauses.every((each) => isMet(each, value)))
}
