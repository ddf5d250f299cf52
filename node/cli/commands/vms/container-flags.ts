/** Flags of `run` and `vm set` that become the key `container` of a spec. */
import type { OptionRow } from '../../command.ts'
import { usage } from '../../failures.ts'
import type { Session } from '../../session.ts'

export const SIDECAR_FLAG: OptionRow = {
  flags: '--sidecar <name>',
  summary: 'mean this sidecar of the container',
}

export const FOLDER_FLAG: OptionRow = {
  flags: '--folder <name:path-inside>',
  summary:
    "mount a folder that its host names: media:/media[:ro]; replaces the earlier ones, and '' removes them",
  repeat: true,
}

export const CONTAINER_FLAGS: readonly OptionRow[] = [
  {
    flags: '-e, --env <name=value>',
    summary: "variable of a container, which every peer may read; a name alone takes this shell's value",
    repeat: true,
  },
  { flags: '--entrypoint <program>', summary: "of a container, instead of its image's; '' for none" },
  { flags: '--user <user[:group]>', summary: "of a container, instead of its image's" },
  {
    flags: '--cap-add <capability>',
    summary: 'further capability of a container, such as NET_ADMIN',
    repeat: true,
  },
  { flags: '--workdir <path-inside>', summary: "of a container, instead of its image's" },
]

/**
 * Converts the container flags to a merge patch for the spec's key `container`. Returns undefined if none of the flags
 * is given.
 * @param mounts The container's current mounts, or null for a VM, whose folders are a key of their own.
 */
export function containerOf(
  session: Session,
  command: readonly string[] = [],
  mounts: readonly { folder?: string | undefined }[] | null = [],
): object | undefined {
  const env = [
    ...session.list('env').map((text) => variableOf(session, text)),
    ...session.list('unsetEnv').map((name) => [name, null]),
  ]
  const entrypoint = session.text('entrypoint')
  const folders = foldersIn(session)
  const keys = Object.entries({
    entrypoint: entrypoint === undefined ? undefined : [entrypoint].filter(Boolean),
    command: command.length === 0 ? undefined : command,
    env: env.length === 0 ? undefined : (Object.fromEntries(env) as object),
    user: session.text('user'),
    workdir: session.text('workdir'),
    addCapabilities: session.list('capAdd').length === 0 ? undefined : session.list('capAdd').filter(Boolean),
    mounts: folders && mounts ? [...mounts.filter(({ folder }) => !folder), ...folders] : undefined,
  }).filter(([, value]) => value !== undefined)
  return keys.length === 0 ? undefined : Object.fromEntries(keys)
}

/** Returns the mounts of --folder, or undefined if the flag is not given. */
export const foldersIn = (session: Session): object[] | undefined =>
  session.list('folder').length === 0 ? undefined : session.list('folder').filter(Boolean).map(folderOf)

function folderOf(text: string): object {
  const [, folder, subpath, path, mode] =
    /^([^:/]+)(?:\/([^:]+))?(?::(\/[^:]*))?(?::(ro|rw))?$/.exec(text) ??
    usage(`--folder ${text}: write NAME:/PATH, with a name from \`folders\` of the host's configuration`)
  return { path, folder, subpath, ...(mode === 'ro' && { readOnly: true }) }
}

function variableOf({ io }: Session, text: string): [string, string] {
  const at = text.indexOf('=')
  if (at > 0) return [text.slice(0, at), text.slice(at + 1)]
  const value = Object.hasOwn(io.env, text) ? io.env[text] : undefined
  return [text, value ?? usage(`--env ${text}: write NAME=value, or the name of a variable of this shell`)]
}
