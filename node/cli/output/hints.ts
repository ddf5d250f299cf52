/** Rewrites the messages of a peer in the words that the operator has typed. */
import { shellLine } from '../../../protocols/wording/shell-quoting.ts'
import { withSitesInCommands } from '../../base/suggested-commands.ts'
import type { ErrorEnvelope } from '../../endpoints/control/envelope.ts'
import type { Values, Words } from '../invocation.ts'
import { flagOf } from '../../base/config/config-keys.ts'
import { withLocalTimes } from '../input/times.ts'

/**
 * Adds the site that the operator typed to the commands that a message suggests. The peer that writes a hint uses bare
 * names for objects of its own site. At the operator's site, a bare name could mean another object.
 */
const withTypedSites = (text: string, words: Words): string =>
  withSitesInCommands(text, (kind, name) => {
    const [site, typed] = (words[kind] ?? '').split('/')
    return typed === name ? site : undefined
  })

type Typed = { readonly words: Words; readonly values: Values; readonly isForPerson?: boolean }

/** Adds the typed sites to a message. A person also gets local times, and no internal names of requests. */
export function messageAsTyped(text: string, { isForPerson, words }: Typed): string {
  const message = withTypedSites(text, words)
  if (!isForPerson) return message
  return withLocalTimes(message.replace(REFUSED_REQUEST, 'the command').replace(LIMITED_REQUEST, '$1'))
}

/** Matches the name of a request that the operator's role does not allow. */
const REFUSED_REQUEST = /^[a-z.-]+(?= is refused: you are )/
/** Matches the refusal of a limited site if it ends with the name of a request, such as `(vm.stop)`. */
const LIMITED_REQUEST = /^(site \S+ is limited, .*) \([a-z.-]+\)$/

export const failureAsTyped = (
  failure: ErrorEnvelope,
  typed: Typed = { words: {}, values: {} },
): ErrorEnvelope => ({
  ...failure,
  message: messageAsTyped(
    failure.code === 'USAGE' ? withTypedFlag(failure.message, typed) : failure.message,
    typed,
  ),
  next: withTypedSites(failure.next, typed.words),
})

/** Matches how a peer of any release begins to refuse a value: perhaps with the request, and then with the value's path. */
const REFUSED_VALUE = /^([a-z]+(?:\.[a-z-]+)*: )?([a-z]\w*(?:[.[][^\s:]*)?): /

/** The options that set a key of another name. Other keys differ from their option at most by a unit or a plural. */
const OPTIONS_OF_KEYS: ReadonlyMap<string, readonly string[]> = new Map([
  ['disks', ['disk', 'addDisk', 'diskSize', 'volume', 'cdrom']],
  ['mounts', ['folder']],
  ['bridges', ['mapBridge']],
  ['pauseMsMax', ['maxDowntime']],
  ['path', ['to', 'from']],
])

/** Replaces the path of a refused value, such as `protect.backups[0].keep`, by the flag or argument that has set it. */
function withTypedFlag(message: string, { values, words }: Typed): string {
  const [head, request = '', path = ''] = REFUSED_VALUE.exec(message) ?? []
  const given: unknown[] = [...Object.values(values).flat(), ...Object.values(words)]
  // A message that begins with a typed file name is about the content of that file.
  if (head === undefined || given.includes(request.slice(0, -2) || path)) return message
  const keys = path.split(/[.[\]]+/).map((key) => key.replace(/(MiB|Ms|Seconds)$/, ''))
  const why = message.slice(head.length)
  const flags = Object.keys(values)
    .filter((name) => values[name] !== undefined)
    .map(flagOf)
  for (const [at, key] of [...keys.entries()].reverse()) {
    const names = [`${keys[at - 1]}-${key}`, key, key.replace(/s$/, ''), ...(OPTIONS_OF_KEYS.get(key) ?? [])]
    const typed = flags.filter((flag) => names.map(flagOf).includes(flag))
    if (typed.length > 0) return `--${typed.join(' or --')}: ${why}`
  }
  const argument = path.replace(/^spec\./, '')
  return Object.hasOwn(words, argument) ? `${argument}: ${why}` : message
}

/**
 * Turns the advice for a name that would be a guess into the command as it was typed, with the full name.
 * @param argv The typed words, without `godwit`.
 */
export function withFullName(failure: ErrorEnvelope, argv: readonly string[]): ErrorEnvelope {
  const { elsewhere, meant = Array.isArray(elsewhere) ? elsewhere[0] : undefined, name } = failure.details
  // The first two words name the command, and a VM may be named like one of them.
  const at = argv.indexOf(name as string, 2)
  if (typeof meant !== 'string' || at < 0) return failure
  return { ...failure, next: shellLine('godwit', ...argv.with(at, meant)) }
}
