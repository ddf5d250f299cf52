/** `driver check`: whether a driver program keeps the contract of every driver. */
import { resolve } from 'node:path'
import type { Verdict } from '../../drivers/program/check.ts'
import type { Command } from '../command.ts'
import { confirmed, YES } from '../input/confirmation.ts'
import { INTERRUPTED, usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { SETTING_FLAG, settingsOf } from './vms/setting-flag.ts'

export const DRIVER_CHECK: Command = {
  name: 'driver check',
  worksOn: 'the host of the program',
  summary: 'Test a driver program with the contract of the built-in drivers',
  about:
    'Needs no peer. Creates, starts, kills and removes a few workloads with 1 CPU and 512 MiB; give settings for one that runs until it is asked to ' +
    'shut down. Exits with 1 if a case fails.',
  arguments: [{ name: 'program', summary: 'path of the program', file: 'host' }],
  options: [
    SETTING_FLAG,
    { ...YES, summary: 'if the settings name a stopped workload that exists, start and kill that' },
  ],
  destroys: { what: 'what a workload that the settings name has not saved' },
  examples: [
    ['driver check /usr/share/godwit/runtimes/podman --setting image=localhost/web', 'a line for each case'],
    ['driver check ./my-runtime --json', 'as JSON'],
  ],
  run: check,
}

async function check(session: Session): Promise<number> {
  const [{ checkProgram }, { programAt }, { vmSpec }] = await Promise.all([
    import('../../drivers/program/check.ts'),
    import('../../drivers/program/calls.ts'),
    import('../../vm/spec/spec-checks.ts'),
  ])
  const { data: spec, error } = vmSpec.safeParse({
    name: 'check',
    runtime: 'check',
    settings: settingsOf(session),
  })
  if (spec === undefined) return usage(`${error.issues[0]?.path.join('.')}: ${error.issues[0]?.message}`)
  const stop = new AbortController()
  const interrupt = (): void => {
    session.note('removing the workloads of the check')
    stop.abort()
  }
  const ignore = session.io.onInterrupt(interrupt)
  void session.io.stopped().then((signal) => signal !== 'SIGINT' && interrupt())
  const question = 'The settings name a workload that exists. Start and kill it several times?'
  const verdicts: Verdict[] = []
  try {
    for await (const verdict of checkProgram({
      program: programAt(resolve(session.word('program'))),
      spec,
      signal: stop.signal,
      mayUseExisting: () => confirmed(session, 'driver check of a workload that exists', question),
    })) {
      verdicts.push(verdict)
      if (session.io.stderrTty) session.note(`${verdict.result}: ${verdict.case}`)
    }
  } finally {
    ignore()
  }
  // The table ignores the terminal's width, so that the reasons for failed cases are not truncated.
  await session.showItem('driver-case', verdicts, { ...session.output, width: undefined })
  return stop.signal.aborted ? INTERRUPTED : verdicts.some(({ result }) => result === 'failed') ? 1 : 0
}
