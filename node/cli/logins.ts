/**
 * The logins of this machine, one file for each mesh, with its key and the mesh's peers. `operator.json` is the login without a
 * name; the others are `logins/NAME.json` beside it.
 */
import { chmodSync, existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { failureOf, GodwitError } from '../../protocols/errors.ts'
import { makeFolder } from '../../storage/files/system/folders.ts'
import type { OperatorEndpoint } from '../features/mesh/operators.ts'
import { usage } from './failures.ts'
import type { Io } from './invocation.ts'

export type Login = {
  readonly version: 1
  readonly mesh: string
  /** This machine's name in the mesh. */
  readonly name: string
  /** This machine's private key, as Base64 of libp2p's protobuf encoding. */
  readonly privateKey: string
  readonly peers: readonly OperatorEndpoint[]
  /** Id of the peer that has admitted this machine. Commands go there unless --peer names another. */
  readonly home?: string
}

type Env = Io['env']

export const UNNAMED = 'default'
const NAME = /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/

export const folderOf = (env: Env): string =>
  join(env['XDG_CONFIG_HOME'] || join(env['HOME'] ?? '/', '.config'), 'godwit')

export function loginFile(env: Env, name: string): string {
  if (name === UNNAMED) return env['GODWIT_OPERATOR_FILE'] || join(folderOf(env), 'operator.json')
  if (!NAME.test(name))
    usage(`${name.slice(0, 64)}: the name of a login has small letters, digits and hyphens`)
  return join(folderOf(env), 'logins', `${name}.json`)
}

export function loginNames(env: Env): string[] {
  const folder = join(folderOf(env), 'logins')
  const files = existsSync(folder) ? readdirSync(folder).filter((file) => file.endsWith('.json')) : []
  const named = files.map((file) => file.slice(0, -'.json'.length)).filter((name) => NAME.test(name))
  return [...new Set([...(existsSync(loginFile(env, UNNAMED)) ? [UNNAMED] : []), ...named.sort()])]
}

/**
 * Returns the login that --mesh names, or else the unnamed login, or else the only login.
 * @throws GodwitError USAGE if there is no such login.
 */
export function chosenLogin(env: Env): { readonly name: string; readonly login: Login } {
  const names = loginNames(env)
  const isClear = names.length === 1 && !env['GODWIT_OPERATOR_FILE']
  const name = env['GODWIT_MESH'] || (isClear && names[0]) || UNNAMED
  const login = readLogin(env, name)
  if (login !== undefined) return { name, login }
  if (names.length === 0 || (name === UNNAMED && env['GODWIT_OPERATOR_FILE']))
    usage(
      'this machine is not an operator of any mesh yet',
      'godwit login, with a token of: godwit token create --role operator --mesh',
    )
  const why = name === UNNAMED ? 'this machine has several logins' : `this machine has no login named ${name}`
  return usage(`${why} (${names.join(', ')})`, `godwit --mesh ${names[0]} COMMAND`)
}

/**
 * Returns an environment that directs commands to the chosen login's peer. There is no failover to another peer,
 * because new VMs are created at that peer's site.
 */
export function throughLogin(env: Env): Env {
  const { login, name } = chosenLogin(env)
  const home = login.peers.find(({ id }) => id === login.home) ?? login.peers[0]
  const isUnique = login.peers.filter((peer) => peer.name === home?.name).length === 1
  const peer = isUnique ? home?.name : `${home?.site}/${home?.name}`
  return { ...env, GODWIT_MESH: name, GODWIT_PEER: env['GODWIT_PEER'] || peer }
}

export function readLogin(env: Env, name: string): Login | undefined {
  const file = loginFile(env, name)
  try {
    const login = JSON.parse(readFileSync(file, 'utf8')) as Login | null
    if (login?.version === 1 && Array.isArray(login.peers)) return login
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    if (!(error instanceof SyntaxError)) throw new GodwitError(failureOf(error))
  }
  return usage(`${file} is damaged, or of a newer godwit`, 'delete it, then godwit login')
}

export function writeLogin(env: Env, name: string, login: Login): void {
  const file = loginFile(env, name)
  makeFolder(dirname(file), 0o700)
  writeFileSync(`${file}.partial`, `${JSON.stringify(login, null, 2)}\n`, { mode: 0o600, flush: true })
  chmodSync(`${file}.partial`, 0o600)
  renameSync(`${file}.partial`, file)
}

export const deleteLogin = (env: Env, name: string): void => rmSync(loginFile(env, name))
