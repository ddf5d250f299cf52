/**
 * Test files that share a process in `npm test`: those that neither wait for other programs nor measure, so that none can
 * disturb another. A process costs 0.2 to 0.8 s of CPU before its first test, most of it for modules that the next file
 * needs as well, and several seconds until V8 has optimised the simulator.
 */
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

const root = join(import.meta.dirname, '../..')

/** Whole files of the long tier, which `GODWIT_LONG=1` runs. */
export const LONG_ONLY = [
  'test/drills/**',
  'test/kvm/**',
  'test/transfers/**',
  'test/upgrade/**',
  'test/docs/commands.test.ts',
  // Real peers for what other files test with fewer processes.
  'test/e2e/{acknowledged,disk-full,first-release,images,join,replaced-alone,startup}.test.ts',
  'test/lab/{lab,nat}.test.ts',
  'test/migration/gateway/gateway.test.ts',
  // Further cases of two recoveries of one log. rival-generations.test.ts, and the scenarios `recover` and `restore`, stay.
  'test/node/{cluster/agreement/commands,cluster/data-folder/replaced,features/moves/offer}-under-rival.test.ts',
  // Further tools and shells for what launcher.test.ts and storage/files/images.test.ts test.
  'test/node/{cli/shells,features/images/image-forms}.test.ts',
  // They measure, with large inputs or for seconds.
  'test/migration/live/loopback.test.ts',
  'test/node/api/scale.test.ts',
  'test/node/features/images/event-loop.test.ts',
  'test/protocols/libp2p/rates.test.ts',
]

/** Folders whose tests start other programs or open connections, and those of the long tier. */
const OTHERS = /\/(drills|e2e|gateway|lab|libp2p|planted|qemu|transfers|upgrade)\//

/** Words of a file that does so as well, measures, prepares something for all its tests, or changes its process. */
const NEEDS_PROCESS =
  /node:(child_process|http|net)\b|\b(performance|cpuUsage|threadCpuUsage|setPriority|chdir)\b|\btest\.(before|after)|^(const [^=]*= )?await /m

/** Files that those two rules would keep out, although they start nothing, and wait for nothing. */
const LIGHT = [
  'test/migration/gateway/redirects.test.ts',
  'test/node/drivers/qemu/{after-pause,cloud-init,command-line,guest-log,guest-server,run-state}.test.ts',
  'test/protocols/libp2p/{dial-targets,kept-peers,lookup-turns,packet-loss,pulses,rules}.test.ts',
]

/** Relative to the repository, as all paths here. */
export const sharing = (): string[] =>
  globSync('test/**/*.test.ts', { cwd: root, exclude: LONG_ONLY })
    .filter((file) => !OTHERS.test(file) && !NEEDS_PROCESS.test(readFileSync(join(root, file), 'utf8')))
    .concat(globSync(LIGHT, { cwd: root }))
    .toSorted()

/** What AVA starts for them, a process each. */
export const processes = (): string[] => globSync('test/together/process-*.ts', { cwd: root }).toSorted()

/** Seconds of CPU, where they are 3 or more. They only balance the processes, so they may be rough. */
const SECONDS: Readonly<Record<string, number>> = {
  'pairs/simulated': 22,
  'simulator/raft/scenarios': 13,
  'node/features/moves/live': 9,
  'migration/swarm/swarm': 7,
  'migration/swarm/manifest': 6,
  'simulations/mesh': 6,
  'node/features/moves/moves': 5,
  'migration/swarm/blocks': 5,
  'node/features/moves/plans': 5,
  'node/features/fleets/site': 4,
  'node/features/fleets/files': 4,
  'node/state/recorded-logs': 5,
  'node/features/moves/checking': 4,
  'node/cluster/data-folder/restored-host': 4,
  'simulations/log-followers': 4,
  'simulator/swarm/simulation': 4,
  'simulator/study/questions': 4,
  'migration/live/migration-streams': 4,
  'migration/swarm/busy-peers': 4,
  'storage/hypercore/copies': 4,
  'protocols/rate/delay-based-rate': 3,
  'protocols/roles/roles': 3,
  'protocols/membership/cluster': 3,
  'simulations/founders': 3,
}
const secondsOf = (file: string): number => SECONDS[file.slice('test/'.length, -'.test.ts'.length)] ?? 0.4

/** The longest first, each to the process that has least to do. The others alternate, and neighbours often take equally long. */
export function filesOf(process: string): string[] {
  const shares = processes().map((name) => ({ name, seconds: 0, files: [] as string[] }))
  for (const file of sharing().toSorted((a, b) => secondsOf(b) - secondsOf(a))) {
    const least = shares.reduce((a, b) => (b.seconds < a.seconds ? b : a))
    least.files.push(file)
    least.seconds += secondsOf(file)
  }
  return shares.find(({ name }) => name === process)?.files ?? []
}
