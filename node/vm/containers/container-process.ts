/**
 * Computes the first process of a container from its image's settings and its spec, by Docker's rules. Both kinds of
 * isolation use this file. Pure.
 */
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { type ContainerSettings, idOf } from '../../../storage/images/container-settings.ts'
import { signalOf, SIGTERM, SYSTEMD_HALT } from './container-rights.ts'
import { PRIVATE_WORD, variablesIn } from './env-file.ts'
import type { VmSpec } from '../spec/spec.ts'

export type ContainerProcess = {
  /** The command line. With `container.expand` it may contain secrets. */
  readonly argv: readonly string[]
  /** The environment as `NAME=value`, with each name once. It includes the user data, so it is secret. */
  readonly env: readonly string[]
  /** The account of the process. `groups` lists the supplementary groups, including `gid`. */
  readonly user: { readonly uid: number; readonly gid: number; readonly groups: readonly number[] }
  /** The working directory, which may not exist in the image. */
  readonly workdir: string
  readonly system: boolean
  /** The number of the stop signal, which is the same on both architectures. */
  readonly stopSignal: number
  /** The folders whose files are kept when the container gets another image. */
  readonly volumes: readonly string[]
}

const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'

/**
 * Returns the first process of a container, or fails with USAGE. Variables of the user data override those of the spec,
 * which override those of the image.
 */
export function processOf(
  settings: ContainerSettings,
  { container = {}, name, sidecars }: Pick<VmSpec, 'container' | 'name' | 'sidecars'>,
  userData = '',
  sidecar?: string,
): Outcome<ContainerProcess> {
  const system = sidecar === undefined && (container.system ?? settings.system)
  // The command of an application's image is not an init, so a system container runs /sbin/init instead.
  const own = system && !settings.system ? { ...settings, ...AS_SYSTEM } : settings
  const command = container.command ?? (container.entrypoint === undefined ? own.command : [])
  const entrypoint = container.entrypoint ?? own.entrypoint
  const argv = [...(entrypoint.join('') === '' ? [] : entrypoint), ...command]
  if (argv.length === 0) return refuse(`the image of ${name} has no command: set container.command`)
  const account = accountOf(settings, container.user ?? own.user)
  if (!account.ok) return account
  const { home, ...user } = account.value
  for (const group of container.groups ?? []) {
    const gid = idOf(group) ?? settings.groups.find((each) => each.name === group)?.gid
    if (gid === undefined)
      return refuse(`the image has no group ${group}: write its number in container.groups`)
    user.groups = [...user.groups, gid]
  }
  const env = new Map([
    ['PATH', PATH],
    ['HOME', home],
    // The variable `container` tells an init that it does not own the hardware.
    system ? ['container', 'godwit'] : ['HOSTNAME', container.hostname ?? name],
    ...settings.env.filter((line) => line.indexOf('=') > 0).map(variableOf),
    ...Object.entries(container.env ?? {}),
    ...(sidecars === undefined ? variablesIn(userData) : variablesOf(sidecar, userData)),
  ])
  const lines = [...env].map(([key, value]) => `${key}=${value}`)
  return ok({
    argv: argv.map((word) => expanded(word, lines, container.expand)),
    env: lines,
    volumes: settings.volumes,
    user,
    workdir: container.workdir ?? own.workdir.replace(/^\/?/, '/'),
    system,
    stopSignal:
      signalOf(container.stopSignal ?? '') ??
      (settings.system && !system ? undefined : signalOf(own.stopSignal)) ??
      (system ? SYSTEMD_HALT : SIGTERM),
  })
}

/** Returns the variables of the user data for one container. `web/NAME=value` is only for the sidecar `web`. */
const variablesOf = (sidecar: string | undefined, userData: string): [string, string][] =>
  variablesIn(userData).flatMap(([key, value]): [string, string][] => {
    const [, of, name = key] = /^([a-z0-9-]+)\/(.+)$/.exec(key) ?? []
    return of === sidecar ? [[name, value]] : []
  })

/** Replaces each `$(NAME)` by that variable. Without `isForAll`, only the private words of a Compose file are replaced. */
export const expanded = (text: string, env: readonly string[], isForAll = false): string =>
  text.replaceAll(/\$\((\w+)\)/g, (whole, key: string) => {
    if (!isForAll && !key.startsWith(PRIVATE_WORD)) return whole
    return env.find((line) => line.startsWith(`${key}=`))?.slice(key.length + 1) ?? whole
  })

const AS_SYSTEM = { entrypoint: [], command: ['/sbin/init'], user: '' }

function variableOf(line: string): [string, string] {
  const at = line.indexOf('=')
  return [line.slice(0, at), line.slice(at + 1)]
}

/**
 * Resolves `USER[:GROUP]` in the image. A numeric id needs no entry in the image. An explicit group replaces all of the
 * user's groups.
 */
function accountOf(
  { groups, users }: ContainerSettings,
  typed: string,
): Outcome<ContainerProcess['user'] & { home: string }> {
  const [user = '', group = ''] = typed.split(':')
  const number = user === '' ? 0 : idOf(user)
  const known = users.find(({ name, uid }) => (number === undefined ? name === user : uid === number))
  const uid = known?.uid ?? number
  if (uid === undefined) return refuse(`the image has no user ${user}: set container.user`)
  const gid =
    group === '' ? (known?.gid ?? 0) : (idOf(group) ?? groups.find(({ name }) => name === group)?.gid)
  if (gid === undefined) return refuse(`the image has no group ${group}: set container.user`)
  const others =
    group === '' && known !== undefined ? groups.filter(({ members }) => members.includes(known.name)) : []
  return ok({
    uid,
    gid,
    groups: [...new Set([gid, ...others.map((each) => each.gid)])],
    home: known?.home || '/',
  })
}

const refuse = (why: string): Outcome<never> => failed({ code: 'USAGE', why })
