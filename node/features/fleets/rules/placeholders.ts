/**
 * Finds the placeholders `${site.COLUMN}` and `${secret.NAME}`. `$${site.` is the escape for the text `${site.`. Any
 * other `${…}` is left for the guest.
 */

export const PLACEHOLDER = /(\$?)\$\{(site|secret)\.([^}\n]{0,128})(\}?)/g

export const NOT_IN_SHELL =
  'a shell would parse the value. Pass it as an argument in runcmd: [sh, -c, \'echo "$1"\', sh, "${site.name}"], or put it into a file with write_files'

/** Returns the names in a string's placeholders of one kind. A value that is not a string has no placeholders. */
export const namesIn = (value: unknown, of: 'site' | 'secret'): string[] =>
  typeof value === 'string'
    ? [...value.matchAll(PLACEHOLDER)].flatMap(([, escape, kind, name = '']) =>
        escape === '' && kind === of ? [name] : [],
      )
    : []

export const hasPlaceholder = (value: unknown): boolean =>
  namesIn(value, 'site').length + namesIn(value, 'secret').length > 0
