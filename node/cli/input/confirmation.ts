/** Confirms a command that cannot be undone: by a question on a terminal, by `--yes` in scripts. */
import { usage } from '../failures.ts'
import { clean } from '../../base/text.ts'
import type { Session } from '../session.ts'
import { type Command, YES } from '../command.ts'
import type { Meant } from '../../rpc/exact-names.ts'
import { checkExact } from '../exact-names.ts'

export { YES }
/** The --yes flag of commands that ask through `agreed`, which never asks a script. */
export const YES_AT_TERMINAL = {
  ...YES,
  summary: 'do not ask at a terminal; a script is never asked',
} as const
export const DRY_RUN = { flags: '--dry-run', summary: 'show what would be done, without doing it' } as const

/** Says that a dry run without --force has assumed that flag, as it assumes --yes. Such a dry run shows the losses first. */
export function noteAssumedForce(session: Session): void {
  if (!session.has('force'))
    session.warn(['the real command is refused without --force, which this dry run assumes'])
}

/**
 * Asks for confirmation, and returns false if the operator declines. A dry run needs no confirmation.
 * @throws GodwitError USAGE without a terminal and without `--yes`.
 */
export async function confirmed(session: Session, command: string, question: string): Promise<boolean> {
  return session.has('dryRun') || session.once(question, () => confirm(session, command, question))
}

/** Asks the question of a command's row, if the row has one for the typed flags. Returns false if the operator declines. */
export async function confirmedByRow(session: Session, { destroys, name }: Command): Promise<boolean> {
  if (!needsConsent(session)) return true
  const question = await destroys?.question?.(session)
  const typed = new Set([...Object.values(session.words), ...session.names].filter(Boolean))
  return question === undefined || confirmed(session, [name, ...typed].join(' '), question)
}

/** Whether a command that is about to destroy something has to ask, or to refuse in a script. */
export const needsConsent = (session: Session): boolean => !session.has('yes') && !session.has('dryRun')

/** Asks for confirmation like `confirmed`, and names each VM in the question as `site/name`. */
export function confirmedForVms(
  session: Session,
  command: string,
  vms: readonly string[],
  question: (names: string) => string,
): Promise<boolean> {
  return session.once(command, async () => {
    const names: string[] = []
    for (const vm of vms) names.push(await nameInQuestion(session, 'vm', vm))
    return confirm(session, command, question(names.join(' ')))
  })
}

/**
 * Expands a name to `site/name` if the operator will be asked a question. A name that is not found stays as typed, and
 * the command itself reports the error.
 * @throws GodwitError if the name is a guess, so that nobody is asked about something that the peer would refuse.
 */
export async function nameInQuestion(
  session: Session,
  kind: 'vm' | 'volume',
  typed: string,
): Promise<string> {
  if (typed.includes('/') || !asksOperator(session)) return typed
  const params = { name: typed }
  const shown: Promise<Meant> =
    kind === 'vm'
      ? session.get('vm.show', params).then(({ vm }) => vm)
      : session.get('volume.show', params).then(({ name, site }) => ({ id: name, name, site }))
  const found = await shown.catch(() => undefined)
  if (found === undefined) return typed
  await checkExact(session, kind, typed, found)
  return `${found.site}/${found.name}`
}

async function confirm(session: Session, command: string, question: string): Promise<boolean> {
  if (!session.has('yes') && !isAtTerminal(session))
    return usage(`${command} needs --yes when it is not typed on a terminal`, 'the same command with --yes')
  return agreed(session, question)
}

/** Asks for confirmation only at a terminal, so a script needs no `--yes`. Returns false if the operator declines. */
export async function agreed(session: Session, question: string): Promise<boolean> {
  if (!asksOperator(session) || (await isYes(session, question))) return true
  session.note('nothing was changed')
  return false
}

export const isAtTerminal = ({ io }: Session): boolean => io.stdinTty && io.stderrTty

export const asksOperator = (session: Session): boolean => isAtTerminal(session) && !session.has('yes')

export async function isYes(session: Session, question: string): Promise<boolean> {
  session.io.err(`${clean(question)} [y/N] `)
  const answer = await session.io.readLine()
  await session.dropLostConnection()
  return /^y(es)?$/i.test(answer.trim())
}
