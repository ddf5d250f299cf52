/** The names to which a service answers. Pure. */

/**
 * The most hyphens for which all spellings are generated, because each hyphen doubles their number. A name with more
 * hyphens is spelled either with only `-` or with only `_`.
 */
const SEPARATORS_MAX = 4

/**
 * Returns the spellings of a service's name, in which any `-` may be `_`. Messages between peers carry only the
 * spelling with `-`.
 */
export function spellingsOf(service: string): string[] {
  const [first = '', ...rest] = service.split('-')
  if (rest.length > SEPARATORS_MAX) return [service, service.replaceAll('-', '_')]
  return rest.reduce((all, word) => all.flatMap((start) => [`${start}-${word}`, `${start}_${word}`]), [first])
}
