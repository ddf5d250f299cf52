/** The errors in what a user has typed or written: commands, configuration, specs and names. */
import type { Cause } from '../causes.ts'
import { row } from './row.ts'

/** The position of a mistake in a configuration file or a VM spec. */
type FilePosition = { file: string; line: number; column: number; key: string }

export const INPUT_ERRORS = {
  USAGE: row<{ why: string; next?: string; cause?: Cause }>({
    retry: false,
    exit: 2,
    say: (f) => f.why,
    next: (f) => f.next,
  }),
  CONFIG_INVALID: row<FilePosition & { why: string }>({
    retry: false,
    exit: 2,
    say: (f) => `${at(f)}: ${f.why}`,
  }),
  SPEC_INVALID: row<FilePosition & { why: string }>({
    retry: false,
    exit: 2,
    say: (f) => `${at(f)}: ${f.why}`,
  }),
  /**
   * `check` is the command to type next. For a job it is set if a command has seen that job before. `site` and
   * `elsewhere` are set if the name counted only for that site, and other sites have it.
   */
  NOT_FOUND: row<{
    what: string
    name: string
    check?: string
    silent?: string[]
    cause?: Cause
    site?: string
    elsewhere?: string[]
  }>({
    retry: false,
    exit: 8,
    say(f) {
      if (Object.hasOwn(f, 'check') && f.what === 'job')
        return `${f.what} ${f.name} has ended with a restart of its peer, and no log has its outcome`
      const missing = `no ${f.what} named ${f.name}`
      const silent = Array.isArray(f.silent) ? `; not heard from: ${f.silent.join(', ')}` : ''
      if (!Array.isArray(f.elsewhere)) return missing + silent
      return `site ${f.site} has ${missing}${silent}; for that of another site, this command needs the full name: ${f.elsewhere.join(', ')}`
    },
    next(f) {
      if (Array.isArray(f.elsewhere)) return `the same command with ${f.elsewhere[0]}`
      return Object.hasOwn(f, 'check') ? f.check : listOf(f.what)
    },
  }),
}

export const NAME_ERRORS = {
  AMBIGUOUS: row<{ what: string; name: string; choices: string[] }>({
    retry: false,
    exit: 2,
    say: (f) => `${f.name} matches more than one ${f.what}: ${f.choices.join(', ')}`,
    next: (f) => `the same command with ${f.choices[0] ?? 'one of them'}`,
  }),
  PARTIAL_ID: row<{ what: string; name: string; meant: string }>({
    retry: false,
    exit: 2,
    say: (f) => `no ${f.what} is named ${f.name}, and this command takes an id only whole`,
    next: (f) => `the same command with ${f.meant}`,
  }),
  NAME_TAKEN: row<{ what: string; name: string; next?: string }>({
    retry: false,
    exit: 4,
    say: (f) => `${/^[aeio]/.test(f.what) ? 'an' : 'a'} ${f.what} named ${f.name} exists already`,
    next: (f) =>
      f.next ??
      (f.what === 'image'
        ? 'godwit image list; image import --replace makes a new version of it'
        : listOf(f.what)),
  }),
  UNSUPPORTED: row<{ what: string }>({ retry: false, exit: 2, say: (f) => `${f.what} is not supported` }),
}

const at = (place: FilePosition): string => `${place.file}:${place.line}:${place.column}: ${place.key}`

/** The command that lists each kind of item after NOT_FOUND, where that command is not `godwit WHAT list`. */
const LISTED_BY: Readonly<Record<string, string | undefined>> = {
  group: 'godwit raft list',
  'log of group': 'godwit raft list',
  'recovery key': 'godwit recovery-key create FILE',
  publication: 'godwit image list',
  'peer or site': 'godwit peer list',
  'kept copy': 'godwit image kept',
  replica: 'godwit vm replica list',
  snapshot: 'godwit vm snapshot list VM',
  'recovery point': 'godwit vm points VM',
  'user data of vm': undefined,
  laptop: 'godwit network show NETWORK',
  disk: undefined,
  page: undefined,
}
const listOf = (what: string): string | undefined =>
  Object.hasOwn(LISTED_BY, what) ? LISTED_BY[what] : `godwit ${what} list`
