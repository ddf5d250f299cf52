/**
 * Test files that share a process in `npm test`: those that neither wait for other programs nor measure, so that none can
 * disturb another. A process costs 0.2 to 0.8 s of CPU before its first test, most of it for modules that the next file
 * needs as well, and several seconds until V8 has optimised the simulator.
 */
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

const root = join(import.meta.dirname, '../..')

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
  globSync('test/**/*.test.ts', { cwd: root })
    .filter((file) => !OTHERS.test(file) && !NEEDS_PROCESS.test(readFileSync(join(root, file), 'utf8')))
    .concat(globSync(LIGHT, { cwd: root }))
    .toSorted()

/** What AVA starts for them, a process each. */
export const processes = (): string[] => globSync('test/together/process-*.ts', { cwd: root }).toSorted()

/** Every so-manieth, because neighbours often take equally long. */
export function filesOf(process: string): string[] {
  const all = processes()
  return sharing().filter((_, index) => index % all.length === all.indexOf(process))
}
