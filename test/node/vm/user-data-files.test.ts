import { mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { openUserData } from '../../../node/vm/user-data/user-data-files.ts'
import type { Done, Outcome } from '../../../protocols/outcome.ts'

const VM = 'abcdefgh-01JQ0000000000000000000000'
const asked = <T>(run: (done: Done<T>) => void): Promise<Outcome<T>> => new Promise(run)

test('user data is readable by the owner only, survives a restart, and leaves no file once removed', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-user-data-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  const files = openUserData(folder)
  t.deepEqual(await asked<string | undefined>((done) => files.get(VM, done)), { ok: true, value: undefined })
  await asked<void>((done) => files.put(VM, 'pässword: x\n', done))
  t.is(statSync(join(folder, VM)).mode & 0o777, 0o600)
  const again = openUserData(folder)
  t.deepEqual([...again.stored().keys()], [VM])
  t.deepEqual(files.stored(), again.stored())
  t.deepEqual(await asked<string | undefined>((done) => again.get(VM, done)), {
    ok: true,
    value: 'pässword: x\n',
  })
  await asked<void>((done) => again.remove(VM, done))
  t.deepEqual([readdirSync(folder), again.stored().size], [[], 0])
})
