/**
 * `doctor --bundle`: writes a host's diagnostics for a bug report into one archive. It also works while the peer is
 * down.
 */
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { describeFailure, failureOf } from '../../../protocols/errors.ts'
import { writeWhole } from '../../../storage/files/system/durable.ts'
import { runProgram } from '../../base/program.ts'
import { diagnose } from '../../observation/diagnosis.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { findingsOf } from './checks.ts'
import { factsOf } from './facts.ts'

type Bundle = { files: Record<string, Buffer | string>; missing: Record<string, string> }

/**
 * The timeout for collecting a host's diagnostics for `doctor --bundle`. It allows for profiling, a slow peer and a
 * slow link.
 */
const BUNDLE_MS = 90_000
const FILE_BYTES_MAX = 64 * 1024 ** 2
const FOLDER = 'godwit-bundle'

export async function writeBundle(session: Session, file: string, host: string | undefined): Promise<number> {
  session.note('collecting; the peer is profiled for 5 s')
  const { files, missing } = host === undefined ? await ofThisHost(session) : await ofPeer(session, host)
  const lines = Object.entries(missing).map(([name, why]) => `${name} is missing: ${why}`)
  await pack(resolve(file), { ...files, ...(lines.length > 0 && { 'missing.txt': `${lines.join('\n')}\n` }) })
  session.warn(lines)
  session.note(`${file} has ${Object.keys(files).join(', ')}. It has names and addresses, and no secrets`)
  return 0
}

async function ofPeer(session: Session, name: string | undefined): Promise<Bundle> {
  const { files, missing } = await session.get('peer.bundle', { name }, session.timeoutOr(BUNDLE_MS))
  // File names and sizes are checked, because another peer has chosen them.
  const unpacked = Object.entries(files)
    .filter(([each]) => /^\w[\w.-]*$/.test(each))
    .map(([each, text]) => [
      each,
      gunzipSync(Buffer.from(text, 'base64'), { maxOutputLength: FILE_BYTES_MAX }),
    ])
  return { files: Object.fromEntries(unpacked) as Bundle['files'], missing }
}

async function ofThisHost(session: Session): Promise<Bundle> {
  const { config } = (await session.readConfig().catch(() => undefined)) ?? {}
  if (config === undefined) return withoutConfig(session)
  const lacking = (what: string, error: unknown): Bundle['missing'] => ({
    [what]: describeFailure(failureOf(error)),
  })
  const { files, missing } = await ofPeer(session, undefined).catch(async (error: unknown) => ({
    files: await diagnose(config, 0),
    missing: lacking('what the peer knows', error),
  }))
  try {
    const findings = JSON.stringify(findingsOf(await factsOf(session, config)), undefined, 2)
    return { files: { ...files, 'doctor.json': findings }, missing }
  } catch (error) {
    return { files, missing: { ...missing, ...lacking('doctor.json', error) } }
  }
}

/** Collects a bundle when the configuration cannot be read. The error itself is left out, because it may quote a secret. */
async function withoutConfig(session: Session): Promise<Bundle> {
  const { config } = await session.readConfig({ ...session.flags, config: '/dev/null' })
  const { 'config.json': _, ...files } = await diagnose(config, 0)
  return {
    files,
    missing: { 'all else': 'the configuration cannot be read; godwit config validate says why' },
  }
}

async function pack(file: string, files: Bundle['files']): Promise<void> {
  const scratch = await mkdtemp(join(tmpdir(), `${FOLDER}-`))
  try {
    await mkdir(join(scratch, FOLDER))
    for (const [name, content] of Object.entries(files)) await writeFile(join(scratch, FOLDER, name), content)
    await runProgram(['tar', '-czf', 'all', FOLDER], { cwd: scratch, quotesErrors: true }).catch(
      (error: Error) => usage(`tar: ${error.message}`),
    )
    await writeWhole(file, async (to) => to.writeFile(await readFile(join(scratch, 'all'))), 0o600)
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
}
