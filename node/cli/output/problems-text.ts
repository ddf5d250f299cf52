/** Formats problems for a terminal, with the same text as the status page and the command to type. */
import { styleText } from 'node:util'
import { shellLine } from '../../../protocols/wording/shell-quoting.ts'
import type { ProblemView } from '../../rpc/views.ts'
import { span } from '../../base/phrases.ts'
import { clean, listed, shownWithSites } from '../../base/text.ts'

const TONES = { act: 'red', watch: 'yellow' } as const

/**
 * Returns the text for a mesh without known problems. It names the sites that have not answered, because a peer that
 * has just started does not know yet whether they are cut off.
 */
export const noProblemText = (unheard: readonly string[]): string =>
  unheard.length === 0
    ? 'All is well.\n\n'
    : `No problem is known, but no peer of ${clean(listed(unheard))} answers so far. Repeat this command in a minute.\n\n`

export function problemsText(problems: readonly ProblemView[], nowMs: number, colour: boolean): string {
  return problems.map((problem) => `${lines(shownWithSites(problem), nowMs, colour).join('\n')}\n\n`).join('')
}

/** How many problems are shown in full, and how many by title. Together with the summary they fill a screen of 24 lines. */
const SHOWN = { whole: 2, titles: 4 }

/** Formats the worst problems in full, and only the titles of the next few. */
export function fewProblemsText(problems: readonly ProblemView[], nowMs: number, colour: boolean): string {
  // A single further problem is printed in full, because a list of titles would take as much space.
  if (problems.length <= SHOWN.whole + 1) return problemsText(problems, nowMs, colour)
  const others = problems.slice(SHOWN.whole)
  const titles = others
    .slice(0, SHOWN.titles)
    .map((each) => `${lines(shownWithSites(each), nowMs, colour)[0]}\n`)
  const left = others.length - titles.length
  const more = left > 0 ? `   and ${left} more\n` : ''
  return `${problemsText(problems.slice(0, SHOWN.whole), nowMs, colour)}${titles.join('')}${more}\n`
}

function lines(
  { does, due, level, next, on, since, text, title }: ProblemView,
  nowMs: number,
  colour: boolean,
) {
  const time =
    since !== null
      ? `, for ${span(nowMs - Date.parse(since))}`
      : due !== null && Date.parse(due) > nowMs
        ? `, in ${span(Date.parse(due) - nowMs)}`
        : ''
  const head = `${level === 'act' ? '!!' : ' !'} ${clean(title)}`
  return [
    `${colour ? styleText([TONES[level], 'bold'], head, { validateStream: false }) : head}${time}`,
    `   ${clean(text)}`,
    `   To ${does}${on === '' ? '' : `, on ${clean(on)}`}:`,
    `     ${clean(shellLine(...next))}`,
  ].map((line) => line.replaceAll('\u00a0', ' '))
}
