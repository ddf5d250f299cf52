/**
 * fast-check with a fixed seed, so that a commit passes or fails for what it changed. `GODWIT_SEED` names another seed, or is `new`
 * for a fresh one in each property (`npm run test:properties`). The title of each property shows its seed.
 */
import { fc, testProp } from '@fast-check/ava'

const seed = process.env['GODWIT_SEED'] ?? '1'
if (!/^(new|-?\d+)$/.test(seed)) throw new Error(`GODWIT_SEED is a whole number or "new", not "${seed}"`)
if (seed !== 'new') fc.configureGlobal({ seed: Number(seed) })

export { fc, testProp }
