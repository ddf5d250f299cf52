/** Finds the login for a registry that `docker login`, `podman login` or `skopeo login` has stored for the user who types the command. */
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { dictionary, optional, record, type Shape, text } from '../../../protocols/shape.ts'
import {
  DEFAULT_REGISTRY,
  type Reference,
  type RegistryLogin,
} from '../../../storage/images/container-source.ts'
import { runProgram } from '../../base/program.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { readBytes } from '../input/text-input.ts'

/** The longest accepted text, far more than any real login needs. */
const TEXT_MAX = 65_536
const REGISTRIES_MAX = 1_024

const word = optional(text(TEXT_MAX, 0))
const byRegistry = <T>(shape: Shape<T>) => optional(dictionary(shape, REGISTRIES_MAX, text(TEXT_MAX, 0)))
const authFile = record({
  auths: byRegistry(record({ auth: word, username: word, password: word, identitytoken: word })),
  credHelpers: byRegistry(word),
  credsStore: word,
})
const helperAnswer = record({ Username: word, Secret: word })

type Caller = Pick<Session, 'io' | 'note'>

/**
 * Returns the stored login for the registry of `reference`, if there is one.
 * @param named The only file to look in.
 */
export async function storedLogin(
  caller: Caller,
  reference: Reference,
  named?: string,
): Promise<RegistryLogin | undefined> {
  const { io } = caller
  for (const file of named === undefined
    ? usualFiles(io.env).filter((each) => existsSync(resolve(io.cwd, each)))
    : [named]) {
    const {
      auths = {},
      credHelpers = {},
      credsStore,
    } = parsed(authFile, new TextDecoder().decode(readBytes(io, file))) ??
    usage(`${file} is not a file of logins as docker and podman write it`)
    const [key, entry] = closest(auths, reference) ?? []
    const [server = key, helper = credsStore] = closest(credHelpers, reference) ?? []
    const helped = server !== undefined && helper ? await askHelper(caller, helper, server) : undefined
    if (helped !== undefined) return helped
    const [, user = entry?.username ?? '', password = entry?.password ?? ''] =
      /^(.*?):(.*)/.exec(Buffer.from(entry?.auth ?? '', 'base64').toString()) ?? []
    if (password !== '' || entry?.identitytoken)
      return { user, password, identityToken: entry?.identitytoken }
  }
  return undefined
}

/** Returns the standard login files, in the order in which podman searches them. */
function usualFiles({
  DOCKER_CONFIG,
  HOME = '/',
  REGISTRY_AUTH_FILE,
  XDG_CONFIG_HOME,
  XDG_RUNTIME_DIR,
}: Session['io']['env']): string[] {
  if (REGISTRY_AUTH_FILE) return [REGISTRY_AUTH_FILE]
  return [
    XDG_RUNTIME_DIR
      ? join(XDG_RUNTIME_DIR, 'containers/auth.json')
      : `/run/containers/${process.getuid?.()}/auth.json`,
    join(XDG_CONFIG_HOME || join(HOME, '.config'), 'containers/auth.json'),
    join(DOCKER_CONFIG || join(HOME, '.docker'), 'config.json'),
  ]
}

/**
 * Returns the entry with the most specific key that matches the repository. A key is a host, a host with a path prefix,
 * or a URL, of which only the host counts.
 */
function closest<T>(
  entries: Readonly<Record<string, T>>,
  { repository }: Reference,
): [string, T] | undefined {
  const scopeOf = (key: string): string => {
    const scope = /^https?:\/\/([^/]*)/.exec(key)?.[1] ?? key
    return scope === `index.${DEFAULT_REGISTRY}` ? DEFAULT_REGISTRY : scope
  }
  return Object.entries(entries)
    .filter(([key]) => `${repository}/`.startsWith(`${scopeOf(key)}/`))
    .toSorted(([a], [b]) => scopeOf(b).length - scopeOf(a).length)[0]
}

/**
 * Asks a Docker credential helper for the login. A helper that fails does not end the command, because a public image
 * needs no login.
 */
async function askHelper(caller: Caller, helper: string, server: string): Promise<RegistryLogin | undefined> {
  const program = `docker-credential-${helper}`
  try {
    const answer = await runProgram([program, 'get'], {
      input: server,
      env: caller.io.env,
      outputBytesMax: TEXT_MAX,
    })
    const { Secret, Username = '' } = parsed(helperAnswer, answer) ?? {}
    if (!Secret) return undefined
    return Username === '<token>'
      ? { user: '', password: '', identityToken: Secret }
      : { user: Username, password: Secret }
  } catch (error) {
    caller.note(`${program} gave no login for ${server}: ${(error as Error).message}`)
    return undefined
  }
}

/**
 * Parses and validates JSON, or returns undefined. The error is dropped, because JSON errors quote the text, which
 * contains passwords.
 */
function parsed<T>(shape: Shape<T>, json: string): T | undefined {
  try {
    return shape(
      JSON.parse(json.trim() || '{}', (_, value: unknown) => value ?? undefined),
      'logins',
    )
  } catch {
    return undefined
  }
}
