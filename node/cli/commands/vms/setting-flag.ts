/** The flag that becomes the key `settings` of a spec. */
import type { OptionRow } from '../../command.ts'
import { usage } from '../../failures.ts'
import type { Session } from '../../session.ts'

export const SETTING_FLAG: OptionRow = {
  flags: '--setting <name=value>',
  summary: 'setting for a driver program, such as the image of its workload',
  repeat: true,
}

export function settingsOf(session: Session): Record<string, string> | undefined {
  const settings = new Map<string, string>()
  for (const text of session.list('setting')) {
    const [, name = '', value = ''] =
      /^([^=]+)=(.*)$/s.exec(text) ?? usage(`--setting ${text}: write NAME=value`)
    if (settings.has(name)) usage(`--setting: ${name} is given twice`)
    settings.set(name, value)
  }
  return settings.size === 0 ? undefined : Object.fromEntries(settings)
}
