/** The alert targets that a configuration names. */
import type { Config } from '../config/config.ts'
import type { Service } from '../config/node-config.ts'
import { command } from './command.ts'
import { mail } from './mail.ts'
import { SERVICES } from './services.ts'
import { syslog } from './syslog.ts'
import type { AlertTarget } from './target.ts'
import { webhook } from './webhook.ts'

export const targetsOf = (alerts: Config['alerts']): AlertTarget[] => [
  ...(Object.keys(SERVICES) as Service[]).flatMap((key) =>
    alerts[key] === 'off' ? [] : [webhook(alerts[key], key)],
  ),
  ...alerts.mailTo.map((to) => mail({ server: alerts.mailServer, from: alerts.mailFrom, to })),
  ...(alerts.syslog === 'off' ? [] : [syslog(alerts.syslog)]),
  ...(alerts.command.length === 0 ? [] : [command(alerts.command)]),
]
