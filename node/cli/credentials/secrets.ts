/** Reads the values of secrets on the operator's machine, and seals them for the hosts of a site. No peer gets a value unsealed. */
import { randomBytes } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { resolve } from 'node:path'
import { text as readText } from 'node:stream/consumers'
import { GodwitError } from '../../../protocols/errors.ts'
import { ESCROW_HOSTS, SECRET_BYTES_MAX } from '../../../protocols/limits.ts'
import { runProgram } from '../../base/program.ts'
import type { Answer } from '../../rpc/operations.ts'
import { seal, type SecretValues, whyTooLong } from '../../vm/user-data/envelope.ts'
import { secretNamesIn, withSealed } from '../../vm/user-data/sealed-user-data.ts'
import { fillSecrets } from '../../vm/user-data/secret-filling.ts'
import type { SecretSource, SecretSources } from '../../vm/user-data/secret-sources.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { DEFAULT_PROJECT } from '../../state/access/projects.ts'

/**
 * The site and project for which secrets are sealed. `escrow` is another site, whose hosts can add a spare host to the
 * recipients.
 */
type Recipient = {
  readonly site: string
  readonly project?: string | undefined
  readonly escrow?: string | undefined
}

type Order = Recipient & {
  /** If user data is given, only the secrets that it refers to are read. Otherwise all secrets are read. */
  readonly userData?: string
  readonly secrets: SecretSources
  /** The base of relative paths, and the working directory of programs that print a secret. */
  readonly folder: string
}

/**
 * Creates a function that seals secrets for a site. Create one for each command: it reads each source once, however
 * many sites need the value. The function returns the envelope for `withSealed`, or undefined if the user data refers
 * to no secret.
 * @throws GodwitError
 */
export function secretSealer(
  session: Pick<Session, 'get' | 'io'>,
): (order: Order) => Promise<string | undefined> {
  const read = new Map<string, Promise<string>>()
  let peers: Promise<Answer<'peer.list'>> | undefined
  return async ({ escrow, folder, project, secrets, site, userData }) => {
    const names = userData === undefined ? Object.keys(secrets) : secretNamesIn(userData)
    if (names.length === 0) return undefined
    const cwd = resolve(session.io.cwd, folder)
    const values = new Map<string, string>()
    for (const [name, source] of Object.entries(secrets).filter(([each]) => names.includes(each))) {
      const key = JSON.stringify([cwd, source])
      const value = read.get(key) ?? valueOf(source, cwd, session.io.env)
      read.set(key, value)
      const origin = source.file ?? source.env ?? source.exec?.[0]
      values.set(
        name,
        await value.catch((error: Error) =>
          usage(`secret ${name} for site ${site}, from ${origin}: ${error.message}`),
        ),
      )
    }
    peers ??= session.get('peer.list', { fresh: false })
    const sealed = await sealFor(await peers, { site, project, escrow }, values, session.io.newKey)
    if (userData === undefined) return sealed
    const filled = fillSecrets(userData, values)
    const why = 'why' in filled ? filled.why : whyTooLong(withSealed(userData, sealed))
    return why === undefined ? sealed : usage(`for site ${site}: ${why}`)
  }
}

/**
 * Encrypts `values` for the hosts of a site and for its escrow hosts, and returns the envelope.
 * @throws GodwitError NOT_FOUND for a site without peers
 */
export async function sealFor(
  peers: Answer<'peer.list'>,
  { escrow, project = DEFAULT_PROJECT, site }: Recipient,
  values: SecretValues,
  newKey = (): Buffer => randomBytes(32),
): Promise<string> {
  const hostsOf = (name: string): typeof peers => {
    const found = peers.filter((peer) => peer.site === name && !peer.unaccepted)
    if (found.length === 0) throw new GodwitError({ code: 'NOT_FOUND', what: 'site', name })
    return found.toSorted((a, b) => Number(b.state === 'alive') - Number(a.state === 'alive'))
  }
  // The hosts of the escrow site come first among the recipients of the encrypted secrets, because a host that is added
  // to a full list replaces the last recipient.
  const escrows = escrow === undefined || escrow === site ? [] : hostsOf(escrow).slice(0, ESCROW_HOSTS)
  const hosts = [...escrows, ...hostsOf(site)]
  const { sealingKeyOf } = await import('../../../protocols/libp2p/sealing-keys.ts')
  return seal(
    values,
    { site, project },
    hosts.map(({ id }) => sealingKeyOf(id)),
    newKey,
  )
}

async function valueOf(source: SecretSource, folder: string, env: NodeJS.ProcessEnv): Promise<string> {
  const value = await readSource(source, folder, env)
  if (value === '') throw new Error('it is empty')
  if (Buffer.byteLength(value) > SECRET_BYTES_MAX)
    throw new Error(`it has more than ${SECRET_BYTES_MAX} bytes`)
  if (value.includes('\uFFFD')) throw new Error('it is not UTF-8 text: encode it with base64')
  return value
}

async function readSource(
  { env: variable = '', exec, file }: SecretSource,
  cwd: string,
  env: NodeJS.ProcessEnv,
): Promise<string> {
  if (file !== undefined)
    return readText(createReadStream(resolve(cwd, file), { end: SECRET_BYTES_MAX, encoding: 'utf8' }))
  if (exec !== undefined)
    return (await runProgram(exec, { cwd, env, outputBytesMax: SECRET_BYTES_MAX })).replace(/\r?\n$/, '')
  if (!Object.hasOwn(env, variable)) throw new Error('the variable is not set')
  return env[variable] ?? ''
}
