/**
 * The long tier within a file; tier-table.ts has the tiers of whole files. The quick and integration tiers run one seed of each kind.
 * `npm run test:full` runs the same files with `GODWIT_LONG=1`, which adds the other seeds, and the tests that take long.
 */
import { spawnSync } from 'node:child_process'
import test from 'ava'

export const LONG = process.env['GODWIT_LONG'] === '1'

/**
 * Seeds from 1 to `last`; outside the long tier only those that are kept. A seed that has found a fault is a kind of its own, so name it
 * in `kept`.
 */
export const seedsUpTo = (last: number, kept: readonly number[] = [1]): readonly number[] =>
  LONG ? [...new Set([...Array.from({ length: last }, (_, index) => 1 + index), ...kept])] : kept

/** Declare a test of the long tier, as `test` and `test.serial` do. */
export const long = LONG ? test : test.skip
export const longSerial = LONG ? test.serial : test.serial.skip

/** For the rows of a table of which one stands for the others outside the long tier. */
export const longUnless = (isKept: boolean): typeof long => (isKept ? test : long)

/** Returns whether a test can make loop devices here. */
export const hasLoops = (): boolean =>
  process.getuid?.() === 0 && spawnSync('losetup', ['--find']).status === 0
