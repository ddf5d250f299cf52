/** `alert test`: proves that alerts arrive. */
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { must, type Outcome } from '../../../protocols/outcome.ts'
import type { DeliveryView } from '../../features/monitoring/test-alert.ts'
import type { Command } from '../command.ts'
import { remoteOf } from '../socket-path.ts'
import type { Session } from '../session.ts'
import type { Answered } from '../../endpoints/control/client.ts'
import { within } from '../../endpoints/control/deadline.ts'
import { PARTIAL } from '../failures.ts'

export const ALERT_TEST: Command = {
  name: 'alert test',
  guesses: ['mail', 'email', 'notify', 'notification', 'alert add', 'alert create', 'alert set'],
  summary: 'Send a test alert to each target, and show whether it arrived',
  about:
    'For alerts by mail, add `alerts: { mailTo: [ops@example.org], mailServer: "smtp://USER:PASSWORD@HOST" }` to ' +
    '/etc/godwit/config.yaml, and type `systemctl restart godwit`, which leaves VMs running. ' +
    'The peer sends the test, with the configuration and the proxy that it runs with; where no peer runs, this command does. Exits with 0 if ' +
    'every target has taken it, with 1 if one has not, and with 7 if one cannot confirm it, as syslog over UDP, or has not answered within --timeout.',
  examples: [
    ['alert test', 'a line for each target'],
    ['alert test -o json', 'as JSON'],
  ],
  timeout: '1m',
  run: test,
}

async function test(session: Session): Promise<number> {
  const answered = await session.ask('alert.test', {}).catch(async (error: unknown) => {
    const isAbsent =
      error instanceof GodwitError && error.failure.code === 'DAEMON_UNREACHABLE' && session.peer === ''
    if (isAbsent && (await remoteOf(session.io)) === undefined) return sendHere(session)
    throw error
  })
  // The table ignores the terminal's width, so that the reasons for failed deliveries are not truncated.
  await session.show('alert-delivery', answered, { ...session.output, width: undefined })
  const results = answered.value.map(({ result }) => result)
  return results.includes('failed') ? 1 : results.includes('unconfirmed') ? PARTIAL : 0
}

async function sendHere(session: Session): Promise<Answered<DeliveryView[]>> {
  const [{ targetsOf }, { sendTest }] = await Promise.all([
    import('../../observation/alerts/targets.ts'),
    import('../../features/monitoring/test-alert.ts'),
  ])
  const { alerts, dataDir, name } = (await session.readConfig()).config
  const sender = (await senderIn(dataDir)) ?? { peer: name, site: '' }
  session.note('no peer runs here, so this command sends the test; real alerts need a running peer')
  const at = new Date(session.io.nowMs()).toISOString()
  const sent = Promise.withResolvers<Outcome<DeliveryView[]>>()
  const soFar = sendTest(await targetsOf(alerts), { ...sender, at }, sent.resolve)
  return { value: await within(session.timeoutMs, sent.promise.then(must), soFar), asOf: at }
}

/**
 * Reads the peer's and the site's name from a stopped peer's data folder. Returns undefined if the folder has no
 * identity, or this user cannot read it.
 */
async function senderIn(dataDir: string): Promise<{ peer: string; site: string } | undefined> {
  // Only an existing store of this user is opened. Opening writes files, so it could create a store, or leave root's
  // files in another user's store.
  const found = await stat(join(dataDir, 'store')).catch(() => undefined)
  if (found === undefined || found.uid !== process.getuid?.()) return undefined
  const opened = await (await import('../../cluster/data-folder/open.ts')).openFolder(dataDir)
  if (!opened.ok) return undefined
  const { identity, store } = opened.value
  await store.close()
  return identity && { peer: identity.peerName, site: identity.siteName }
}
