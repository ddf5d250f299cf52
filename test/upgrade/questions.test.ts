/** What this version asks of peers of the first release is what that release takes; GODWIT_WRITE_FRAMES=1 writes it anew. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { FIRST, released } from './released.ts'

/** Questions of its peers that no operator asks; their params are in no table there. */
const BETWEEN_PEERS: Readonly<Record<string, readonly string[]>> = {
  'move.reserve': ['m', 'vm', 'name', 'spec', 'host', 'epoch', 'bytes'],
  'image.find': ['name'],
  'raft.read': ['group'],
  'peer.votes': ['name'],
  'peer.lives': ['name'],
}
/** Operations that peers pass on. */
const PASSED =
  'vm.show vm.start vm.stop vm.delete vm.logs vm.move vm.create image.pin job.show job.cancel raft.health raft.transfer'

type Released = {
  readonly toJSONSchema: (schema: unknown) => unknown
  readonly operations: Readonly<Record<string, { readonly params: unknown }>>
  readonly roomParams: unknown
  readonly vouchParams: unknown
}

function questionsOf({ toJSONSchema, operations, roomParams, vouchParams }: Released): object {
  const schemas = Object.fromEntries([
    ...PASSED.split(' ').map((method) => [method, operations[method]?.params] as const),
    ['image.room', roomParams] as const,
    ['image.vouch', vouchParams] as const,
  ])
  return {
    ...Object.fromEntries(
      Object.entries(schemas).map(([method, schema]) => [method, bare(toJSONSchema(schema))]),
    ),
    ...Object.fromEntries(
      Object.entries(BETWEEN_PEERS).map(([method, keys]) => [
        method,
        {
          type: 'object',
          properties: Object.fromEntries(keys.map((key) => [key, {}])),
          additionalProperties: false,
        },
      ]),
    ),
  }
}

/** What is not there gets its default, so nothing is required. */
function bare(schema: unknown): unknown {
  if (Array.isArray(schema)) return schema.map(bare)
  if (typeof schema !== 'object' || schema === null) return schema
  const kept = Object.entries(schema).filter(
    ([key, value]) =>
      !['default', 'description', '$schema'].includes(key) && !(key === 'required' && Array.isArray(value)),
  )
  return Object.fromEntries(kept.map(([key, value]) => [key, bare(value)]))
}

const long = process.env['GODWIT_LONG'] === '1' ? test : test.skip
const file = join(import.meta.dirname, '../../node/features/older-peers/first-release.json')

long('the questions that peers of the first release take are known', async (t) => {
  t.timeout(900_000)
  const root = released(FIRST)
  const load = async <T>(path: string): Promise<T> => (await import(join(root, path))) as T
  const { z: zod } = await load<{ z: Pick<Released, 'toJSONSchema'> }>('node_modules/zod/index.js')
  const { OPERATIONS: operations } = await load<{ OPERATIONS: Released['operations'] }>('node/operations.ts')
  const { roomParams } = await load<Released>('node/keeping/roomy.ts')
  const { vouchParams } = await load<Released>('node/keeping/vouching.ts')
  const found = questionsOf({ toJSONSchema: zod.toJSONSchema, operations, roomParams, vouchParams })
  if (process.env['GODWIT_WRITE_FRAMES'] === '1') writeFileSync(file, `${JSON.stringify(found)}\n`)
  t.deepEqual(found, JSON.parse(readFileSync(file, 'utf8')))
})
