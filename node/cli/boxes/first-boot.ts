/**
 * Joins a mesh when `godwit up` runs on a host that has no mesh and finds a join token (join-files.ts). It retries
 * until the host is admitted. Each attempt reads the files again, so a wrong USB stick can simply be replaced. A dead
 * token hides no other token file, and leaves no configuration behind.
 */
import { hash } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { describeFailure, type Failure, failureOf } from '../../../protocols/errors.ts'
import { findToken } from '../../../protocols/join/pasted-token.ts'
import { encodeToken } from '../../../protocols/join/token.ts'
import { must } from '../../../protocols/outcome.ts'
import { backoffMs } from '../../../protocols/tasks.ts'
import { writeWhole } from '../../../storage/files/system/durable.ts'
import { makeFolder } from '../../../storage/files/system/folders.ts'
import { defaultConfigFile } from '../../base/config/config-keys.ts'
import { parseConfig, type Read } from '../../base/config/config.ts'
import type { Log } from '../../base/log.ts'
import { joinMesh } from '../../cluster/data-folder/init.ts'
import { mayHaveAdmitted } from '../../cluster/data-folder/join-attempts.ts'
import { openFolder } from '../../cluster/data-folder/open.ts'
import { nameFor } from '../commands/hosts/join.ts'
import { usage } from '../failures.ts'
import { textOf } from '../input/text-input.ts'
import type { Session } from '../session.ts'
import { findJoinFiles, type JoinFile, type JoinFiles } from './join-files.ts'

/** The bounds of the backoff between attempts. The token's issuer accepts five attempts a minute from one address. */
const RETRY_MS = [2_000, 30_000] as const

/**
 * Retries the join until it succeeds. Without a token it returns at once.
 * @returns False if the peer was told to stop meanwhile.
 */
export async function joinAtFirstBoot(
  session: Session,
  log: Log,
  stopped: Promise<unknown>,
): Promise<boolean> {
  if (await hasMesh(await session.readConfig())) return true
  const refused = new Set<string>()
  for (let failures = 0, said = ''; ; failures++) {
    const why = await joinWithAny(session, log, refused).catch((error: unknown) =>
      describeFailure(failureOf(error)),
    )
    if (why === undefined) return true
    if (why !== said) log.warn({}, `this host has not joined yet, and goes on trying: ${why}`)
    said = why
    const paused = session.io.sleep(backoffMs(...RETRY_MS, failures)).then(() => true)
    if (!(await Promise.race([paused, stopped.then(() => false)]))) return false
  }
}

async function hasMesh({ config }: Read): Promise<boolean> {
  const { identity, store } = must(await openFolder(config.dataDir))
  await store.close()
  return identity !== undefined
}

/**
 * Tries the token files in turn.
 * @param refused The contents of the files whose token a mesh has refused. They are tried again only while there is no
 * other token, because they would use up the attempts that an issuer accepts.
 * @returns Why the host has not joined, or undefined if it has joined or has no token.
 */
async function joinWithAny(session: Session, log: Log, refused: Set<string>): Promise<string | undefined> {
  const before = await session.readConfig()
  const found = await findJoinFiles(before.config.joinDir)
  const whys = found.flatMap((each) => (each.ok ? [] : describeFailure(each.failure)))
  const all = found.flatMap((each) => (each.ok ? each.value : []))
  const contentOf = ({ token }: JoinFiles): string => hash('sha256', token.bytes)
  const untried = all.filter((files) => !refused.has(contentOf(files)))
  for (const files of untried.length > 0 ? untried : all) {
    const failure = await join(session, log, before, files).catch(failureOf)
    if (failure === undefined) return undefined
    if (failure.code === 'TOKEN_REFUSED') refused.add(contentOf(files))
    const why = describeFailure(failure)
    whys.push(why.includes(files.token.path) ? why : `${files.token.path}: ${why}`)
  }
  return whys.length === 0 ? undefined : whys.join('; ')
}

async function join(
  session: Session,
  log: Log,
  before: Read,
  files: JoinFiles,
): Promise<Failure | undefined> {
  const { bytes, path } = files.token
  const token = must(findToken(textOf(bytes, path)))
  const site = token.site ?? usage(`${path} names no site: make it with token create --site, or --sites`)
  const installed = files.config && (await keepConfig(session, before, files.config, log))
  const read = await session.readConfig()
  const joined = await joinMesh(read.config, { token: encodeToken(token), site, name: nameFor(read, token) })
  if (!joined.ok) {
    // The configuration stays if the mesh may have admitted this host, because it names the folder with the host's key.
    if (installed !== undefined && !mayHaveAdmitted(joined.failure)) await rm(installed)
    return joined.failure
  }
  log.info({ site: joined.value.site, name: joined.value.peer, token: path }, 'this host has joined its mesh')
  // The used token is deleted, so that a host whose data is wiped does not try it again.
  if (dirname(path) === before.config.joinDir) await rm(path).catch(() => {})
  return undefined
}

/**
 * Installs the configuration that lies beside a token, unless the host has one.
 * @returns The installed file.
 */
async function keepConfig(
  { io }: Session,
  { file }: Read,
  { bytes, path }: JoinFile,
  log: Log,
): Promise<string | undefined> {
  const usual = defaultConfigFile(io.env, process.getuid?.() === 0)
  const own = file ?? (existsSync(usual) ? usual : undefined)
  if (own !== undefined) {
    // Equal files need no log line, because an earlier attempt may have installed this configuration.
    if (!readFileSync(own).equals(bytes)) log.info({}, `${own} stays, and ${path} is not read`)
    return undefined
  }
  must(await parseConfig(bytes, path))
  makeFolder(dirname(usual))
  await writeWhole(usual, (to) => to.writeFile(bytes), 0o600)
  return usual
}
