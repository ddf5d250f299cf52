/** The format of situations/PAGE.yaml, which says what the lab prepares for a page and for each of its commands. */
import { parse } from 'yaml'
import { z } from 'zod'
import type { PageCommand } from './page-steps.ts'

const text = z.union([z.string(), z.number().transform(String)])

const needs = z.strictObject({
  /** This shell script runs on the command's host before the command. */
  before: z.string().optional(),
  /** Each line is typed at one question. */
  input: text.optional(),
  exit: z.int().optional(),
  /** The command runs until it gets Ctrl-C or Ctrl-]. */
  endless: z.boolean().optional(),
  /** The command is repeated until its exit status and its output are right. */
  eventually: z.boolean().optional(),
  /** Text that matches this regular expression may differ between runs, such as the index of a log. */
  varies: z.string().optional(),
  /** The time limit of a slow command, and of its script. */
  seconds: z.number().positive().optional(),
  /** The command is not typed. The text says what the lab lacks, and which test covers the command. */
  lacks: z.string().optional(),
})

const situation = z.strictObject({
  /** The hosts of each site. The first host gets the page's files, and runs `before`. */
  sites: z.record(z.string(), z.array(z.string())).default({ harbour: ['quay', 'heron'], hill: ['mast'] }),
  /** The hosts that form a mesh before the page begins. The default is all hosts. */
  hosts: z.array(z.string()).optional(),
  /** What the catalog's Debian really is. With `none` it is the tiny guest, and the mesh has no VM `web`. */
  guest: z.enum(['tiny', 'small', 'debian', 'none']).default('tiny'),
  config: z.record(z.string(), z.record(z.string(), z.unknown())).default({}),
  before: z.string().optional(),
  /** A list has one entry for each time that the page has the command. */
  commands: z.record(z.string(), z.union([needs, z.array(needs.nullable())])).default({}),
})

export type Needs = z.infer<typeof needs>
export type Situation = z.infer<typeof situation>

/** Every lab has this machine on the LAN of its first site. It runs no peer. */
export const LAPTOP = 'laptop'

export function parseSituation(yaml: string): Situation {
  const parsed = situation.safeParse(parse(yaml, { merge: true }) ?? {})
  if (!parsed.success) throw new Error(`the situation is invalid:\n${z.prettifyError(parsed.error)}`)
  return parsed.data
}

export function needsOf({ commands }: Situation, all: readonly PageCommand[], command: PageCommand): Needs {
  const entry = commands[command.text] ?? {}
  if (!Array.isArray(entry)) return entry
  return entry[all.filter(({ line, text }) => text === command.text && line < command.line).length] ?? {}
}

/** Returns a sentence for each way in which a situation does not fit the commands of its page. */
export function misfits(given: Situation, all: readonly PageCommand[]): string[] {
  const known = [LAPTOP, ...Object.values(given.sites).flat()]
  const typed = all.filter((command) => needsOf(given, all, command).lacks === undefined)
  const named = new Set([
    ...(given.hosts ?? []),
    ...Object.keys(given.config),
    ...typed.map(({ host }) => host),
  ])
  const faults = [...named]
    .filter((host) => !known.includes(host))
    .map((host) => `the lab has no host ${host}`)
  for (const [command, entry] of Object.entries(given.commands)) {
    const times = all.filter(({ text }) => text === command).length
    if (times < [entry].flat().length)
      faults.push(`the situation has more entries than the ${times} of the page for: ${command}`)
  }
  return faults
}
