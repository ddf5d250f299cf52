/** Helpers for the syntax of `nft -f`. A file is one transaction, so no packet sees a half-loaded table. */

export const when = (condition: boolean, ...lines: string[]): string[] => (condition ? lines : [])

export const block = (head: string, lines: readonly string[]): string =>
  [`${head} {`, ...lines, '}'].join('\n')

/** Returns the commands that delete a table. They succeed even if the table does not exist. */
export const noTable = (name: string): string => `table ip ${name}\ndelete table ip ${name}\n`

export const table = (name: string, parts: readonly string[]): string =>
  `${noTable(name)}${block(`table ip ${name}`, parts)}\n`

export const chain = (name: string, rules: readonly string[]): string => block(`chain ${name}`, rules)

export const hook = (
  type: 'filter' | 'nat',
  at: string,
  priority: number,
  rules: readonly string[],
): string => chain(`${type}_${at}`, [`type ${type} hook ${at} priority ${priority};`, ...rules])
