/** `status`: what is wrong, then a summary, on one screen. A pipe and `-o wide` get everything. */
import type { StatusView } from '../../rpc/views.ts'
import { clean } from '../../base/text.ts'
import { envelope } from '../../endpoints/control/envelope.ts'
import type { Command } from '../command.ts'
import { fewProblemsText, noProblemText, problemsText } from '../output/problems-text.ts'
import { figuresText, setupLines, summaryText, withoutCopyLines } from '../output/status-summary.ts'
import type { Session } from '../session.ts'

export const STATUS: Command = {
  name: 'status',
  aliases: ['info'],
  group: 'Watch',
  summary: 'Show what is wrong in the mesh, and what to type',
  examples: [
    ['status', 'the worst problems, and a summary'],
    ['status -o wide', 'all problems, which failures this site survives, and the state of this peer'],
    ['status -o json', 'the same as JSON'],
  ],
  timeout: '10s',
  run: status,
}

async function status(session: Session): Promise<number> {
  const answered = await session.ask('status', {})
  const { io, output } = session
  // An operator of a project or a site gets no `problems` if its scope has none, and is not told that all is well.
  const { cutOffFrom = [], problems, survival, trust } = answered.value as Partial<StatusView>
  const isShort = output.isBrief === true && problems !== undefined
  if (problems !== undefined && session.isText) {
    const textOf = isShort ? fewProblemsText : problemsText
    io.out(problems.length === 0 ? noProblemText(cutOffFrom) : textOf(problems, io.nowMs(), output.colour))
  }
  if (isShort) {
    io.out(summaryText(answered.value, io.nowMs()))
    for (const warning of envelope('status', answered.value, answered.asOf).warnings)
      session.note(`warning: ${warning}`)
    return 0
  }
  if (output.format === 'table' && problems !== undefined) io.out(`${clean(figuresText(answered.value))}\n\n`)
  for (const lines of session.isText
    ? [survival?.lines, trust, withoutCopyLines(answered.value), setupLines(answered.value)]
    : [])
    if (lines?.length) io.out(`${lines.map((line) => clean(line)).join('\n  ')}\n\n`)
  await session.show('status', answered)
  return 0
}
