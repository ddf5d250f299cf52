/** Secrets from their sources to the text that a guest gets, without peers. */
import { hash, randomBytes } from 'node:crypto'
import test from 'ava'
import { parse } from 'yaml'
import { publicKeyOf, seal, sealedAlsoFor, unseal, whyTooLong } from '../../../node/vm/user-data/envelope.ts'
import {
  escapeSecrets,
  secretNamesIn,
  splitSealed,
  withSealed,
} from '../../../node/vm/user-data/sealed-user-data.ts'
import { fillSecrets } from '../../../node/vm/user-data/secret-filling.ts'
import { SEALED_HOSTS_MAX, USER_DATA_LENGTH_MAX } from '../../../protocols/limits.ts'

const VALUE = `"it's": [a, b] # \\n $& \${secret.pay}\n- x\r\n\t\u0085\u2028\0 ü😀 `
const VALUES = new Map([['pay', VALUE]])
const keyOf = (host: number): Buffer => hash('sha256', String(host), 'buffer')
const newKey = (): Buffer => randomBytes(32)
const SEALED = seal(VALUES, { site: 'hill', project: 'retail' }, [publicKeyOf(keyOf(0))], newKey)

function filled(text: string): string {
  const result = fillSecrets(text, VALUES)
  return 'why' in result ? result.why : result.text
}

test('a value stays one value in each form of scalar, and the rest stays to the byte', (t) => {
  const forms: [written: string, read: unknown][] = [
    ['${secret.pay} # a comment', VALUE],
    ["'a ''${secret.pay}'", `a '${VALUE}`],
    ['&anchor !!str "${secret.pay}${secret.pay}"', VALUE + VALUE],
    ['| # a comment\n  KEY=${secret.pay}\n  b\n', `KEY=${VALUE}\nb\n`],
    ['>-\r\n  a\r\n  ${secret.pay}\r', `a ${VALUE}`],
    ['\n  - b: |+\n      ${secret.pay}\n\n    c: d', [{ b: `${VALUE}\n\n`, c: 'd' }]],
    ["[{ b: '${secret.pay}' }]", [{ b: VALUE }]],
    [escapeSecrets('${secret.pay}${secret.}$') + '${secret.pay}', `\${secret.pay}\${secret.}$${VALUE}`],
  ]
  for (const [written, read] of forms) {
    const text = filled(`#cloud-config\na: ${written}\nmode:   0644\n`)
    t.deepEqual(parse(text, { version: '1.1' }), { a: read, mode: 0o644 }, written)
    t.true(text.endsWith('\nmode:   0644\n'))
  }
})

test('a script, broken YAML and an unknown name are refused', (t) => {
  t.regex(filled('#!/bin/sh\necho ${secret.pay}'), /only into a #cloud-config/)
  t.regex(filled('#cloud-config\na: [${secret.pay}]'), /line 2 .* needs quotes/)
  t.regex(filled('#cloud-config\na: ${secret.constructor}'), /no value .* constructor/)
})

test('stored user data gives back its text and its envelopes', (t) => {
  const text = 'a\n#godwit-sealed of the operator\n${secret.pay}'
  t.deepEqual(splitSealed(text), { text, envelopes: [] })
  t.deepEqual(splitSealed(`${withSealed(withSealed(text, 'one'), 'two')}\n`), {
    text,
    envelopes: ['one', 'two'],
  })
  t.deepEqual(secretNamesIn(escapeSecrets(text)), [])
  t.is(withSealed(escapeSecrets(text), undefined), text)
})

test('an envelope opens only for its hosts, and only under its site and project', (t) => {
  t.deepEqual(unseal(SEALED, keyOf(0)), VALUES)
  t.is(unseal(SEALED, keyOf(1)), undefined)
  for (const changed of [
    SEALED.replace('hill', 'town'),
    SEALED.replace('retail', 'lab'),
    SEALED.slice(0, -4),
    '',
  ]) {
    t.is(unseal(changed, keyOf(0)), undefined)
    t.is(sealedAlsoFor(changed, keyOf(0), publicKeyOf(keyOf(1)), newKey), undefined)
  }
})

test('user data that fits still fits after any number of new hosts', (t) => {
  let envelope = SEALED
  for (let host = 0; host <= SEALED_HOSTS_MAX; host++)
    envelope = sealedAlsoFor(envelope, keyOf(host), publicKeyOf(keyOf(host + 1)), newKey) ?? ''
  t.deepEqual(unseal(envelope, keyOf(SEALED_HOSTS_MAX + 1)), VALUES)
  const longest = 'x'.repeat(USER_DATA_LENGTH_MAX - withSealed('', envelope).length)
  t.is(whyTooLong(withSealed(longest, SEALED)), undefined)
  t.truthy(whyTooLong(withSealed(`${longest}x`, SEALED)))
})
