/**
 * Runs page-run.ts in namespaces of its own. A page sees no process, network or real disk of this machine, and cannot set
 * its clock. When the run ends, the kernel ends every process of the page, and removes its networks and mounts.
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { openBundle } from '../../../node/bundle.js'
import { qemu10 } from '../../guest/qemu-10.ts'
import { useOwnGroups } from '../../lab/control-groups.ts'
import { ENV } from '../../lab/namespaces.ts'
import { nameOf, PAGES, read, ROOT, situationOf } from '../written-pages.ts'
import { fillCache } from './downloads.ts'

/** `record` replaces each `?` of a page with output. `renew` also replaces output that is stale. */
export type Mode = 'check' | 'record' | 'renew'

/** A page with a Debian server takes some minutes on an idle machine. */
export const PAGE_MS_MAX = 30 * 60_000

const SANDBOX = [
  ['--pdeathsig', 'KILL', '--bounding-set', '-sys_time,-sys_module,-sys_boot,-wake_alarm'],
  ['unshare', '--net', '--ipc', '--pid', '--mount-proc', '--kill-child'],
  [join(import.meta.dirname, 'sandbox.sh'), process.execPath, join(import.meta.dirname, 'page-run.ts')],
].flat()

let hasOwnGroups = false

export const typedPages = (): string[] => PAGES.filter((page) => /^[ >]*```console$/m.test(read(page)))

/** @returns Whether the page is free of faults. */
export async function typeInSandbox(
  page: string,
  mode: Mode,
  report: (line: string) => void,
): Promise<boolean> {
  if (!hasOwnGroups) useOwnGroups()
  hasOwnGroups = true
  // The sandbox has no network, so everything is downloaded first.
  qemu10()
  await fillCache(situationOf(page))
  // The hosts may not write to the checkout, and a peer without the bundle needs several times the CPU to start.
  if (openBundle() === undefined) execFileSync(process.execPath, [join(ROOT, 'node/packaging/bundler.ts')])
  const folder = mkdtempSync(join(tmpdir(), `godwit-docs-${nameOf(page)}-`))
  const scratch = join(folder, 'scratch')
  report(`${page}: the transcript is ${folder}/transcript.txt`)
  const child = spawn('setpriv', [...SANDBOX, page, mode, folder, scratch], {
    env: { ...ENV, NODE_COMPILE_CACHE: join(ROOT, 'node_modules/.cache/godwit') },
    stdio: ['ignore', 'pipe', 'pipe'],
    timeout: PAGE_MS_MAX,
    killSignal: 'SIGKILL',
  })
  for (const stream of [child.stdout, child.stderr]) createInterface(stream).on('line', report)
  await once(child, 'close')
  rmSync(scratch, { recursive: true, force: true })
  return child.exitCode === 0
}
