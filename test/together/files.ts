/**
 * Test files that share a process when a whole tier runs: those that neither wait for other programs nor measure, so that none can
 * disturb another. A process costs 0.2 to 0.8 s of CPU before its first test, most of it for modules that the next file
 * needs as well, and several seconds until V8 has optimised the simulator.
 */
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { filesIn, type Tier } from '../tier-table.ts'

const root = join(import.meta.dirname, '../..')

/** Folders whose tests start other programs or open connections. */
const OTHERS = /\/(e2e|gateway|lab|libp2p|planted|qemu)\//

/** Words of a file that does so as well, measures, prepares something for all its tests, or changes its process. */
const NEEDS_PROCESS =
  /node:(child_process|http|net)\b|\b(performance|cpuUsage|threadCpuUsage|setPriority|chdir)\b|\btest\.(before|after)|^(const [^=]*= )?await /m

/** Files that those two rules would keep out, although they start nothing, and wait for nothing. */
const LIGHT = [
  'test/migration/gateway/redirects.test.ts',
  'test/node/drivers/qemu/{after-pause,cloud-init,command-line,guest-log,guest-server,run-state}.test.ts',
  'test/protocols/libp2p/{dial-targets,kept-peers,lookup-turns,packet-loss,pulses,rules}.test.ts',
]

/** Lists the files of a tier that share a process. Like all paths here, they are relative to the repository. */
export function sharing(tier: Tier): string[] {
  const light = globSync(LIGHT, { cwd: root })
  const canShare = (file: string): boolean =>
    !OTHERS.test(file) && !NEEDS_PROCESS.test(readFileSync(join(root, file), 'utf8'))
  return filesIn(tier).filter((file) => light.includes(file) || canShare(file))
}

/** What AVA starts for them, a process each. */
export const processes = (): string[] => globSync('test/together/process-*.ts', { cwd: root }).toSorted()

/** Seconds of CPU, where they are 3 or more. They only balance the processes, so they may be rough. */
const SECONDS: Readonly<Record<string, number>> = {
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
export function filesOf(process: string, tier: Tier): string[] {
  const shares = processes().map((name) => ({ name, seconds: 0, files: [] as string[] }))
  for (const file of sharing(tier).toSorted((a, b) => secondsOf(b) - secondsOf(a))) {
    const least = shares.reduce((a, b) => (b.seconds < a.seconds ? b : a))
    least.files.push(file)
    least.seconds += secondsOf(file)
  }
  return shares.find(({ name }) => name === process)?.files ?? []
}
