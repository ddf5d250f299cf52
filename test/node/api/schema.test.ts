/** `godwit schema api` describes every operation, and the requests and answers of a simulated peer fit its schemas. */
import test from 'ava'
import { z } from 'zod'
import { apiSchema } from '../../../node/cli/api-schema.ts'
import { plain } from '../../../node/cli/files/kind.ts'
import { type Method, OPERATIONS } from '../../../node/rpc/operations.ts'
import { requestOf } from './samples.ts'
import { Mesh } from '../mesh.ts'

const { operations } = plain(apiSchema())
const METHODS = Object.keys(OPERATIONS) as Method[]

/** Returns why the value does not fit the printed schema, or undefined if it fits. */
const misfit = (method: Method, part: 'answer' | 'params', value: unknown): string | undefined =>
  z.fromJSONSchema(operations[method]?.[part] ?? false).safeParse(plain(value)).error?.message

test('every operation is described, with its effect and its role', (t) => {
  t.deepEqual(Object.keys(operations), METHODS.toSorted())
  t.like(operations, {
    'vm.list': { changes: false, role: 'viewer', localOnly: false },
    'vm.user-data': { changes: false, role: 'operator' },
    'vm.create': { changes: true, role: 'operator' },
    'token.create': { changes: true, role: 'admin' },
  })
})

test('no pattern has a Unicode property, which many validators refuse', (t) => {
  t.false(JSON.stringify(operations).includes(String.raw`\p{`))
})

test('a request with all options fits the schema of each operation', (t) => {
  for (const method of METHODS)
    t.is(misfit(method, 'params', requestOf(method, OPERATIONS[method].params)), undefined, method)
})

test('a request may have no unknown key, but an answer may', (t) => {
  t.truthy(misfit('vm.stop', 'params', {}))
  t.truthy(misfit('vm.stop', 'params', { name: 'web', newer: true }))
  t.truthy(misfit('volume.create', 'params', { name: 'data', sizeMiB: 1, size: '1GiB' }))
  t.truthy(misfit('vm.move', 'answer', {}))
  t.falsy(misfit('vm.user-data', 'answer', { userData: '', newer: true }))
})

test('the requests and answers of a simulated peer fit', (t) => {
  const mesh = new Mesh()
  mesh.running('web', 'aa-1')
  const lists = METHODS.filter(
    (method) => operations[method]?.role === 'viewer' && OPERATIONS[method].params.safeParse({}).success,
  )
  const requests: (readonly [Method, object])[] = [
    ['vm.create', { spec: { name: 'db', memory: '64MiB', disks: [{ image: 'base', size: '1GiB' }] } }],
    ['vm.show', { name: 'web' }],
    ['vm.stop', { name: 'web' }],
    ['vm.set', { name: 'web', changes: { cpus: 2 } }],
    ['vm.forecast', { name: 'web', to: 'bb-1' }],
    ['vm.move', { name: 'web', to: 'bb-1' }],
    ['project.create', { name: 'office' }],
    ['recovery-key.set', { key: `AAAAC3NzaC1lZDI1NTE5AAAAI${'A'.repeat(43)}` }],
    ['owner-key.set', { key: 'A'.repeat(43) }],
    // `site.prices` has no answer while the site has no prices.
    ...lists.filter((method) => method !== 'site.prices').map((method) => [method, {}] as const),
    ['vm.delete', { name: 'db' }],
  ]
  for (const [method, params] of requests) {
    t.is(misfit(method, 'params', params), undefined, method)
    const answer = mesh.value('aa-1', method, OPERATIONS[method].params.parse(params) as object)
    t.is(misfit(method, 'answer', answer), undefined, method)
  }
})
