/** Finds the names in the commands that a text suggests, and gives them their site. A bare name may mean a namesake where it is typed. */

/** The site of a bare name, or undefined to leave the name as it is. */
export type SiteOf = (kind: 'vm' | 'volume' | 'peer', name: string) => string | undefined

/** A command up to its names, and then those. The name of something new takes no site. */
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
    const qualify = (name: string): string => {
      const site = name.includes('/') ? undefined : siteOf(kind, name)
      return site === undefined ? name : `${site}/${name}`
    }
    return hint.replaceAll(
      pattern,
      (_, command: string, names: string) => command + names.split(' ').map(qualify).join(' '),
    )
  }, text)
