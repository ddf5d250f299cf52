/** The form of a command. Parsing, help, completion and docs/reference/cli.md are made from it. */
import type { Noun } from '../endpoints/control/names-file.ts'
import type { Answer, KindOf, Method } from '../rpc/operations.ts'
import { FORMATS, type Values, type Words } from './invocation.ts'
import type { Ending, Sentence, Session } from './session.ts'
import { shownWithSites } from '../base/text.ts'
import type { Views } from './columns/column.ts'

/**
 * What a path names. `read` and `written`: a file of the machine where the command is typed, also if the peer is at another (named-files.ts).
 * `host`: a file, folder or socket on the host of the peer.
 * `local-or-guest`: a file of the machine where the command is typed, or a path in a guest, as NAME:/PATH.
 */
type NamedFile = 'read' | 'written' | 'host' | 'local-or-guest'

export type ArgumentRow = {
  readonly name: string
  readonly summary: string
  readonly optional?: boolean
  /**
   * Lets the last argument take several names. The command runs for each name, and prints one answer (several.ts). Use
   * `in turn` for commands that show the progress of a job.
   */
  readonly several?: 'at once' | 'in turn'
  /**
   * Makes the last argument take all remaining words, even words that look like options, as in a command line for a
   * guest.
   */
  readonly rest?: boolean
  /** The last argument takes several words, and the command runs once. */
  readonly isList?: true
  readonly complete?: Noun | 'target' | readonly string[]
  /** The kind of file that the argument names. It must be set for every argument that is a path, and for no other. */
  readonly file?: NamedFile
}

export type OptionRow = {
  /** The option's flags in the syntax of commander, such as `-n, --lines <count>`. */
  readonly flags: string
  readonly summary: string
  readonly choices?: readonly string[]
  readonly otherwise?: string
  readonly repeat?: boolean
  /** Candidates for completion. Unlike with `choices`, other values are accepted. */
  readonly complete?: ArgumentRow['complete']
  readonly file?: NamedFile
  /** Whether the option must come before the command's name. */
  readonly isFirst?: true
}

/**
 * Says that a command can destroy data, recovery points or protection. Such a command has --yes. Before it destroys
 * anything, it asks at a terminal, and it refuses in a script without --yes. test/node/cli/destroying.test.ts has a case
 * for each such row.
 */
type Destruction = {
  /** What is lost, and with which flags if not always. The help shows it. */
  readonly what: string
  /**
   * Returns the question that is asked before the command runs, or undefined if the typed flags destroy nothing. It is
   * absent if only the command's plan shows what is lost. The command then passes its question to `confirmed`.
   */
  readonly question?: (session: Session) => string | undefined | Promise<string | undefined>
}

/** The sentence is printed below the answer. */
export const below = <T extends object>(sentence: Sentence<T>): Ending => ({
  sentence: (answer: T, session) =>
    sentence(Array.isArray(answer) ? answer : shownWithSites(answer), session),
})

/** The sentence is printed instead of the answer. */
export const instead = <T extends object>(sentence: Sentence<T>): Ending => ({
  ...below(sentence),
  hidesAnswer: true,
})

/** The command, or the job that it follows, prints the last line itself. */
export const OWN: Ending = {}

/** The command prints the last line itself, instead of the answer. */
export const OWN_ALONE: Ending = { hidesAnswer: true }

/** The titles under which the help lists commands, by the command whose help it is. Other lists are short, and have none. */
export const HELP_GROUPS = {
  godwit: [
    'Run workloads',
    'Watch',
    'Roll out from files',
    'Hosts and sites',
    'Room and placement',
    'Access',
    'Tools',
  ],
  'godwit vm': ['Look', 'Create and change', 'Power', 'Get in', 'Go back in time', 'Protect', 'Move'],
} as const

/** What the rows of commands and of nouns have in common. */
type Word = {
  /** The title under which the help lists it. It must be set if its list has titles, and not otherwise. */
  readonly group?: (typeof HELP_GROUPS)[keyof typeof HELP_GROUPS][number]
  /** Other last words with exactly the same meaning. */
  readonly aliases?: readonly string[]
}

/** The words that several commands begin with, such as `vm snapshot`. */
export type NounRow = Word & {
  readonly summary: string
  /** The command that is meant if a name stands in place of the verb, as in `vm snapshot web noon`. */
  readonly withoutVerb?: string
}

export type Command = Word & {
  readonly name: string
  /**
   * What users of other tools type for this command. It is refused with a hint at this command. A guess may end with a
   * flag that its own command does not have.
   */
  readonly guesses?: readonly string[]
  /** Guesses for this command with certain flags, by those flags. */
  readonly guessesWith?: Readonly<Record<string, readonly string[]>>
  /** The command's summary in the help: a full, short sentence, without a full stop. */
  readonly summary: string
  /** The help text that says what else a user must know about the command, in up to three sentences. */
  readonly about?: string
  readonly arguments?: readonly ArgumentRow[]
  readonly options?: readonly OptionRow[]
  /** Set if the command can destroy something. A command without it never needs --yes. */
  readonly destroys?: Destruction
  /** Command lines without `godwit`, each with its purpose. */
  readonly examples: readonly (readonly [line: string, does: string])[]
  /** The columns of answers that only this command prints, by their kind. Shared and long views are in columns/. */
  readonly views?: Views
  /** It must be set if the command changes something. */
  readonly ending?: Ending
  /** Whether the command prints a list, and so also has LIST_OPTIONS. */
  readonly lists?: boolean
  /** Runs the command once for all names, instead of once for each name. It is for names that depend on each other. */
  readonly runSeveral?: (session: Session) => Promise<number>
  /** What the command works on, if that is not a running peer. Such a command is refused with --peer. */
  readonly worksOn?: string
  /** Set if the command needs no peer. It then also runs before a login, and when it is ambiguous which peer to use. */
  readonly isLocal?: true
  /** Default of --timeout; absent if the command does not wait. */
  readonly timeout?: string
  /**
   * The confirmation for --force. An operator at a terminal is asked the question. A script without --yes is told the
   * risk, and continues.
   */
  readonly force?: { readonly risk: string; readonly question: string }
  /** The request to send instead if `option` is given. The option is named as in `Values`. */
  readonly instead?: { readonly option: string } & Question
} & (Question | { readonly run: (session: Session) => Promise<number> })

