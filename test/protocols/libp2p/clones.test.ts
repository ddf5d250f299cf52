/** Two networks with one key connect to a third one, on loopback. test/drills/recovery/clones.test.ts copies a real disk. */
import test, { type ExecutionContext } from 'ava'
import { newPrivateKey, peerIdOf } from '../../../protocols/libp2p/identity.ts'
import type { Network } from '../../../protocols/libp2p/node.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import { realUntil } from '../../contracts/until.ts'
import { openOne } from './mesh.ts'

const PROTOCOL = '/godwit/test/1'

async function openOffice(t: ExecutionContext) {
  const privateKey = newPrivateKey()
  const office = await openOne(new Map([[peerIdOf(privateKey), []]]))
  t.teardown(() => office.close())
  const heard: string[] = []
  office.transport.serve(PROTOCOL, {
    request(_, frame, reply) {
      heard.push(Buffer.from(frame).toString())
      reply({ ok: true, value: frame })
    },
  })
  const known = new Map([[office.transport.self, office.transport.addresses()]])
  return {
    heard,
    clones: () => office.transport.clones?.() ?? [],
    async start(...starts: string[]): Promise<Network> {
      const box = await openOne(known, { privateKey, lineage: { starts, cloned: [], save() {} } })
      t.teardown(() => box.close())
      return box
    },
    async says({ transport }: Network, text: string): Promise<boolean> {
      const { ok } = await new Promise<Outcome<unknown>>((resolve) =>
        transport.request(office.transport.self, PROTOCOL, Buffer.from(text), 10_000, resolve),
      )
      return ok
    },
  }
}

test('a clone delivers nothing and is told why, and the first machine keeps its connection', async (t) => {
  const office = await openOffice(t)
  const box = await office.start('b', 'a')
  t.true(await office.says(box, 'first'))
  let wasCut = false
  box.transport.watch((_, up) => (wasCut ||= !up))
  const clone = await office.start('c', 'a')
  t.false(await office.says(clone, 'clone'))
  await realUntil(() => office.clones().length > 0, 10_000)
  t.deepEqual(office.clones(), [{ peer: box.transport.self, kept: '127.0.0.1', refused: ['127.0.0.1'] }])
  t.true(await office.says(box, 'second'))
  t.deepEqual(office.heard, ['first', 'second'])
  t.false(wasCut)
  await realUntil(() => clone.transport.refusers?.().length === 1, 10_000)
  t.deepEqual(box.transport.refusers?.(), [])
})

test('a restart is no clone, nor is a release that shows no starts', async (t) => {
  const office = await openOffice(t)
  for (const starts of [['a'], ['b', 'a'], [], ['c', 'b', 'a']]) {
    const box = await office.start(...starts)
    t.true(await office.says(box, starts.join()))
    await box.close()
  }
  t.deepEqual(office.clones(), [])
})
