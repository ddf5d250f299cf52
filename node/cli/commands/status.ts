/** `status`. */
import type { StatusView } from '../../rpc/views.ts'
import { clean } from '../../base/text.ts'
import type { Command } from '../command.ts'
import { noProblemText, problemsText } from '../output/problems-text.ts'
import type { Session } from '../session.ts'

export const STATUS: Command = {
  name: 'status',
  aliases: ['info'],
  summary:
    'Show what is wrong in the mesh and what to type, which failures this site survives, and the state of this peer',
  examples: [
    ['status', 'as a table'],
    ['status -o json', 'as JSON'],
  ],
  timeout: '10s',
  run: status,
}

async function status(session: Session): Promise<number> {
  const answered = await session.ask('status', {})
  const { io, output } = session
  // An older peer does not send them.
  const { cutOffFrom = [], problems, survival, trust } = answered.value as Partial<StatusView>
  if (problems !== undefined && session.isText)
    io.out(
      problems.length === 0 ? noProblemText(cutOffFrom) : problemsText(problems, io.nowMs(), output.colour),
    )
  for (const lines of session.isText ? [survival?.lines, trust] : [])
    if (lines !== undefined) io.out(`${lines.map((line) => clean(line)).join('\n  ')}\n\n`)
  await session.show('status', answered)
  return 0
}
