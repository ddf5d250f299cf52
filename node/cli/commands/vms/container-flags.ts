/** Flags of `run` and `vm set` that become the key `container` of a spec. */
import type { OptionRow } from '../../command.ts'
import { usage } from '../../failures.ts'
import type { Session } from '../../session.ts'

export const SIDECAR_FLAG: OptionRow = {
  flags: '--sidecar <name>',
  summary: 'mean this sidecar of the container',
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
    flags: '--folder <name:path-inside>',
    summary:
      "mount a folder that its host names: media:/media[:ro]; replaces the earlier ones, and '' removes them",
    repeat: true,
  },
  { flags: '--workdir <path-inside>', summary: "of a container, instead of its image's" },
]

/**
 * Converts the container flags to a merge patch for the spec's key `container`. Returns undefined if none of the flags
 * is given.
 * @param mounts The container's current mounts.
 */
export function containerOf(
  session: Session,
  command: readonly string[] = [],
  mounts: readonly { folder?: string | undefined }[] = [],
): object | undefined {
  const env = [
    ...session.list('env').map((text) => variableOf(session, text)),
    ...session.list('unsetEnv').map((name) => [name, null]),
  ]
  const entrypoint = session.text('entrypoint')
  const folders = session.list('folder').filter(Boolean).map(folderOf)
  const keys = Object.entries({
    entrypoint: entrypoint === undefined ? undefined : [entrypoint].filter(Boolean),
    command: command.length === 0 ? undefined : command,
    env: env.length === 0 ? undefined : (Object.fromEntries(env) as object),
    user: session.text('user'),
    workdir: session.text('workdir'),
    mounts:
      session.list('folder').length === 0
        ? undefined
        : [...mounts.filter(({ folder }) => !folder), ...folders],
  }).filter(([, value]) => value !== undefined)
  return keys.length === 0 ? undefined : Object.fromEntries(keys)
}

function folderOf(text: string): object {
  const [, folder, subpath, path, mode] =
    /^([^:/]+)(?:\/([^:]+))?:(\/[^:]*)(?::(ro|rw))?$/.exec(text) ??
    usage(`--folder ${text}: write NAME:/PATH, with a name from \`folders\` of the host's configuration`)
  return { path, folder, subpath, ...(mode === 'ro' && { readOnly: true }) }
}

function variableOf({ io }: Session, text: string): [string, string] {
  const at = text.indexOf('=')
  if (at > 0) return [text.slice(0, at), text.slice(at + 1)]
  const value = Object.hasOwn(io.env, text) ? io.env[text] : undefined
  return [text, value ?? usage(`--env ${text}: write NAME=value, or the name of a variable of this shell`)]
}
