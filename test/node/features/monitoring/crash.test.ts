import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import {
  crashBefore,
  forgetCrash,
  lastCrash,
  noteCrash,
} from '../../../../node/cluster/data-folder/crash-file.ts'
import { Bugs } from '../../../../node/base/events/bugs.ts'
import { World } from '../../../../simulator/world.ts'

test('the next process reports a crash for a day, or until an orderly stop', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-crash-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  noteCrash(folder, new TypeError('planted'))
  const world = new World(1)
  const bugs = new Bugs({ clock: world.clock(Date.now()), events: { record: () => {} } }, lastCrash(folder))
  t.like(bugs.mark(), { kind: 'crash', why: 'TypeError: planted' })
  world.run(25 * 3_600_000)
  t.is(bugs.mark(), undefined)
  await forgetCrash(folder)
  t.is(lastCrash(folder), undefined)
})

test('the third kill in a row is a crash, unless the host has booted or the peer was stopped', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-crash-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  const start = (boot: string): boolean => crashBefore(folder, boot, 1_000) !== undefined
  t.deepEqual(['a', 'a', 'b', 'b', 'b', 'b'].map(start), [false, false, false, false, false, true])
  await forgetCrash(folder)
  t.false(start('b'))
})
