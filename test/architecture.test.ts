/**
 * What holds the cut of docs/internals/architecture.md: folders in a line, a package only in its adapter, and no clock, dice,
 * promise, file or socket in a core. Each rule is one test, which lists all files that break it.
 */
import { globSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test from 'ava'
import * as features from '../protocols/features.ts'

/** Imports point left, or stay. */
const FOLDERS = ['protocols', 'storage', 'migration', 'node', 'simulator', 'test']

/**
 * The folders inside node/, from the bottom. A folder imports only from rows below its own, also types. The files of node/ itself are in the
 * top row, whose folders may import each other.
 */
const ROOMS = [
  ['base'],
  ['vm'],
  ['state'],
  ['placement'],
  ['drivers'],
  ['rpc'],
  ['cluster'],
  ['reconcile'],
  ['observation'],
  ['ports.ts'],
  ['toolkit'],
  ['features'],
  ['api'],
  ['endpoints'],
  ['cli', 'console', 'parts', 'packaging'],
]

/** The same inside the folders that group several. */
const INNER_ROOMS = [
  ['cluster/raft', 'cluster/data-folder', 'cluster/agreement', 'cluster/peers'],
  ['drivers/network', 'drivers/common', 'drivers/qemu', 'drivers/guest-access'],
  ['endpoints/control', 'endpoints/status'],
]

/** The folders that only earlier releases need, each with the files that may import it. Tests may import them too. */
const IMPORTERS: Readonly<Record<string, readonly string[]>> = {
  'node/state/released/': [
    'node/cluster/agreement/repair-from-grants.ts',
    'node/cluster/data-folder/recover.ts',
    'node/reconcile/host-report.ts',
    'node/state/commands.ts',
    'node/state/mesh-commands/recoveries.ts',
    'node/state/mesh-machine.ts',
    'node/state/site-commands/arrivals.ts',
    'node/state/site-commands/moves.ts',
    'node/state/site-removal.ts',
  ],
  'node/features/older-peers/': ['node/api/peer-requests.ts', 'node/cli/session.ts'],
}

/** Who may import which package. A package that is not here may not be imported at all. */
const OWNERS: readonly [name: string, files: RegExp][] = [
  ['msgpackr', /^protocols\/codec\.ts$/],
  ['libp2p', /^(protocols|simulator|test\/.*)\/libp2p\//],
  ['@libp2p/', /^(protocols|simulator|test\/.*)\/libp2p\//],
  ['@multiformats/', /^(protocols|simulator|test\/.*)\/libp2p\//],
  ['@peculiar/x509', /^protocols\/libp2p\//],
  ['@noble/curves', /^protocols\/libp2p\//],
  ['asn1js', /^protocols\/libp2p\//],
  ['level', /^storage\/level\//],
  ['hypercore', /^(test\/)?storage\/hypercore\//],
  ['webtorrent', /^(migration\/webtorrent|test\/bench)\//],
  ['aws4', /^storage\/backup\/bucket-client\.ts$/],
  ['sax', /^node\/vm\/imports\/xml\.ts$/],
  ['@exodus/bytes', /^node\/base\/decode-text\.ts$/],
  ['papaparse', /^node\/base\/separated-table\.ts$/],
  ['socks', /^protocols\/web\//],
  ['@opentelemetry/', /^node\/observation\/traces\/collector\.ts$/],
  ['nodemailer', /^node\/observation\/alerts\/mail\.ts$/],
  ['commander', /^(node\/(cli|console)\/|simulator\/(cli|nightly\/main)\.ts$)/],
  ['cli-table3', /^node\/cli\//],
  ['hono', /^node\/(endpoints\/status\/|console\/(routes|server))/],
  ['@hono/', /^node\/(endpoints\/status\/|console\/server)/],
  ['ws', /^(node\/console\/|protocols\/(libp2p\/web-|web\/)|test\/node\/cli\/ui\.test)/],
  ['@xterm/', /^node\/console\/page\//],
  ['preact', /^node\/console\/page\//],
  ['@preact/', /^node\/console\/page\//],
  ['lucide-preact', /^node\/console\/page\//],
  ['uplot', /^node\/console\/page\//],
  ['oidc-provider', /^test\/drills\/examples\.test\.ts$/],
  ['prom-client', /^node\/(observation\/metrics\.ts$|endpoints\/status\/)/],
  ['esbuild', /^node\/packaging\/(bundler|console|laptop)\.ts$/],
  ['pino', /^node\/base\/log\.ts$/],
  [
    'yaml',
    /^test\/docs\/|^(node\/(base\/config\/(yaml|yaml-bounds|config)\.ts$|features\/fleets\/rules\/cloud-init\.ts$|vm\/|cli\/|console\/)|test\/node\/vm\/(secrets|spec-text|ssh-keys)\.)/,
  ],
  ['zod', /^((test\/)?node|simulator\/plan|test\/docs)\//],
  ['typescript', /^test\/unyielded\.ts$/],
  ['ava', /^test\//],
  ['@fast-check/ava', /^test\/properties\.ts$/],
]

/** Folders named after what they speak to: a package, a file system, a program, a person, a browser. */
const ADAPTERS =
  /^(protocols\/(libp2p|web)|storage\/(level|hypercore|files|backup)|migration\/(gateway|webtorrent)|node\/(drivers\/(common|container|contract|program)|drivers\/qemu|drivers\/network\/linux|cli|console|endpoints|packaging))\//

/** Files outside those folders that touch the machine or wait, each with its reason. All others are cores and ports. */
const SHELLS: Readonly<Record<string, string>> = {
  'protocols/beat.ts': 'times the periodic work of adapters and of the real clock',
  'protocols/descriptors.ts': 'looks for programs, for adapters that start them',
  'protocols/engine-flags.ts': 'sets flags of V8, for adapters',
  'protocols/exit.ts': 'ends the process, for entry points',
  'storage/images/answer-promise.ts': 'lets an adapter await a port',
  'storage/images/chunk-content.ts': 'zstd runs in the thread pool, for adapters',
  'migration/live/migration-stream.ts': 'a port whose calls are slowed down by their promises',
  'migration/live/migration-streams.ts': 'opens codecs, which are in threads',
  'migration/live/outgoing.ts': 'waits for the codec and for room on the way',
  'migration/live/incoming.ts': 'waits for the codec, QEMU and the disks',
  'migration/live/known-memory.ts': 'waits for the codec, which packs it',
  'migration/live/guest-codec.ts': 'a codec that runs elsewhere answers later',
  'migration/live/encoder-lists.ts': 'waits for the codec, which takes the lists',
  'migration/live/prepared-encoders.ts': 'keeps codecs that are being opened',
  'migration/live/base-blocks.ts': 'reads base files',
  'migration/live/codec-thread.ts': 'starts a thread, and answers its questions',
  'migration/live/codec-worker.ts': 'runs as a thread',
  'storage/images/image-reader.ts': 'a port between two adapters, which both wait',
  'storage/images/qcow2-layout.ts': 'lets others run between two tables of a large image',
  'storage/nbd/client.ts': 'a socket, and deadlines',
  'node/observation/alerts/targets.ts': 'loads the adapters that are configured',
  'node/observation/alerts/webhook.ts': 'posts to a URL',
  'node/observation/traces/collector.ts': 'posts to a URL',
  'node/observation/alerts/mail.ts': 'speaks to a mail server',
  'node/observation/alerts/syslog.ts': 'writes to sockets',
  'node/observation/alerts/sender.ts': 'awaits the adapters of alerts',
  'node/observation/alerts/command.ts': 'runs a program',
  'node/cluster/data-folder/outside-mark.ts': 'reads and writes the mark, and the facts of the data folder',
  'node/base/config/config-schema.ts': 'has node:net check addresses',
  'node/drivers/network/bridge-subnets.ts': 'has node:net compare addresses',
  'node/base/config/config.ts': 'reads the configuration file',
  'node/cluster/data-folder/absence.ts': 'reads the tables of mounts, and looks into the data folder',
  'node/cluster/data-folder/mount-wait.ts': 'waits for the data folder before the peer exists',
  'node/cluster/data-folder/crash-file.ts': 'writes and reads the note of a crash',
  'node/cluster/data-folder/open.ts': 'opens and locks the data folder',
  'node/drivers/image-files.ts': 'awaits the files of storage/files',
  'node/base/system-clock.ts': 'is the real clock',
  'node/cluster/data-folder/successor/prepare.ts': 'listens for callers, and makes a data folder',
  'node/cluster/data-folder/web-listener.ts': 'loads and opens a listener',
  'node/cluster/data-folder/init.ts': 'makes a data folder, joins a mesh',
  'node/features/older-peers/command-requests.ts': 'awaits the answers of the control socket',
  'node/host-shutdown.ts': 'asks systemd, and waits for guests',
  'node/base/systemd.ts': 'runs programs of systemd',
  'node/base/slowness.ts': 'times work, and reads the load of the machine',
  'node/base/loop-delays.ts': 'measures the event loop of its process',
  'node/base/priority.ts': 'sets the priority of its thread',
  'node/base/program.ts': 'runs a program',
  'node/base/commit.ts': 'asks git',
  'node/base/files.ts': 'reads files',
  'node/base/processes.ts': 'reads /proc, and signals processes',
  'node/drivers/network/bridges.ts': 'reads /sys, and the rules of the helper for bridges',
  'node/drivers/network/taps.ts': 'a port between two adapters, which both wait',
  'node/drivers/power/host-switch.ts': 'runs programs, and loads Wake-on-LAN',
  'node/drivers/power/wake-on-lan.ts': 'reads /sys, and sends packets',
  'node/base/log.ts': 'writes the log',
  'node/precompile.ts': 'a program that the launcher runs',
  'node/main.ts': 'entry point',
  'node/cluster/data-folder/dice.ts': 'random numbers of a real peer',
  'node/cluster/data-folder/offline.ts': 'reads and writes a data folder on which no peer runs',
  'node/peer.ts': 'runs a peer in the foreground, and drains it',
  'node/open-ports.ts': 'opens the real ports',
  'node/cluster/data-folder/snapshot-files.ts': 'writes files that an operator asked for',
  'node/start.ts': 'opens, composes and starts a peer',
  'node/vm/user-data/user-data-files.ts': 'reads and writes the user data of VMs',
  'node/observation/diagnosis.ts': 'profiles this process, and reads files',
  'node/observation/proc.ts': 'reads /proc',
  'simulator/features.ts': 'loads modules',
  'simulator/cli.ts': 'entry point',
  'simulator/terminals.ts': 'runs the real command line',
  'simulator/chain/chain.ts': 'awaits real command lines',
  'simulator/chain/claims/armed.ts': 'awaits real command lines',
  'simulator/chain/claims/claims.ts': 'awaits real command lines',
  'simulator/chain/claims/drains.ts': 'awaits real command lines',
  'simulator/chain/claims/dry-runs.ts': 'awaits real command lines',
  'simulator/chain/claims/files.ts': 'awaits real command lines',
  'simulator/chain/claims/losses.ts': 'awaits real command lines',
  'simulator/chain/claims/told.ts': 'awaits real command lines',
  'simulator/chain/operator.ts': 'awaits real command lines',
  'simulator/chain/ending.ts': 'awaits real command lines',
  'simulator/chain/kind.ts': 'awaits real command lines',
  'simulator/chain/plots.ts': 'awaits real command lines',
  'simulator/chain/run.ts': 'awaits real command lines',
  'simulator/chain/shrink.ts': 'awaits real command lines',
  'simulator/chain/homelab.ts': 'awaits real command lines',
  'simulator/chain/office.ts': 'awaits real command lines',
  'simulator/chain/trust.ts': 'awaits real command lines',
  'simulator/chain/upgrades.ts': 'awaits real command lines',
  'simulator/chain/week.ts': 'awaits real command lines',
  'simulator/batch.ts': 'spreads seeds over threads',
  'simulator/nightly/main.ts': 'entry point',
  'simulator/study/main.ts': 'entry point',
  'simulator/study/run-seeds.ts': 'waits for threads, and tells how far they are',
  'simulator/nightly/night.ts': 'waits for threads',
  'simulator/nightly/subjects.ts': 'waits for threads',
  'simulator/report/text.ts': 'awaits tables, which load a package for some names',
  'simulator/report/compare-text.ts': 'awaits tables, likewise',
  'simulator/report/compare.ts': 'reads reports',
  'simulator/report/write.ts': 'writes the folders of reports',
  'simulator/raft/one-seed.ts': 'writes files that were asked for',
  'simulator/planted/cli.ts': 'entry point of planted bugs',
  'simulator/planted/while-loading.ts': 'changes source files while Node loads them',
  'simulator/raft/script/main.ts': 'entry point',
}

/** What a core may take from Node: functions of their arguments. */
const PURE_BUILTINS = new Set(['node:assert/strict', 'node:crypto', 'node:path', 'node:util', 'node:zlib'])

/** What no core may say. Dates are for print only: `new Date(ms)` is a function of its argument. */
const WORDS: readonly [what: string, pattern: RegExp][] = [
  ['a clock', /\bDate\.now\b|\bnew Date\(\)|\bDate\(\)|\bperformance\.|\bprocess\.hrtime\b/],
  ['dice', /\bMath\.random\b|\brandom(Bytes|UUID|Int|Fill|FillSync)\b|\bgetRandomValues\b/],
  ['a timer', /\b(set|clear)(Timeout|Interval|Immediate)\b|\bqueueMicrotask\b/],
  ['a promise', /\basync\b|\bawait\b|\bPromise\b/],
  ['the process', /\bprocess\.|\bglobalThis\b/],
]

const root = join(import.meta.dirname, '..')
const files = globSync(`{${FOLDERS.join(',')}}/**/*.{ts,tsx,js,mjs}`, { cwd: root }).sort()
const sources = files.filter((file) => /\.tsx?$/.test(file))
const rank = (path: string): number => FOLDERS.indexOf(path.split('/')[0] ?? '')
const roomOf = (path: string): string => path.split('/')[1] ?? ''
const featureOf = (path: string): string | undefined => /^node\/features\/([^/]+)\//.exec(path)?.[1]
const rowOf = (path: string): number =>
  roomOf(path).includes('.') && roomOf(path) !== 'ports.ts'
    ? ROOMS.length - 1
    : ROOMS.findIndex((row) => row.includes(roomOf(path)))

function isAbove(imported: string, file: string): boolean {
  if (![imported, file].every((path) => path.startsWith('node/')) || roomOf(imported) === roomOf(file))
    return false
  return rowOf(imported) >= rowOf(file) && rowOf(file) < ROOMS.length - 1
}

const sourcesByFolder = Map.groupBy(sources, (file) => dirname(file))

/** Whether `file` belongs to a feature, and `path` is a file of another one. A context.ts is open to all that it concerns. */
const isInnerFile = (path: string, file: string): boolean =>
  featureOf(file) !== undefined &&
  ![undefined, 'older-peers', featureOf(file)].includes(featureOf(path)) &&
  !path.endsWith('/context.ts')

/** Returns the files that the head of a feature's context.ts opens to other features. */
function listedBy(feature: string): string[] {
  const folder = `node/features/${feature}`
  const head = readFileSync(join(root, folder, 'context.ts'), 'utf8')
  const [, list = ''] = /Other features may import:([^]*?)\*\//.exec(head) ?? []
  return (list.match(/[\w/-]+\.ts/g) ?? []).map((name) => `${folder}/${name}`)
}

const isCore = (file: string): boolean =>
  !file.startsWith('test/') && !ADAPTERS.test(file) && SHELLS[file] === undefined

/** `import … from 'x'`, `export … from 'x'`, `import 'x'` and `import('x')`. */
function importsOf(text: string): string[] {
  const still =
    /^(?:import\s+(?:[^'"`;=]+?\sfrom\s+)?|export\s+(?:type\s+)?[{*][^'"`;=]*?\sfrom\s+)['"]([^'"\n]+)['"]/gm
  const dynamic = /^[^/*\n]*\bimport\(\s*['"]([^'"\n]+)['"]/gm
  return [...text.matchAll(still), ...text.matchAll(dynamic)].map(([, from]) => from ?? '')
}

/** The text without comments and without what is between quotes. */
const bare = (text: string): string =>
  text.replaceAll(/\/\*[\s\S]*?\*\/|\/\/.*|'(?:\\.|[^'\\\n])*'|"(?:\\.|[^"\\\n])*"|`(?:\\.|[^`\\])*`/g, "''")

/** The one module that is JavaScript: it runs before any types are stripped. */
const BUNDLE_READER = 'node/bundle.js'

/** `code`: the bare text. `own`: the paths of the project's files among its imports. */
type Source = {
  readonly file: string
  readonly text: string
  readonly code: string
  readonly imports: string[]
  readonly own: string[]
}

function sourceOf(file: string, text: string): Source {
  const imports = importsOf(text)
  const own = imports.filter((from) => from.startsWith('.')).map((from) => join(dirname(file), from))
  return { file, text, code: bare(text), imports, own }
}

/** Each returns the faults of one file. */
/** The names of the feature levels up to the baseline. */
const OLD_LEVELS = Object.entries(features).flatMap(([name, level]) =>
  typeof level === 'number' && level <= features.BASELINE_LEVEL && name !== 'BASELINE_LEVEL' ? name : [],
)

const RULES: Readonly<Record<string, (source: Source) => string[]>> = {
  'only node/state and protocols know the feature levels up to the baseline': ({ file, text }) => {
    if (/^(node\/state|protocols|test)\//.test(file)) return []
    const imports = text.matchAll(/^(?:import|export) ([^']*) from '[./]*protocols\/features\.ts'/gm)
    return [...imports]
      .flatMap(([, names = '']) => names.split(/[^\w*]+/))
      .flatMap((name) => (name === '*' || OLD_LEVELS.includes(name) ? `imports the old level ${name}` : []))
  },

  'imports point left': ({ file, own }) =>
    own.filter((path) => rank(path) > rank(file)).map((path) => `${path} is to the right`),
  'imports inside node/ point down': ({ file, own }) =>
    own.filter((path) => isAbove(path, file)).map((path) => `${path} is not below`),
  'imports inside a group of folders point down': ({ file, own }) =>
    INNER_ROOMS.flatMap((rooms) => {
      const at = (path: string): number => rooms.findIndex((room) => path.startsWith(`node/${room}/`))
      return own
        .filter((path) => at(file) !== -1 && at(path) > at(file))
        .map((path) => `${path} is not below`)
    }),
  // The linter refuses a cycle of contexts, so features cannot use each other in a loop.
  'a feature imports only the features that its context.ts names': ({ file, own }) => {
    const feature = featureOf(file)
    if (feature === undefined) return []
    const declared = project.find((each) => each.file === `node/features/${feature}/context.ts`)?.own ?? []
    const allowed = [feature, 'older-peers', ...declared.flatMap((path) => featureOf(path) ?? [])]
    return own
      .filter((path) => roomOf(path) === 'features' && !allowed.includes(featureOf(path) ?? ''))
      .map((path) => `${path} is not declared`)
  },
  'a feature imports only the files that the context.ts of another feature lists': ({ file, own }) =>
    own
      .filter((path) => isInnerFile(path, file) && !listedBy(featureOf(path) ?? '').includes(path))
      .map((path) => `${path} is not listed`),
  'a feature lists only files that another feature imports': ({ file }) =>
    (file.endsWith(`/${featureOf(file)}/context.ts`) ? listedBy(featureOf(file) ?? '') : [])
      .filter((path) => !project.some((other) => other.own.includes(path) && isInnerFile(path, other.file)))
      .map((path) => `no other feature imports ${path}`),
  'a folder has at most 50 files': ({ file }) =>
    (sourcesByFolder.get(dirname(file))?.indexOf(file) ?? 0) >= 50 ? ['group its folder by subject'] : [],
  'only the listed files import code for earlier releases': ({ file, own }) =>
    Object.entries(IMPORTERS)
      .filter(([folder]) => own.some((path) => path.startsWith(folder)))
      .filter(([folder, importers]) => ![folder, 'test/', ...importers].some((each) => file.startsWith(each)))
      .map(([folder]) => `is not among the importers of ${folder}`),
  'each folder of node/ has a row': ({ file }) =>
    file.startsWith('node/') && rowOf(file) === -1 ? ['is in a folder without a row'] : [],
  'imports name TypeScript or JSON files': ({ own }) =>
    own
      .filter((path) => !/\.(tsx?|json)$/.test(path) && path !== BUNDLE_READER)
      .map((path) => `${path} does not end in .ts`),
  'only its adapter imports a package': ({ file, imports }) =>
    imports
      .filter((from) => !from.startsWith('.') && !from.startsWith('node:'))
      .filter((from) => !OWNERS.some(([name, owner]) => owns(name, from) && owner.test(file)))
      .map((from) => `may not import ${from}`),
  // The keeper closes descriptors by itself, also on a host without Perl.
  "a peer's child processes get only their own descriptors": ({ code, file, imports }) =>
    imports.includes('node:child_process') &&
    !/^(test|simulator|node\/(cli|console|packaging))\/|\/keeper\.ts$/.test(file)
      ? [
          ...code.matchAll(
            /(?<![\w.])(?:spawn|spawnSync|execFile|execFileSync|fork)\((?!\s*\.\.\.closingOthers|\w+: )/g,
          ),
        ].map(([call]) => `${call}…) needs closingOthers`)
      : [],
  'a core imports only pure modules of Node': ({ file, imports }) =>
    imports
      .filter((from) => isCore(file) && from.startsWith('node:') && !PURE_BUILTINS.has(from))
      .map((from) => `a core may not import ${from}`),
  'a core uses no clock, dice, timer, promise or process': ({ code, file }) =>
    (isCore(file) ? WORDS : []).flatMap(([what, pattern]) => {
      const found = pattern.exec(code)?.[0]
      return found === undefined ? [] : `a core may not use ${what}: ${found}`
    }),
  'a declaration does not take apart an array that it has just written': ({ code }) =>
    [...code.matchAll(/\b(?:const|let) \[/g)]
      .map(({ index }) => code.slice(index))
      .filter((rest) => /^\w+ \[\](: \w*\[\])? = \[\]( as .*)?$/.test(outlineOf(rest)))
      .map((rest) => `write one declaration for each name: ${rest.split('\n', 1).join()}`),
  'a type is named after what it holds': ({ code }) =>
    [...code.matchAll(/\b(?:type|class) (Place|Terms)\b/g)].map(([, name]) => `${name} could name anything`),
  'no file has a default export': ({ code }) =>
    /^export default\b/m.test(code) ? ['has a default export'] : [],
  'no file is an index.ts': ({ file }) => (/(^|\/)index\.ts$/.test(file) ? ['is an index.ts'] : []),
  'files are named in kebab-case': ({ file }) =>
    /^(.*\/)?[a-z0-9]+(-[a-z0-9]+)*(\.test|\.d)?\.tsx?$/.test(file) ? [] : ['is not named in kebab-case'],
}

/** Returns the first statement of the code with empty brackets. Of their content only a spread after the `=` remains. */
function outlineOf(code: string): string {
  let outline = ''
  let depth = 0
  for (let at = 0; at < code.length; at++) {
    const char = code.charAt(at)
    if (depth === 0 && /^(;|\n(?! *\.))/.test(code.slice(at, at + 40))) break
    if (')]}'.includes(char)) depth--
    if (depth === 0 || (depth === 1 && code.startsWith('...', at) && outline.includes('='))) outline += char
    if ('([{'.includes(char)) depth++
  }
  return outline
}

const faultsOf = (file: string, text: string): string[] =>
  Object.values(RULES).flatMap((rule) => rule(sourceOf(file, text)))

const owns = (name: string, from: string): boolean =>
  from === name || from.startsWith(name.endsWith('/') ? name : `${name}/`)

const project = sources.map((file) => sourceOf(file, readFileSync(join(root, file), 'utf8')))

for (const [name, rule] of Object.entries(RULES))
  test(name, (t) => {
    const faults = project.flatMap((source) => rule(source).map((fault) => `${source.file}: ${fault}`))
    t.deepEqual(faults, [])
  })

test('the rules find what they forbid', (t) => {
  const cases: [file: string, text: string, fault: RegExp][] = [
    ['protocols/a.ts', "import { b } from '../storage/b.ts'", /to the right/],
    ['protocols/a.ts', "import type {\n  b,\n} from '../storage/b.ts'", /to the right/],
    ['node/a.ts', "const b = import('../simulator/b.ts')", /to the right/],
    ['node/state/a.ts', "import type { b } from '../api/b.ts'", /not below/],
    ['node/cluster/raft/a.ts', "import { b } from '../peers/b.ts'", /not below/],
    ['node/features/vms/a.ts', "import { b } from '../backups/b.ts'", /not declared/],
    ['node/features/vms/a.ts', "import { b } from '../context.ts'", /not declared/],
    ['node/features/backups/a.ts', "import { b } from '../vms/b.ts'", /not listed/],
    ['node/api/a.ts', "import { b } from '../compose.ts'", /not below/],
    ['node/features/vms/a.ts', "import { b } from '../older-peers/b.ts'", /not among the importers/],
    ['node/features/older-peers/a.ts', "import { b } from '../vms/b.ts'", /not declared/],
    [
      'node/a.ts',
      "import {\n  BASELINE_LEVEL,\n  PAIRS,\n} from '../protocols/features.ts'",
      /^imports the old level PAIRS$/,
    ],
    ['simulator/a.ts', "import * as all from '../protocols/features.ts'", /the old level/],
    ['node/attic/a.ts', '', /without a row/],
    ['node/a.ts', "import { b } from './b.js'", /does not end in .ts/],
    ['node/a.ts', "import { Level } from 'level'", /may not import level/],
    ['storage/level/a.ts', "import { x } from 'levelish'", /may not import levelish/],
    ['node/a.ts', "import { readFileSync } from 'node:fs'", /may not import node:fs/],
    ['node/a.ts', 'const at = Date.now()', /a clock/],
    ['node/a.ts', 'const at = new Date()', /a clock/],
    ['storage/a.ts', 'const x = Math.random()', /dice/],
    ['migration/a.ts', 'setTimeout(run, 5)', /a timer/],
    ['simulator/a.ts', 'async function run() {}', /a promise/],
    ['node/a.ts', 'const home = process.env', /the process/],
    ['node/a.ts', 'export default 1', /default export/],
    ['node/a.ts', 'const [a, { b }] = [\n  x[0],\n  f(...y),\n]', /one declaration for each/],
    ['node/a.ts', 'type Terms = {}', /could name anything/],
    ['node/index.ts', '', /index\.ts/],
    ['node/someThing.ts', '', /kebab-case/],
  ]
  for (const [file, text, fault] of cases) t.regex(faultsOf(file, text).join('\n'), fault, text)
  t.deepEqual(faultsOf('node/a.ts', 'const [a] = [...set]\nconst [b, c] = [x, y]\n  .map(f)'), [])
  const clean = "// Date.now()\nconst said = 'await Math.random()' /* process. */\nnew Date(5).toISOString()"
  t.deepEqual(faultsOf('node/a.ts', clean), [])
})

test('every shell in the list is there, and does what no core may', (t) => {
  for (const [file, why] of Object.entries(SHELLS)) {
    t.true(sources.includes(file), `${file} is gone: ${why}`)
    const text = readFileSync(join(root, file), 'utf8')
    const impure = importsOf(text).some((from) => from.startsWith('node:') && !PURE_BUILTINS.has(from))
    const says = WORDS.some(([, pattern]) => pattern.test(bare(text)))
    t.true(impure || says || reachesAdapter(file, text), `${file} is a core: take it off the list`)
  }
})

/** Whether it imports an adapter, as composition roots do. */
const reachesAdapter = (file: string, text: string): boolean =>
  importsOf(text).some((from) => from.startsWith('.') && ADAPTERS.test(join(dirname(file), from)))

test('processes end through protocols/exit.ts, because process.exit can hang', (t) => {
  const callers = sources.filter(
    (file) => !file.startsWith('test/') && /process\.exit\(/.test(readFileSync(join(root, file), 'utf8')),
  )
  // In a thread it ends only that thread.
  t.deepEqual(callers.toSorted(), ['protocols/exit.ts', 'storage/files/workers/thread.ts'])
})
