/**
 * Adds the site to each name in the commands that a text suggests. At the site where the operator types the command, a
 * bare name could mean another object.
 */

/** Returns the site of a bare name, or undefined to leave the name as it is. `command` is the text before the name. */
export type SiteOf = (kind: 'vm' | 'volume' | 'peer', name: string, command: string) => string | undefined

/**
 * The patterns of suggested commands. The first group is the command, and the second its names. Commands that create
 * something are excluded, because a new name takes no site.
 */
const SUGGESTED = [
  ['vm', /(godwit vm (?:move|set|delete) )(\w[\w/-]*(?: \w[\w/-]*)+)(?= --)/g],
  [
    'vm',
    /(godwit (?:vm (?:snapshot (?:create|list|show|restore|delete)|replica \w+|(?!create |import |list )[\w-]+)|backup \w+ \S+|history|wait) )([\w/-]+)/g,
  ],
  ['volume', /(godwit volume (?!create |list )\w+ )([a-z\d][\w/-]*)/g],
  ['peer', /(godwit peer \w+ )([\w/-]+)/g],
] as const

export const withSitesInCommands = (text: string, siteOf: SiteOf): string =>
  SUGGESTED.reduce((hint, [kind, pattern]) => {
    const qualify = (name: string, command: string): string => {
      const site = name.includes('/') ? undefined : siteOf(kind, name, command)
      return site === undefined ? name : `${site}/${name}`
    }
    return hint.replaceAll(
      pattern,
      (_, command: string, names: string) =>
        command +
        names
          .split(' ')
          .map((name) => qualify(name, command))
          .join(' '),
    )
  }, text)
