/**
 * Replaces a password in a service's command or check by a variable of its user data (compose.ts), because every viewer
 * can read a spec.
 *
 * A text first gets a marker in place of the password. In the output the marker becomes `$(NAME)` in a command, and
 * `$NAME` in a line for a shell.
 */
export const SECRET_NAME = /pass|pwd|secret|token|key|credential|salt|(^|_)pw(_|$)/i
/** Matches the login in a URL, and captures its password. */
export const URL_WITH_LOGIN = /:\/\/[^/@:]*:([^/@]*)@/
/** Matches a flag that takes a password, as in `--requirepass WORD` and `--password=WORD`. */
const SECRET_FLAG = /^(--?[\w-]*(?:pass|password|passwd|secret|token))(?:=(.+))?$/i
/**
 * The shortest value that counts as a password. A shorter value is likely a number or a switch, and would match by
 * chance.
 */
const LENGTH_MIN = 4
const MARK = /\0(\w+)\0/g

export class Passwords {
  /** The passwords that were replaced in some text, by variable name. */
  readonly used = new Map<string, string>()
  /** The variable name for each known password. */
  readonly #known = new Map<string, string>()

  readonly #variables: () => Iterable<readonly [string, string | undefined]>
  readonly #own: ReadonlyMap<string, string | undefined>
  readonly #harmless: readonly string[]

  /**
   * @param variables The variables of all services, and the variables that the file has named so far.
   * @param own The variables of this service, which keep their values.
   * @param harmless Words that are public anyway, such as the name of the image.
   */
  constructor(
    variables: () => Iterable<readonly [string, string | undefined]>,
    own: ReadonlyMap<string, string | undefined>,
    harmless: readonly string[],
  ) {
    this.#variables = variables
    this.#own = own
    this.#harmless = harmless
  }

  has(text: string): boolean {
    this.#learn()
    return this.#known.keys().some((value) => patternOf(value).test(text))
  }

  /** Returns the words of one command, with each password replaced by a marker. */
  marked(words: readonly string[]): string[] {
    this.#learn()
    const all = words.flatMap((word) =>
      word.includes(' ') && !this.#known.has(word) ? word.split(/\s+/) : word,
    )
    for (const [at, word] of all.entries()) {
      const [, flag, value = all[at + 1] ?? ''] = SECRET_FLAG.exec(word) ?? []
      if (flag !== undefined && !/^[-/]|[$'"]/.test(value))
        this.#add(flag.replace(/^-+/, '').replaceAll('-', '_').toUpperCase(), value)
      const [, inUrl = ''] = URL_WITH_LOGIN.exec(word) ?? []
      if (!inUrl.includes('$')) this.#add('URL_PASSWORD', inUrl)
    }
    const longestFirst = [...this.#known].sort(([a], [b]) => b.length - a.length)
    return words.map((word) =>
      longestFirst.reduce(
        (text, [value, name]) =>
          text.replaceAll(patternOf(value), () => (this.used.set(name, value), `\0${name}\0`)),
        word,
      ),
    )
  }

  #learn(): void {
    for (const [name, value = ''] of this.#variables())
      if (SECRET_NAME.test(name) && !name.endsWith('_FILE')) this.#add(name, value)
  }

  #add(wanted: string, value: string): void {
    if (value.length < LENGTH_MIN || this.#harmless.includes(value) || this.#known.has(value)) return
    if (/^(true|false|none)$|[\r\n\0]|\$\{secret\./i.test(value)) return
    const isTaken =
      !/^[A-Za-z_]\w*$/.test(wanted) ||
      (this.#own.get(wanted) ?? value) !== value ||
      this.#known.values().some((name) => name === wanted)
    this.#known.set(value, isTaken ? `PASSWORD_${this.#known.size + 1}` : wanted)
  }
}

/** Returns a pattern for a password. It does not match inside a longer word, except after a short flag as in `-pWORD`. */
const patternOf = (value: string): RegExp =>
  new RegExp(
    `(?:(?<![\\w\\0])|(?<=(?:^|\\s)-\\w))${value.replaceAll(/\W/gu, (char) => `\\u{${char.codePointAt(0)?.toString(16)}}`)}(?![\\w\\0])`,
    'gu',
  )

export const forCommand = (word: string): string => word.replaceAll(MARK, '$$($1)')

/**
 * Turns the markers that stand for passwords in a shell line into variables. Single quotes are closed around a
 * variable, because a shell expands nothing inside them.
 */
export const forShell = (line: string): string =>
  line.replaceAll(/\\.|'[^']*'|"(?:\\.|[^"\\])*"|\0\w+\0/gs, (part) =>
    part.replaceAll(MARK, part[0] === "'" ? `'"$$$1"'` : part[0] === '"' ? '$${$1}' : '"$$$1"'),
  )
