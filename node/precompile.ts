/**
 * Fills Node's compile cache with the code of a peer and its threads, without running any of it. The launcher runs this before each start of a
 * peer: a process that compiles or strips this code itself keeps up to 20 MiB more until it ends.
 */
import { extname } from 'node:path'
import { openBundle } from './bundle.js'

const THREADS = [
  'storage/files/workers/pack-worker',
  'migration/live/codec-worker',
  'migration/gateway/thread',
]

const modules = [
  ...(openBundle() ?? []),
  ...THREADS.map((path) => new URL(`../${path}${extname(import.meta.filename)}`, import.meta.url).href),
]
// Node compiles all modules, then fails to link the last line, and so runs none.
const lines = [...modules.map((name) => `import ${JSON.stringify(name)}`), `import { none } from 'node:os'`]
await import(`data:text/javascript,${encodeURIComponent(lines.join('\n'))}`).catch(() => {})
