/**
 * fast-check with a fixed seed, so that a commit passes or fails for what it changed. `GODWIT_SEED` names another seed, or is `new`
 * for a fresh one in each property (`npm run test:properties`). The title of each property shows its seed.
 *
 * The quick and integration tiers run the first cases of each property, and the long tier all.
 */
import { fc, testProp as declare } from '@fast-check/ava'
import { LONG } from './tier.ts'

/** Of fast-check. */
const RUNS = 100
const QUICK_SHARE = 1 / 4

const seed = process.env['GODWIT_SEED'] ?? '1'
if (!/^(new|-?\d+)$/.test(seed)) throw new Error(`GODWIT_SEED is a whole number or "new", not "${seed}"`)
if (seed !== 'new') fc.configureGlobal({ seed: Number(seed) })

const share = LONG || process.env['GODWIT_SEED'] !== undefined ? 1 : QUICK_SHARE

type Declare = typeof declare.serial

const ofTier =
  (whole: Declare): Declare =>
  (title, arbitraries, run, parameters) =>
    whole(title, arbitraries, run, {
      ...parameters,
      numRuns: Math.ceil((parameters?.numRuns ?? RUNS) * share),
    })

export const testProp = Object.assign(ofTier(declare), { serial: ofTier(declare.serial) })
export { fc }
