/** Confirms a command that cannot be undone: by a question on a terminal, by `--yes` in scripts. */
import { usage } from './failures.ts'
import { clean } from '../base/text.ts'
import type { Session } from './session.ts'

export const YES = { flags: '-y, --yes', summary: 'assume yes; required in scripts' } as const
/** For a command that asks with `agreed`. */
export const YES_AT_TERMINAL = {
  ...YES,
  summary: 'do not ask at a terminal; a script is never asked',
} as const
export const DRY_RUN = { flags: '--dry-run', summary: 'show what would be done, without doing it' } as const

/** False if the operator says no. @throws GodwitError USAGE without a terminal and without `--yes`. */
export function confirmed(session: Session, command: string, question: string): Promise<boolean> {
  return session.once(question, () => confirm(session, command, question))
}

async function confirm(session: Session, command: string, question: string): Promise<boolean> {
  if (!session.has('yes') && !isAtTerminal(session))
    return usage(`${command} needs --yes when it is not typed on a terminal`, 'the same command with --yes')
  return agreed(session, question)
}

/** For what a script may do without `--yes`: only an operator at a terminal is asked. False if the operator says no. */
export async function agreed(session: Session, question: string): Promise<boolean> {
  if (session.has('yes') || !isAtTerminal(session) || (await isYes(session, question))) return true
  session.note('nothing was changed')
  return false
}

export const isAtTerminal = ({ io }: Session): boolean => io.stdinTty && io.stderrTty

export async function isYes(session: Session, question: string): Promise<boolean> {
  session.io.err(`${clean(question)} [y/N] `)
  return /^y(es)?$/i.test((await session.io.readLine()).trim())
}
