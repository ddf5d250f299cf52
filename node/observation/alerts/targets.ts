/** Makes the alert targets that a configuration names. Only the code of these targets is loaded. */
import type { Config } from '../../base/config/config.ts'
import type { Service } from '../../base/config/node-config.ts'
import { SERVICES } from './services.ts'
import type { AlertTarget } from './target.ts'

export async function targetsOf(alerts: Config['alerts']): Promise<AlertTarget[]> {
  const { command, mailFrom: from, mailServer: server, mailTo, syslog } = alerts
  const targets: AlertTarget[] = []
  for (const key of Object.keys(SERVICES) as Service[])
    if (alerts[key] !== 'off') targets.push((await import('./webhook.ts')).webhook(alerts[key], key))
  for (const to of mailTo) targets.push((await import('./mail.ts')).mail({ server, from, to }))
  if (syslog !== 'off') targets.push((await import('./syslog.ts')).syslog(syslog))
  if (command.length > 0) targets.push((await import('./command.ts')).command(command))
  return targets
}
