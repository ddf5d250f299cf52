/**
 * How tests run. Without the name of a file, AVA runs one tier of test/tier-table.ts: `GODWIT_TIER`, or else the quick one.
 * Most of its files wait for nothing but the CPU: they share a process for each of two cores (test/together/), which
 * starts first, gives way, and fills what those leave idle that wait for guests, links and timers.
 */
import { join, relative } from 'node:path'
import { filesIn } from './test/tier-table.ts'
import { processes, sharing } from './test/together/files.ts'

const isLong = process.env['GODWIT_LONG'] === '1'
const tier = process.env['GODWIT_TIER'] ?? 'quick'

/** Files that someone names run in a process each, whatever their tier. */
const isWholeTier = !process.argv.slice(2).some((word) => /(^|\/)test(\/|$)|\.ts(:|$)/.test(word))

function filesOfTier() {
  const shared = sharing(tier)
  return [...processes(), ...filesIn(tier).filter((file) => !shared.includes(file))]
}

const anyFiles = () => ['test/**/*.test.ts', ...(isLong ? [] : filesIn('long').map((file) => `!${file}`))]

/** The longest first. */
const FIRST = ['test/together/', 'test/e2e/', 'test/lab/', 'test/protocols/libp2p/', 'test/node/drivers/qemu/']

const rank = (file) => {
  const found = FIRST.findIndex((folder) => relative(import.meta.dirname, file).startsWith(folder))
  return found === -1 ? FIRST.length : found
}

export default {
  files: isWholeTier ? filesOfTier() : anyFiles(),
  extensions: ['ts'],
  environmentVariables: {
    GODWIT_TIER: tier,
    // Each file is a process, and most load the same few hundred modules: stripped and compiled once, as node/godwit.js does.
    NODE_COMPILE_CACHE: join(import.meta.dirname, 'node_modules', '.cache', 'godwit'),
  },
  // Three beside the shared processes, whatever the machine: more would disturb those that measure.
  concurrency: 3 + (isWholeTier ? processes().length : 0),
  sortTestFiles: (one, other) => rank(one) - rank(other) || (one < other ? -1 : 1),
  // Nothing is heard of any test for this long. Tests that take longer say so.
  timeout: '120s',
  // A process for each file: some hold sockets and signal handlers, and one end must not be another's.
  workerThreads: false,
  utilizeParallelBuilds: false,
}
