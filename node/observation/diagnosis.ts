/** Collects the facts about a host and its peer's process that a bug report needs. Invariant: none of them is a secret. */
import { readFile } from 'node:fs/promises'
import { Session } from 'node:inspector/promises'
import { loadavg, machine, release, uptime } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { outputOf } from '../../storage/files/workers/subprocess.ts'
import { CONFIG_KEYS, type Key } from '../base/config/config-keys.ts'
import { type Config, pick } from '../base/config/config.ts'
import { redacted } from '../base/secrets.ts'
import { VERSION } from '../base/version.ts'
import { lastCrash } from '../cluster/data-folder/crash-file.ts'
import { mainProgram } from '../drivers/qemu/architectures.ts'

/** A hundred samples a second keep the profile of a busy peer below 200 KiB, when compressed. */
const SAMPLE_US = 10_000
const TOOL_MS = 5_000
const UPGRADE_LOG = ['journalctl', '--quiet', '--unit=godwit-upgrade', '--lines=300']
/** Matches the configuration keys that name programs, whose arguments may be passwords. */
const PROGRAMS = /^hostChecks$|[cC]ommand$/

/**
 * Returns the texts of a bug report by file name.
 *
 * @param profileMs The length of the CPU profile. 0 takes no profile, as for a process that is not the peer.
 */
export async function diagnose(config: Config, profileMs: number): Promise<Record<string, string>> {
  const profile = profileMs > 0 && { 'peer.cpuprofile': JSON.stringify(await cpuProfile(profileMs)) }
  const settings = Object.fromEntries(CONFIG_KEYS.map(({ key }) => [key, shown(key, pick(config, key))]))
  const host = {
    godwit: VERSION,
    node: process.versions.node,
    qemu: (await outputOf([mainProgram(), '--version'], TOOL_MS)).split('\n')[0],
    kernel: `${release()} ${machine()}`,
    system: /^PRETTY_NAME="?([^"\n]*)/m.exec(await readFile('/etc/os-release', 'utf8').catch(() => ''))?.[1],
    uptimeSeconds: uptime(),
    loadAverage: loadavg(),
    ...(profile && { peerMemory: process.memoryUsage(), peerUptimeSeconds: process.uptime() }),
    lastCrash: lastCrash(config.dataDir),
  }
  const upgrades = await outputOf(UPGRADE_LOG, TOOL_MS)
  return {
    'host.json': JSON.stringify(host, undefined, 2),
    'config.json': JSON.stringify(redacted(settings), undefined, 2),
    ...(upgrades !== '' && { 'upgrades.log': upgrades }),
    ...profile,
  }
}

function shown(key: Key, value: unknown): unknown {
  if (PROGRAMS.test(key)) return withoutArguments(value)
  // Show only the origin of a URL, because its user and path may be an access key.
  return (typeof value === 'string' && /^https?:/i.test(value) && URL.parse(value)?.origin) || value
}

function withoutArguments(value: unknown): unknown {
  if (Array.isArray(value)) return value.slice(0, 1)
  return Object.fromEntries(
    Object.entries(value as object).map(([name, argv]) => [name, withoutArguments(argv)]),
  )
}

async function cpuProfile(forMs: number): Promise<object> {
  const session = new Session()
  session.connect()
  try {
    await session.post('Profiler.enable')
    await session.post('Profiler.setSamplingInterval', { interval: SAMPLE_US })
    await session.post('Profiler.start')
    await sleep(forMs)
    return (await session.post('Profiler.stop')).profile
  } finally {
    session.disconnect()
  }
}
