/**
 * How tests run. Half of them wait for nothing but the CPU: they share a process for each of two cores (test/together/), which
 * starts first, gives way, and fills what those leave idle that wait for guests, links and timers.
 */
import { globSync } from 'node:fs'
import { join, relative } from 'node:path'
import { LONG_ONLY, processes, sharing } from './test/together/files.ts'

const isLong = process.env['GODWIT_LONG'] === '1'

/** `npm test` names no files. Those that someone names run in a process each. */
const isWhole = process.argv.length === 2
const together = isWhole ? [...processes(), ...sharing().map((file) => `!${file}`)] : []

/** The longest first. */
const FIRST = ['test/e2e/', 'test/lab/', 'test/protocols/libp2p/', 'test/node/drivers/qemu/']

const rank = (file) => {
  const found = FIRST.findIndex((folder) => file.startsWith(folder))
  return found === -1 ? FIRST.length : found
}

const order = globSync('test/**/*.test.ts', { cwd: import.meta.dirname })
  .toSorted((one, other) => rank(one) - rank(other) || (one < other ? -1 : 1))
  .filter((file) => !together.includes(`!${file}`))
order.unshift(...processes())

const place = (file) => order.indexOf(relative(import.meta.dirname, file))

export default {
  files: ['test/**/*.test.ts', ...(isLong ? [] : LONG_ONLY.map((files) => `!${files}`)), ...together],
  extensions: ['ts'],
  // Each file is a process, and most load the same few hundred modules: stripped and compiled once, as node/godwit.js does.
  environmentVariables: { NODE_COMPILE_CACHE: join(import.meta.dirname, 'node_modules', '.cache', 'godwit') },
  // Three beside the shared processes, whatever the machine: more would disturb those that measure.
  concurrency: 3 + (isWhole ? processes().length : 0),
  sortTestFiles: (one, other) => place(one) - place(other),
  // Nothing is heard of any test for this long. Tests that take longer say so.
  timeout: '120s',
  // A process for each file: some hold sockets and signal handlers, and one end must not be another's.
  workerThreads: false,
  utilizeParallelBuilds: false,
}
