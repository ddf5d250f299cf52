/** Problems in a terminal: the words of the status page, with the command to type. */
import { styleText } from 'node:util'
import type { ProblemView } from '../rpc/views.ts'
import { shellWords } from '../status/page/markup.ts'
import { span } from '../status/page/phrases.ts'
import { clean, shownWithSites } from '../base/text.ts'

const TONES = { act: 'red', watch: 'yellow' } as const

export function problemsText(problems: readonly ProblemView[], nowMs: number, colour: boolean): string {
  if (problems.length === 0) return 'All is well.\n\n'
  return problems.map((problem) => `${lines(shownWithSites(problem), nowMs, colour).join('\n')}\n\n`).join('')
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
    `     ${clean(shellWords(next))}`,
  ].map((line) => line.replaceAll('\u00a0', ' '))
}
