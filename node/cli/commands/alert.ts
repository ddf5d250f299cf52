/** `alert test`: proves that alerts arrive. */
import { GodwitError } from '../../../protocols/errors.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import type { DeliveryView } from '../../alerts/test-alert.ts'
import type { Command } from '../command.ts'
import { remoteOf } from '../socket-path.ts'
import type { Session } from '../session.ts'

export const ALERT_TEST: Command = {
  name: 'alert test',
  summary: 'Send a test alert to each target, and show whether it arrived',
  about:
    'The peer sends it, with the configuration and the proxy that it runs with; where no peer runs, this command does. Exits with 0 if ' +
    'every target has taken it, with 1 if one has not, and with 7 if one cannot confirm it, as syslog over UDP.',
  examples: [
    ['alert test', 'a line for each target'],
    ['alert test -o json', 'as JSON'],
  ],
  timeout: '1m',
  run: test,
}

type Answered = { readonly value: unknown; readonly asOf: string }

async function test(session: Session): Promise<number> {
  const answered = await session.ask('alert.test', {}).catch(async (error: unknown) => {
    const isAbsent =
      error instanceof GodwitError && error.failure.code === 'DAEMON_UNREACHABLE' && session.peer === ''
    if (isAbsent && (await remoteOf(session.io)) === undefined) return sendHere(session)
    throw error
  })
  // The reasons must not be cut on a narrow terminal.
  await session.show('alert-delivery', answered, { ...session.output, width: undefined })
  const results = (answered.value as DeliveryView[]).map(({ result }) => result)
  return results.includes('failed') ? 1 : results.includes('unconfirmed') ? 7 : 0
}

async function sendHere(session: Session): Promise<Answered> {
  const [{ readConfig }, { targetsOf }, { sendTest }] = await Promise.all([
    import('../../config/config.ts'),
    import('../../alerts/targets.ts'),
    import('../../alerts/test-alert.ts'),
  ])
  const read = await readConfig(session.flags, session.io.env)
  if (!read.ok) throw new GodwitError(read.failure)
  const { alerts, name: peer } = read.value.config
  session.note('no peer runs here, so this command sends the test; real alerts need a running peer')
  const at = new Date(session.io.nowMs()).toISOString()
  const sent = await new Promise<Outcome<DeliveryView[]>>((done) =>
    sendTest(targetsOf(alerts), { peer, site: '', at }, done),
  )
  if (!sent.ok) throw new GodwitError(sent.failure)
  return { value: sent.value, asOf: at }
}
