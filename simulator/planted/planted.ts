/**
 * Plants known bugs into our source, to see whether the simulations find them. Each bug is a few find-and-replace
 * edits, and each edit must apply exactly once.
 *
 * `$name` in a pattern stands for any identifier or chain of them (`raft.log`), and the same one wherever it is
 * repeated, so that an edit survives renames. White space in a pattern matches any white space, or none.
 */
import { FLEET_BUGS } from './fleet-bugs.ts'
import { LEASE_BUGS } from './lease-bugs.ts'
import { PEER_BUGS } from './peer-bugs.ts'
import { RAFT_BUGS } from './raft-bugs.ts'
import { SITE_LEASE_BUGS } from './site-lease-bugs.ts'

const chainScript = (name: string): string[] => [
  'chain',
  '--no-shrink',
  '--script',
  `test/simulations/chain/${name}.txt`,
]

/**
 * The command line of each simulation that looks for planted bugs. `mesh` runs with 15 hosts, on which its 20 VMs
 * interact more often than on 50.
 */
export const SIMULATIONS = {
  raft: ['raft', '--no-shrink'],
  mesh: ['mesh', '--peers', '15'],
  'full-disks': chainScript('all-disks-full'),
  follow: ['follow'],
  restore: ['restore'],
  split: ['split'],
  live: ['live'],
  points: chainScript('points-expire-and-follow'),
  'broken-path': chainScript('path-to-holder-and-leader'),
  failover: ['failover'],
  'site-failover': ['site-failover'],
  fleets: ['fleets'],
  leases: ['leases'],
} as const

export type Bug = {
  readonly id: string
  readonly name: string
  /** The software in which this bug has occurred. */
  readonly seenIn: string
  /** The fault that the bug causes in Godwit. */
  readonly what: string
  /** The simulation that must find the bug. */
  readonly by: keyof typeof SIMULATIONS
  /** The checker that must find the bug. A seed that fails for another reason does not count. */
  readonly rule?: string
  /** The edits that plant the bug, by file. */
  readonly edits: Readonly<Record<string, readonly (readonly [find: string, replace: string])[]>>
}

export const BUGS: readonly Bug[] = [
  ...RAFT_BUGS,
  ...PEER_BUGS,
  ...LEASE_BUGS,
  ...SITE_LEASE_BUGS,
  ...FLEET_BUGS,
]

/**
 * The source of a file with the bug in it.
 * @throws Error when an edit does not apply exactly once.
 */
export function plant(bug: Pick<Bug, 'edits' | 'id'>, file: string, source: string): string {
  return (bug.edits[file] ?? []).reduce((text, [find, replace]) => {
    const matches = [...text.matchAll(patternOf(find))]
    const [match] = matches
    if (match === undefined || matches.length > 1) {
      throw new Error(`${bug.id}: its edit of ${file} applies ${matches.length} times: ${find}`)
    }
    const planted = replace.replace(NAMES, (name) => match.groups?.[name.slice(1)] ?? name)
    return text.slice(0, match.index) + planted + text.slice(match.index + match[0].length)
  }, source)
}

const NAMES = /\$[a-z]\w*/gi

function patternOf(find: string): RegExp {
  const known = new Set<string>()
  const parts = find.match(/\$[a-z]\w*|\s+|\w+|./gi) ?? []
  const pattern = parts.map((part) => {
    if (/^\s/.test(part)) return '\\s*'
    if (!/^\$[a-z]/i.test(part)) return RegExp.escape(part)
    const name = part.slice(1)
    if (known.has(name)) return `\\k<${name}>`
    known.add(name)
    return `(?<${name}>[\\w#][\\w#.]*)`
  })
  return new RegExp(pattern.join(''), 'g')
}