/** Returns how an argument appears in a synopsis, such as `<vm...>` or `[file]`. */
export function placeholder({ isList, name, optional, rest, several }: ArgumentRow): string {
  const text = several === undefined && rest !== true && !isList ? name : `${name}...`
  return optional === true ? `[${text}]` : `<${text}>`
}

/** One request to the peer, whose answer is printed as it is. */
type Question = {
  readonly [M in Method]: {
    readonly method: M
    /**
     * The kind of the answer. It repeats the operation's row, because loading the table of operations would load the
     * whole peer.
     */
    readonly kind: KindOf<M>
    /** Builds the request's parameters. By default the command's argument, if it has one, is sent as `name`. */
    readonly params?: (words: Words, values: Values) => object
    /** Returns a command to suggest if the answer takes long. */
    readonly ifSlow?: (words: Words, values: Values) => string | undefined
    /** Runs before the answer is printed, to warn of what the command has not achieved. */
    readonly check?: (session: Session, answer: Answer<M>) => Promise<void>
    /**
     * Set if the peer answers only once a state is reached. The request may be repeated until then
     * (waits/long-request.ts).
     */
    readonly waits?: true
  }
}[Method]

/** Options of every command. */
export const GLOBAL_OPTIONS: readonly OptionRow[] = [
  {
    flags: '--peer <host>',
    summary:
      'before the command: send it to this peer over the network, after godwit login; a name, an address or address:port (GODWIT_PEER)',
    isFirst: true,
  },
  {
    flags: '--mesh <login>',
    summary: 'before the command: send it to this mesh, as godwit mesh list names it (GODWIT_MESH)',
    isFirst: true,
  },
  {
    flags: '-o, --output <format>',
    summary:
      'table, wide, json, jsonl, yaml, csv or name; `table,noheader` and `csv,noheader` omit the header',
    otherwise: 'table',
    complete: FORMATS,
  },
  { flags: '--json', summary: 'the same as -o json; --json=1 selects the version of the schema' },
  { flags: '--timeout <duration>', summary: 'wait no longer than this: 500ms, 10s, 30m, 2h' },
  { flags: '-q, --quiet', summary: 'print no progress, hints or warnings' },
  { flags: '-v, --verbose', summary: 'print each request to the peer, and its duration' },
  { flags: '--debug', summary: 'print the stack trace of a bug' },
  { flags: '--no-color', summary: 'print no colours; the same as NO_COLOR=1' },
  {
    flags: '--sign-with <file>',
    summary: 'key for sites that name signers (GODWIT_SIGN_WITH)',
    file: 'read',
  },
  { flags: '--config <file>', summary: 'configuration file (GODWIT_CONFIG)', file: 'host' },
  { flags: '--data-dir <folder>', summary: 'data folder (GODWIT_DATA_DIR)', file: 'host' },
  { flags: '--socket <path>', summary: 'control socket of the peer (GODWIT_SOCKET)', file: 'host' },
]

/** Options of every command that prints a list. */
export const LIST_OPTIONS: readonly OptionRow[] = [
  { flags: '-c, --columns <names>', summary: 'show these columns, separated by commas' },
  { flags: '--sort-by <column>', summary: 'sort by a column or field; -name sorts in reverse' },
  {
    flags: '--filter <key=value>',
    summary: 'show only items with this value; key!=value for other values, key=a,b for either',
    repeat: true,
  },
  { flags: '-l, --label <label=value>', summary: 'show only items with this label', repeat: true },
  { flags: '--limit <count>', summary: 'show no more than this many items' },
  { flags: '--page-token <token>', summary: 'continue a list that --limit has cut' },
  { flags: '-w, --watch', summary: 'show changes until Ctrl-C' },
]

/** Returns the long flag of an option, such as `--lines`. */
export const longOf = ({ flags }: OptionRow): string => /--\S+/.exec(flags)?.[0] ?? flags

/** Returns the key under which the value of a flag is stored, such as `dryRun` for `dry-run`. */
export const camel = (flag: string): string =>
  flag.replaceAll(/-(.)/g, (_, letter: string) => letter.toUpperCase())

export const YES = { flags: '-y, --yes', summary: 'assume yes; required in scripts' } as const

export const optionsOf = ({
  lists,
  options = [],
}: Pick<Command, 'lists' | 'options'>): readonly OptionRow[] =>
  lists === true ? [...options, ...LIST_OPTIONS] : options

/** Returns the text of a command's help below its summary, which may be empty. */
export const aboutOf = ({ about, destroys }: Command): string =>
  [about, destroys && `Destroys, after a question or --yes: ${destroys.what}.`].filter(Boolean).join(' ')

export const EXIT_CODES: readonly (readonly [code: number, meaning: string])[] = [
  [0, 'done'],
  [1, 'failed'],
  [2, 'invalid command, configuration or spec'],
  [3, 'denied'],
  [4, 'no quorum, or not possible in the current state'],
  [5, 'timeout; a job continues'],
  [6, 'no peer answers on the control socket'],
  [7, 'partial answer'],
  [8, 'not found'],
  [20, 'with --detailed-exitcode: the plan has steps, or the files differ from the mesh'],
  [130, 'interrupted'],
]
