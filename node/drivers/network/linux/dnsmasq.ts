/** Keeps a dnsmasq running. `file` is its pid file (namespace.ts), and its other files are next to that file. */
import { chmodSync, existsSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { textOf } from '../../../base/files.ts'
import { isAlive, type ProcessId } from '../../../base/processes.ts'
import { findDaemon, type Namespace, startDaemon, stopDaemon, waitFor } from './namespace.ts'
import { run, setupFailure } from './programs.ts'

/** Starts or restarts dnsmasq, unless it is already running with this configuration. */
export async function keepDnsmasq(file: string, config: string, inside?: Namespace): Promise<ProcessId> {
  const configFile = `${file}.conf`
  const ready = `${file}.ready`
  const found = await findDaemon(file)
  if (found !== undefined && textOf(configFile, 'utf8') === config) return found
  await stopDaemon(file)
  rmSync(ready, { force: true })
  replaceFile(configFile, config)
  // dnsmasq's own pid file signals readiness. It is written once dnsmasq has its sockets and can handle SIGHUP.
  const args = [
    '--keep-in-foreground',
    '--no-hosts',
    '--log-facility=-',
    `--conf-file=${configFile}`,
    `--pid-file=${ready}`,
  ]
  const started = startDaemon(file, 'dnsmasq', args, inside)
  await waitFor('dnsmasq', async () => {
    if (await isAlive(started)) return existsSync(ready)
    // dnsmasq has exited. It is run once more to capture its error message.
    await run('dnsmasq', args, '', inside?.enter)
    throw setupFailure('dnsmasq', 'it ends at its start')
  })
  return started
}

/**
 * Replaces a file atomically and makes it world-readable, because dnsmasq may read it at any moment as the user
 * `nobody`.
 */
export function replaceFile(file: string, text: string): void {
  writeFileSync(`${file}.new`, text)
  chmodSync(`${file}.new`, 0o644)
  renameSync(`${file}.new`, file)
}
