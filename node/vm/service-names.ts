/** The names to which a service answers. Pure. */

/** Each doubles the spellings. A longer name has only the two with one kind of separator. */
const SEPARATORS_MAX = 4

/** With `_` for any `-`. Messages between peers carry only the latter. */
export function spellingsOf(service: string): string[] {
  const [first = '', ...rest] = service.split('-')
  if (rest.length > SEPARATORS_MAX) return [service, service.replaceAll('-', '_')]
  return rest.reduce((all, word) => all.flatMap((start) => [`${start}-${word}`, `${start}_${word}`]), [first])
}
