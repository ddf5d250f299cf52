/** The trial of a pool on a local file system. test/drills/recovery/nas.test.ts has file systems that lack something. */
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { lacksOf } from '../../../../node/drivers/common/pool-trial.ts'
import { describeLacks } from '../../../../protocols/pools.ts'
import { folderOf } from '../../../storage/folder.ts'

const TIMEOUT_MS = 30_000

test('a local folder lacks nothing, also after a trial that a crash has ended, and keeps no file', async (t) => {
  const folder = join(await folderOf(t), 'pool')
  mkdirSync(folder)
  for (const name of ['trial', 'trial.link']) writeFileSync(join(folder, name), '')
  t.deepEqual(await lacksOf(folder, TIMEOUT_MS), [])
  t.deepEqual(readdirSync(folder), [])
})

test('a folder that is missing fails the trial, and gets no list of lacks', async (t) => {
  await t.throwsAsync(lacksOf(join(await folderOf(t), 'missing'), TIMEOUT_MS), { code: 'ENOENT' })
})

test('a lack that only a later version knows is named', (t) => {
  t.is(describeLacks(['constructor']), 'It lacks constructor.')
})
