/** The `godwit` commands that the hand-written pages show, in the order in which commands.test.ts types them. */
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

const root = join(import.meta.dirname, '../..')
const read = (page: string): string => readFileSync(join(root, page), 'utf8')

export type PageCommand = {
  readonly page: string
  readonly heading: string
  /** Counted from 1. */
  readonly line: number
  /** As the page shows it, comment included. */
  readonly text: string
}

/** These pages found the mesh that the others use. */
export const FOUNDING_PAGES = [
  'docs/start/first-vm.md',
  'docs/start/second-site.md',
  'docs/start/pull-a-plug.md',
]

/** Guides that change the mesh for the pages after them. Lost hosts and recoveries come last. */
const ORDERED_GUIDES = [
  'access',
  'install',
  'upgrade',
  'vms',
  'volumes',
  'hardware',
  'placement',
  'health',
  'moves',
  'balance',
  'protect',
  'replicas',
  'failover',
  'images',
  'projects',
  'monitoring',
  'capacity',
  'traffic',
  'hosts',
  'sleep',
  'quorum',
  'backup',
  'data-folder',
  'signers',
].map((name) => `docs/guides/${name}.md`)

export const PAGES = [
  ...new Set([
    ...FOUNDING_PAGES,
    ...ORDERED_GUIDES,
    ...globSync(['*.md', 'docs/**/*.md'], { cwd: root }).sort(),
  ]),
].filter((page) => !read(page).startsWith('<!-- Printed from'))

const GODWIT = /(?:^|[|;&(] *|ssh \S+ )godwit /
/** Commands for the service decide whether the `godwit` commands after them meet a running peer. */
export const SERVICE =
  /^(?:ssh root@(?<host>\w+) '?)?(?:systemctl daemon-reload && )?systemctl (?<verb>start|stop|restart|enable --now) godwit'?$/
/** Inside a sentence, `godwit raft list` names a command, and NAME is a placeholder: neither can be run. */
const isComplete = (quoted: string): boolean => / -/.test(quoted) && !/[ '][A-Z]{2}/.test(quoted)

export function commandsOf(page: string): PageCommand[] {
  let heading = ''
  let isFenced = false
  return read(page)
    .split('\n')
    .flatMap((source, index) => {
      if (/^ *```/.test(source)) isFenced = !isFenced
      else if (!isFenced && source.startsWith('#')) heading = source.replace(/^#+ /, '')
      const isCode = isFenced || /^ {4}/.test(source)
      const text = source.trim()
      const isCommand = GODWIT.test(text) || SERVICE.test(withoutComment(text))
      const texts = isCode ? (isCommand ? [text] : []) : quotedIn(source).filter(isComplete)
      return texts.map((each) => ({ page, heading, line: index + 1, text: each }))
    })
}

export const withoutComment = (text: string): string => text.replace(/ +#.*$/, '')

const quotedIn = (text: string): string[] =>
  [...text.matchAll(/`(godwit [^`]+)`/g)].map(([, quoted = '']) => quoted)

/** The arguments of every `godwit` on a page, also where it only names a command. */
export const argumentsOn = (page: string): string[] =>
  [...commandsOf(page).map(({ text }) => withoutComment(text)), ...quotedIn(read(page))].flatMap((text) =>
    [...text.matchAll(/\bgodwit ([a-z][^|;<>']*)/g)].map(([, typed = '']) =>
      typed.replaceAll(/\s+/g, ' ').trim(),
    ),
  )
