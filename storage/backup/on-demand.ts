/** The port of backups.ts, whose code (peer-backups.ts) is loaded by its first call: most hosts make no backups. */
import { failureOf } from '../../protocols/errors.ts'
import { type Done, failed } from '../../protocols/outcome.ts'
import type { Backups } from './backups.ts'
import type { openBackups } from './peer-backups.ts'

export const backupsOnDemand: typeof openBackups = (...terms) => {
  let opened: Promise<ReturnType<typeof openBackups>> | undefined
  const later =
    (method: keyof Backups) =>
    (...args: unknown[]): void => {
      opened ??= import('./peer-backups.ts').then((code) => code.openBackups(...terms))
      opened.then(
        (backups) => void Reflect.apply(backups[method], backups, args),
        (error: unknown) => (args.at(-1) as Done<never>)(failed(failureOf(error))),
      )
    }
  return {
    open: later('open'),
    endpoint: later('endpoint'),
    list: later('list'),
    save: later('save'),
    load: later('load'),
    verify: later('verify'),
    forget: later('forget'),
    sweep: later('sweep'),
    lastDrill: later('lastDrill'),
    noteDrill: later('noteDrill'),
    close: async () => (await opened?.catch(() => undefined))?.close(),
  }
}
