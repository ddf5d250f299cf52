/** Implements upgrades for a host that has the Debian package, with systemd and node/packaging/debian/versions.sh. */
import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { link, mkdir, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { FEATURE_LEVEL } from '../../../protocols/features.ts'
import type { Done } from '../../../protocols/outcome.ts'
import { keyInLine } from '../../../protocols/signatures.ts'
import { syncFolder, writeWhole } from '../../../storage/files/system/durable.ts'
import { lastLine } from '../../../storage/files/workers/subprocess.ts'
import { answer, toPromise } from '../../../storage/images/answer-promise.ts'
import { type Config, fleetFileOf, thisMachine } from '../../base/config/config.ts'
import { runProgram } from '../../base/program.ts'
import type { ImageFiles, Imported } from '../image-files.ts'
import { NO_UPGRADES, type UpgradeRecord, type Upgrades } from '../upgrades.ts'
import { packSteadyParts } from './release-archive.ts'

const VERSIONS = '/usr/lib/godwit-versions'
/** The updater's state file. godwit-upgrade.service has this path too. */
const RECORD = '/var/lib/godwit-upgrade/state.json'
/** The timeout of an upgrade step. apt may download for hours over a slow link. */
const RUN_MS = 6 * 3_600_000
const OUTPUT_BYTES_MAX = 16 * 1024 ** 2
/** The environment variables that are passed to the programs, because apt needs the host's proxy. */
const PASSED = /^(https?|no)_proxy$/i

const SYSTEMCTL: Record<Parameters<Upgrades['control']>[0], readonly string[]> = {
  'start-updater': ['start godwit-upgrade'],
  'stop-updater': ['stop godwit-upgrade'],
  // `systemctl restart` is not used, because it would never return if the peer hangs at startup.
  'restart-peer': ['stop godwit', 'start --no-block godwit'],
  reboot: ['reboot'],
}

/**
 * Returns the upgrade operations, or undefined unless this process runs as root from the Debian package. The updater
 * passes no `images`.
 */
export function packageUpgrades({ dataDir, upgrade }: Config, images?: ImageFiles): Upgrades | undefined {
  if (!process.execPath.startsWith(`${VERSIONS}/`) || process.getuid?.() !== 0) return undefined
  // The flags are empty, because the systemd units of the peer and the updater pass none.
  const fleetFile = fleetFileOf({}, process.env, thisMachine())
  /** A hard link to the fleet's configuration file of the last stable revision. */
  const keptFile = `${fleetFile}.kept`
  const archive = join(dataDir, 'scratch', 'release.tar')
  const versions = (...args: string[]): Promise<string> => run([`${VERSIONS}/proven/versions.sh`, ...args])
  const releaseOf = (link: string): string => textOf(`${VERSIONS}/${link}/RELEASE`).trim()
  const { featureLevel } = JSON.parse(textOf(`${VERSIONS}/proven/package.json`)) as { featureLevel: number }
  const perform = (done: Done<void>, work: () => Promise<unknown>): void =>
    answer(done, async () => void (await work()))
  return {
    signers: upgrade.signers.flatMap((line) => keyInLine(line) ?? []),
    arch: process.arch === 'x64' ? 'amd64' : process.arch,
    heldLevel: featureLevel < FEATURE_LEVEL ? featureLevel : undefined,
    archive,
    read: () => JSON.parse(textOf(RECORD) || JSON.stringify(NO_UPGRADES)) as UpgradeRecord,
    write: (record, done) => perform(done, () => writeText(RECORD, JSON.stringify(record), 0o600)),
    installed: () => ({
      current: releaseOf('current'),
      proven: releaseOf('proven'),
      staged: releaseOf('staged'),
      config: textOf(fleetFile),
    }),
    importInstalled: (done) =>
      answer(done, async () => {
        const file = `${archive}.${randomUUID()}`
        try {
          await packSteadyParts(`${VERSIONS}/current`, file)
          return (await toPromise<Imported>((over) => images?.import(file, 'raw', () => {}, over))).manifest
            .image
        } finally {
          await rm(file, { force: true })
        }
      }),
    stage: (release, mayBeOlder, done) =>
      perform(done, async () => {
        try {
          await versions('stage', archive, release, mayBeOlder ? 'any' : 'newer')
        } finally {
          await rm(archive, { force: true })
        }
      }),
    use: ({ config, release }, done) =>
      perform(done, async () => {
        await versions('use', release)
        if (config === textOf(fleetFile)) return
        if (config === '') return linkAs(fleetFile, undefined)
        return config === textOf(keptFile) ? linkAs(fleetFile, keptFile) : writeText(fleetFile, config, 0o600)
      }),
    keep: (done) =>
      perform(done, async () => {
        await versions('keep')
        await linkAs(keptFile, textOf(fleetFile) === '' ? undefined : fleetFile)
      }),
    ...(upgrade.osCommand.length > 0 && {
      changeOs: (step, os, done) =>
        answer(done, async () => ({
          needsReboot: lastLine(await run([...upgrade.osCommand, step, os])) === 'reboot',
        })),
    }),
    control: (action, done) =>
      perform(done, async () => {
        for (const words of SYSTEMCTL[action]) await run(['systemctl', ...words.split(' ')])
      }),
  }
}

async function run(argv: readonly string[]): Promise<string> {
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => PASSED.test(name)))
  const terms = { env, timeoutMs: RUN_MS, outputBytesMax: OUTPUT_BYTES_MAX, quotesErrors: true }
  return runProgram(argv, terms).catch((error: Error) => {
    throw new GodwitError({ code: 'USAGE', why: error.message })
  })
}

async function writeText(path: string, text: string, mode: number): Promise<void> {
  await mkdir(dirname(path), { recursive: true })
  await writeWhole(path, (file) => file.writeFile(text), mode)
}

/** Makes `path` a hard link to `file`, or removes `path` if `file` is undefined. Neither needs free disk space. */
async function linkAs(path: string, file: string | undefined): Promise<void> {
  await rm(file === undefined ? path : `${path}.new`, { force: true })
  if (file !== undefined && textOf(file) !== textOf(path)) {
    await link(file, `${path}.new`)
    await rename(`${path}.new`, path)
  }
  await syncFolder(dirname(path))
}

/** Reads a text file, or returns an empty string if the file does not exist. */
function textOf(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return ''
    throw error
  }
}
