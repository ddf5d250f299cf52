/** Flags of `run` and `vm set` that become the key `container` of a spec. */
import type { OptionRow } from '../command.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'

export const CONTAINER_FLAGS: readonly OptionRow[] = [
  {
    flags: '-e, --env <name=value>',
    summary: "variable of a container, which every peer may read; a name alone takes this shell's value",
    repeat: true,
  },
  { flags: '--entrypoint <program>', summary: "of a container, instead of its image's; '' for none" },
  { flags: '--user <user[:group]>', summary: "of a container, instead of its image's" },
  { flags: '--workdir <path-inside>', summary: "of a container, instead of its image's" },
]

/** As a merge patch. Undefined without any of the flags. */
export function containerOf(session: Session, command: readonly string[] = []): object | undefined {
  const env = [
    ...session.list('env').map((text) => variableOf(session, text)),
    ...session.list('unsetEnv').map((name) => [name, null]),
  ]
  const entrypoint = session.text('entrypoint')
  const keys = Object.entries({
    entrypoint: entrypoint === undefined ? undefined : [entrypoint].filter(Boolean),
    command: command.length === 0 ? undefined : command,
    env: env.length === 0 ? undefined : (Object.fromEntries(env) as object),
    user: session.text('user'),
    workdir: session.text('workdir'),
  }).filter(([, value]) => value !== undefined)
  return keys.length === 0 ? undefined : Object.fromEntries(keys)
}

function variableOf({ io }: Session, text: string): [string, string] {
  const at = text.indexOf('=')
  if (at > 0) return [text.slice(0, at), text.slice(at + 1)]
  const value = Object.hasOwn(io.env, text) ? io.env[text] : undefined
  return [text, value ?? usage(`--env ${text}: write NAME=value, or the name of a variable of this shell`)]
}
