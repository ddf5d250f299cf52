/** Keeps a dnsmasq running. `file` names its process (namespace.ts), and its other files lie beside that. */
import { chmodSync, existsSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { textOf } from '../../../base/files.ts'
import { isAlive, type ProcessId } from '../../../base/processes.ts'
import { findDaemon, type Namespace, startDaemon, stopDaemon, waitFor } from './namespace.ts'
import { run, setupFailure } from './programs.ts'

/** Leaves one alone that runs with this configuration. */
export async function keepDnsmasq(file: string, config: string, inside?: Namespace): Promise<ProcessId> {
  const [configFile, ready] = [`${file}.conf`, `${file}.ready`]
  const found = await findDaemon(file)
  if (found !== undefined && textOf(configFile, 'utf8') === config) return found
  await stopDaemon(file)
  rmSync(ready, { force: true })
  replaceFile(configFile, config)
  // It writes its pid once it has its sockets, and survives SIGHUP.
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
    // Once more, to read the reason.
    await run('dnsmasq', args, '', inside?.enter)
    throw setupFailure('dnsmasq', 'it ends at its start')
  })
  return started
}

/** dnsmasq reads it as the user nobody, at any moment. */
export function replaceFile(file: string, text: string): void {
  writeFileSync(`${file}.new`, text)
  chmodSync(`${file}.new`, 0o644)
  renameSync(`${file}.new`, file)
}
