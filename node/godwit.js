#!/usr/bin/env -S node --
/**
 * The launcher. Godwit is TypeScript that Node runs by stripping types, from 24.12 on; `npm ci` brings such a Node
 * (node-linux-*), and this file hands over to it when the one that was typed is older. Packages (node/packaging/) contain
 * it, too. Plain JavaScript for Node 20, without packages.
 *
 * Node is always started with `--`. Without it Node takes the `--env-file` of `godwit run` for its own, and obeys that file's NODE_OPTIONS.
 *
 * `godwit sim mesh` and the like run a scenario of the simulator, which nothing in node/ may import: that is why they are told
 * apart here. `godwit sim run` and the like are commands as all others.
 */
import module from 'node:module'

// `import` would also load all that these modules load on demand, for every command.
const require = module.createRequire(import.meta.url)
const { existsSync } = require('node:fs')
const { dirname, join } = require('node:path')
const { fileURLToPath } = require('node:url')

const here = dirname(fileURLToPath(import.meta.url))
const args = process.argv.slice(2)

const SCENARIO = /^(mesh|fleets|links|live|quiet|scale|follow|restore|role\/.+|raft|planted|swarm)$/

/**
 * The first saves an idle peer 40 MiB: Node lets the space for young objects grow to 128 MiB. The second saves 5 MiB of machine
 * code for functions that run now and then; those of a transfer are compiled by the optimising tier all the same. The next two save 7 MiB: the middle
 * tier with its code, and garbage that an idle peer would collect only after many minutes. With the last, no collection of young objects waits for a
 * helper thread, which has no precedence over guests (node/base/priority.ts).
 * protocols/engine-flags.ts lifts two of them during fast transfers.
 * `--optimize-for-size` would save little more; a start takes a third more CPU with it, and a transfer nearly twice as much.
 */
const LEAN = [
  '--max-semi-space-size=2',
  '--no-sparkplug',
  '--no-maglev',
  '--heap-growing-percent=10',
  '--no-parallel-scavenge',
]
/** glibc gives each thread a heap of its own, and none uses what another has freed. Two save some MiB; with one, a transfer is a seventh slower. */
const ARENAS = 'MALLOC_ARENA_MAX'
const isPeer = args.includes('up')
const wanted = isPeer ? LEAN : []
const env = () => ({ ...(isPeer && { [ARENAS]: '2' }), ...process.env })

/** To make the bundle takes seconds. */
const APART_MS_MAX = 60_000

/**
 * Node strips no types below a node_modules folder. Where npm installs Godwit from a git URL, it has had the sources
 * compiled (`prepare` in package.json).
 */
const compiled = join(here, '../dist/app/node/godwit.js')

if (here.includes('/node_modules/') && existsSync(compiled)) {
  await import(compiled)
} else if (here.includes('/node_modules/') && !existsSync(join(here, 'bundle.js'))) {
  // `npm pack` runs no scripts in a checkout.
  process.stderr.write('godwit: this package was not built\n  try: npm run package -- npm, in the checkout\n')
  process.exitCode = 2
} else if (!recent(process.versions.node)) {
  handOver(bundledNode())
} else if (isPeer && !(ARENAS in process.env && LEAN.every((flag) => process.execArgv.includes(flag)))) {
  const argv = [
    process.execPath,
    ...process.execArgv,
    ...wanted,
    '--',
    fileURLToPath(import.meta.url),
    ...args,
  ]
  process.execve(process.execPath, argv, env())
} else {
  // Not for QEMU, whose threads allocate at the same time.
  if (isPeer && process.env[ARENAS] === '2') delete process.env[ARENAS]
  keepCompiled()
  const simulated = args[0] === 'sim' && SCENARIO.test(args[1])
  if (simulated) process.argv.splice(2, 1)
  await (simulated ? import('../simulator/cli.ts') : runProgram())
}

/** From the bundle, unless a source has changed since it was made. A peer then makes it again; a command is faster without. */
async function runProgram() {
  const { MAIN, openBundle } = await import('./bundle.js')
  let bundle = openBundle()
  if (isPeer) {
    if (bundle === undefined) runApart('packaging/bundler')
    bundle ??= openBundle()
    runApart('precompile')
  }
  await (bundle === undefined ? import('./main.ts') : import(MAIN))
}

/** In a process of its own, whose memory is returned. If it fails, the peer only takes more memory. */
function runApart(name) {
  const program = [`${name}.ts`, `${name}.js`].map((file) => join(here, file)).find(existsSync)
  const cache = module.getCompileCacheDir()
  if (program === undefined) return
  // Compiled code is valid for one set of flags.
  require('node:child_process').spawnSync(process.execPath, [...LEAN, program], {
    env: { ...process.env, NODE_COMPILE_CACHE: cache && dirname(cache) },
    stdio: 'ignore',
    timeout: APART_MS_MAX,
  })
}

/** 24.12 is the first that strips types without a warning; odd lines end early. */
function recent(version) {
  const [major = 0, minor = 0] = version.split('.').map(Number)
  return major === 24 ? minor >= 12 : major >= 26
}

/**
 * Without what it has compiled before, a command takes 0.2 s of CPU instead of 0.06, and a peer 17 MiB more, for what
 * strips types. Kept beside the packages, or by the user who may not write there; never in a folder that all users of
 * the machine share, because code is read back from it.
 */
function keepCompiled() {
  const { FAILED } = module.constants.compileCacheStatus
  const { status } = module.enableCompileCache(join(here, '..', 'node_modules', '.cache', 'godwit'))
  if (status !== FAILED) return
  const cache = process.env['XDG_CACHE_HOME'] || join(require('node:os').homedir(), '.cache')
  module.enableCompileCache(join(cache, 'godwit'))
}

function bundledNode() {
  try {
    const about = require.resolve(`node-linux-${process.arch}/package.json`)
    const found = join(dirname(about), 'bin', 'node')
    if (found !== process.execPath) return found
  } catch {
    // Said below.
  }
  process.stderr.write(
    `godwit: Node ${process.versions.node} is too old: install 24.12 or later, or in a checkout: npm run setup\n`,
  )
  return process.exit(2)
}

/** Runs the same command under `node` and ends as it ends. */
function handOver(node) {
  const { spawn } = require('node:child_process')
  const child = spawn(node, [...wanted, '--', fileURLToPath(import.meta.url), ...args], {
    stdio: 'inherit',
    env: env(),
  })
  for (const signal of ['SIGTERM', 'SIGHUP', 'SIGINT']) {
    // A terminal's Ctrl-C reaches the whole process group: passing it on would make two of one, which means more.
    process.on(signal, () => void (signal === 'SIGINT' && process.stdin.isTTY ? 0 : child.kill(signal)))
  }
  child.on('error', (error) => {
    process.stderr.write(`godwit: ${node}: ${error.message}\n`)
    process.exit(2)
  })
  child.on('exit', (code, signal) => {
    if (signal === null) process.exit(code ?? 1)
    process.removeAllListeners(signal)
    process.kill(process.pid, signal)
  })
}
